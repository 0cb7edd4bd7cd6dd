import { parseClusterName } from "../settings/addresses";
import { fieldsOf, textOf } from "../wire/json";

export const IDENTIFY_PATH = "/v1/endpoint/identify";

/** A server's answer to the question which cluster it belongs to. */
export interface Identity {
  /** This is empty if the server has no data yet, or if a proxy refuses the question. */
  cluster: string;
  hasLeader: boolean;
  voters: number;
  voterId: string;
  /** The former leader, if it has been silent since this server learned of the new one. */
  replacedLeaderId: string;
  /** It is the leader, and has time to spare. */
  takesBusySessions: boolean;
}

export function identityOf(answer: unknown): Identity {
  const fields = fieldsOf(answer);
  return {
    cluster: parseClusterName(`${textOf(fields.cluster_id)}-${textOf(fields.generation) || "0"}`),
    hasLeader: fields.has_leader === true,
    voters: typeof fields.voters === "number" ? fields.voters : 0,
    voterId: textOf(fields.voter_id),
    replacedLeaderId: textOf(fields.replaced_leader_id),
    takesBusySessions: fields.takes_busy_sessions === true,
  };
}
