import { RETRY_DELAY_MS } from "../core/operation";
import { messageOf, NotApplied } from "../errors";
import * as reasons from "../generated/reasons";
import { now } from "../time";
import type { Calls } from "./call";
import type { Certificate } from "./certificate";
import type { Server } from "./connections";
import { shuffled } from "./dialer";
import { refusedWith, SILENCE } from "./failures";
import type { Inquiry } from "./inquiry";

/** Asks all addresses at once during an outage, so that dead ones cost no time. */
export interface Search {
  endedAt?: number;
  /** The learned addresses that work, or none if a given one does. */
  found: Server[];
}

/** What a client knows of its servers. */
export interface Servers extends Pick<Calls, "settings" | "log"> {
  readonly outage: Outage;
  readonly inquiry: Inquiry;
  readonly certificate?: Certificate;
  readonly members: { readonly lastHeard?: Server; readonly learnedFrom: string; startSearch(): Search | undefined };
}

/** What the failovers of one client share, since each watch and session has its own. */
export class Outage {
  /** The given endpoints that have not worked since they failed. */
  readonly failed = new Set<string>();
  isReported = false;

  /** Returns a random order, with those that are known to fail last. */
  shuffled(endpoints: readonly string[]): string[] {
    return shuffled([...endpoints]).sort((one, other) => Number(this.failed.has(one)) - Number(this.failed.has(other)));
  }
}

/**
 * Moves to a server that the inquiry has found with a leader, or without such news goes through the endpoints. It warns once per outage.
 */
export class Failover {
  /** The server to use now. */
  server: Server;
  readonly #isQuiet: boolean;
  /** The given endpoints, beginning with the one that was used last. */
  #order: string[];
  #failures = 0;
  #workedAt = -Infinity;
  /** By endpoint. */
  readonly #causes = new Map<string, unknown>();
  /** The search among the learned addresses in this outage, and the servers that it has found and that are yet to be tried. */
  #search?: Search;
  #fallbacks: Server[] = [];

  /** By default it begins at a given endpoint that is not known to fail, unless the client has had to leave them all. */
  constructor(
    private readonly cluster: Servers,
    { first, isQuiet = false }: { first?: Server; isQuiet?: boolean } = {},
  ) {
    const { endpoints } = cluster.settings;
    const { lastHeard } = cluster.members;
    this.#order = cluster.outage.shuffled(endpoints);
    this.server = { ...(first ?? (lastHeard?.learnedFrom ? lastHeard : { endpoint: this.#order[0]! })) };
    this.#turnTo(Math.max(this.#order.indexOf(this.server.endpoint), 0));
    this.#isQuiet = isQuiet;
  }

  /** Says why servers have failed since the last success. It is empty if none has. */
  get failures(): string {
    const causes = [...this.#causes].map(([endpoint, cause]) => `${endpoint}: ${messageOf(cause)}`).sort();
    // A server's refusal of the certificate may look like any broken connection.
    const { certificate } = this.cluster;
    if (causes.length > 0 && certificate?.hasExpired) causes.push(certificate.complaint);
    return causes.join("; ");
  }

  /** Explains the current outage. A server that refuses says more about the cluster than one that does not answer. */
  trouble(): NotApplied {
    const reason = [...this.#causes.values()].map(refusedWith).find(each => reasons.TRANSIENT.has(each)) ?? "NO_SERVER";
    return new NotApplied(reason, `no server is available: ${this.failures || `${this.server.endpoint}: ${SILENCE}`}`);
  }

  onSuccess(): void {
    this.#failures = 0;
    this.#workedAt = now();
    this.#search = undefined;
    this.#fallbacks = [];
    this.#causes.clear();
    if (this.#isQuiet) return;
    this.cluster.outage.failed.delete(this.server.endpoint);
    this.cluster.outage.isReported = false;
  }

  /** Leaves a server that has not failed for another given one. */
  moveTo(endpoint: string): void {
    this.#turnTo(this.#order.indexOf(endpoint));
    this.server = { endpoint };
  }

  /** Moves to the next server, and returns how long to wait before trying it. */
  onFailure(server: Server, cause: unknown): number {
    const { outage, settings } = this.cluster;
    // Concurrent calls fail together, and only the first of them counts.
    if (server === this.server) {
      this.#causes.set(server.endpoint, cause);
      if (!server.learnedFrom) outage.failed.add(server.endpoint);
      // In one fixed order, all clients of a server would go to the same one, and a rolling restart would gather them all.
      if (this.#failures === 0) this.#order.push(...outage.shuffled(this.#order.splice(1)));
      this.server = this.#next();
      if (++this.#failures === settings.endpoints.length + 2 && !this.#isQuiet && !this.server.learnedFrom && !outage.isReported) {
        outage.isReported = true;
        this.cluster.log("warn", `still trying to reach the cluster: ${this.trouble().message}`);
      }
    }
    const isUntried = this.#failures <= settings.endpoints.length || (this.server.learnedFrom && !this.#causes.has(this.server.endpoint));
    return isUntried ? 0 : Math.min(RETRY_DELAY_MS, settings.ttlMs / 10);
  }

  /** Chooses a learned address only if the inquiry, or a search of this outage, has found that no given one works. */
  #next(): Server {
    const {
      inquiry,
      members,
      settings: { endpoints },
    } = this.cluster;
    const found = inquiry.successorOf(this.server.endpoint, this.#workedAt);
    if (found && !endpoints.includes(found)) return { endpoint: found, learnedFrom: members.learnedFrom };
    if (!found) {
      if (this.#search?.endedAt !== undefined) {
        this.#fallbacks.push(...shuffled(this.#search.found));
        this.#search = undefined;
      }
      const fallback = this.#fallbacks.shift();
      if (fallback) return { ...fallback };
      this.#search ??= members.startSearch();
    }
    this.#turnTo(found ? this.#order.indexOf(found) : 1);
    return { endpoint: this.#order[0]! };
  }

  #turnTo(index: number): void {
    this.#order.push(...this.#order.splice(0, index));
  }
}
