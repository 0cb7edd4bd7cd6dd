import type { OutgoingHttpHeaders } from "node:http2";
import { messageOf } from "../errors";
import * as limits from "../generated/limits";
import { after } from "../time";
import { ignore, onAbort } from "../waiting";
import { MESSAGE_BYTES_MAX } from "../wire/framing";
import type { Connection } from "./dialer";
import { NoAnswer, NotSent, SILENCE } from "./failures";

/** A server limits the streams of a connection, and those beyond its limit would wait unseen. */
const USERS_MAX = 2000;

/**
 * Each lane has its own connection to a server, so that a large request or a slow watch holds up no small call. A client is about to use
 * one of the servers that have answered its "questions", so that connection soon goes to another lane, or is closed.
 */
export type Lane = "calls" | "large calls" | "large operations" | "waits" | "questions" | "alone";

/** An endpoint, as one failover uses it from one move to the next. */
export interface Server {
  endpoint: string;
  /** The cluster that has named this address, unless it is a given one. */
  learnedFrom?: string;
}

export interface Lease {
  connection: Promise<Connection>;
  /** Behind a load balancer, a new connection may reach a better server. So one that has failed takes no further calls. */
  end(isUsable: boolean): void;
}

interface Entry {
  opening: Promise<Connection>;
  connection?: Connection;
  lifetime: AbortController;
  users: number;
  cancelIdleTimer: () => void;
}

export class Connections {
  readonly #entries = new Map<string, Entry>();

  constructor(
    private readonly open: (server: Server, lifetime: AbortSignal) => Promise<Connection>,
    private readonly spareMs: () => number,
  ) {}

  lease(server: Server, lane: Lane): Lease {
    const key = keyOf(server, lane);
    const entry = this.#usable(key) ?? this.#takeSpare(server) ?? this.#add(server);
    if (lane !== "alone") this.#entries.set(key, entry);
    entry.users++;
    entry.cancelIdleTimer();
    const end = (isUsable: boolean) => {
      if (!isUsable && this.#entries.get(key) === entry) this.#entries.delete(key);
      if (--entry.users > 0) return;
      if (this.#entries.get(key) !== entry) entry.lifetime.abort();
      else entry.cancelIdleTimer = after(lane === "questions" ? this.spareMs() : limits.IDLE_MAX_MS, () => this.retire(server, lane));
    };
    return { connection: entry.opening, end };
  }

  /** The lane's connection is closed when its calls have ended. */
  retire(server: Server, lane: Lane): void {
    this.#retire(keyOf(server, lane));
  }

  #retire(key: string): void {
    const entry = this.#entries.get(key);
    this.#entries.delete(key);
    entry?.cancelIdleTimer();
    if (entry?.users === 0) entry.lifetime.abort();
  }

  #usable(key: string): Entry | undefined {
    const entry = this.#entries.get(key);
    const isBroken = entry?.connection ? entry.connection.closed || entry.connection.destroyed : entry?.lifetime.signal.aborted;
    if (entry && (isBroken || entry.users >= USERS_MAX)) this.#retire(key);
    return this.#entries.get(key);
  }

  #takeSpare(server: Server): Entry | undefined {
    const key = keyOf(server, "questions");
    const entry = this.#usable(key);
    if (entry?.users !== 0) return undefined;
    this.#entries.delete(key);
    return entry;
  }

  #add(server: Server): Entry {
    const lifetime = new AbortController();
    const entry: Entry = { opening: this.open(server, lifetime.signal), lifetime, users: 0, cancelIdleTimer: ignore };
    entry.opening.then(
      connection => (entry.connection = connection),
      () => lifetime.abort(),
    );
    return entry;
  }
}

function keyOf({ endpoint, learnedFrom = "" }: Server, lane: Lane): string {
  return `${lane} ${endpoint} ${learnedFrom}`;
}

export interface Response {
  status: number;
  body: string;
}

export interface Exchange {
  headers: OutgoingHttpHeaders;
  body: string;
  onHeard?: () => void;
  /** If this is set, it gets the body of a success as it arrives. The exchange fails with what it throws. */
  onPiece?: (piece: Buffer) => void;
}

/** Makes one request. If the signal is aborted, it fails with the signal's reason. */
export function exchange(
  connection: Connection,
  { headers, body, onHeard = ignore, onPiece }: Exchange,
  signal: AbortSignal,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    if (connection.closed || connection.destroyed || signal.aborted) throw new NotSent("it closed the connection");
    const stream = connection.request({ ":method": "POST", "content-type": "application/json", ...headers });
    const pieces: Buffer[] = [];
    let status = 0;
    let size = 0;
    const fail = (error: unknown) => {
      reject(error instanceof Error ? error : new NoAnswer(SILENCE));
      stream.removeAllListeners("data").destroy();
    };
    const cancelListener = onAbort(signal, () => fail(signal.reason));
    stream.on("response", head => {
      status = head[":status"] ?? 0;
      onHeard();
    });
    stream.on("data", (piece: Buffer) => {
      onHeard();
      try {
        if (onPiece && status === 200) return onPiece(piece);
        if ((size += piece.length) > MESSAGE_BYTES_MAX) throw new NoAnswer("its response does not end");
        pieces.push(piece);
      } catch (error) {
        fail(error);
      }
    });
    stream.on("end", () => {
      // A stream also ends when its connection breaks.
      if (status === 0 || stream.rstCode) return fail(new NoAnswer("it closed the connection"));
      resolve({ status, body: Buffer.concat(pieces).toString() });
      if (!stream.writableFinished) stream.destroy(); // A server may refuse a request before it has read all of it.
    });
    stream.on("error", error => fail(new NoAnswer(messageOf(error))));
    stream.on("close", () => {
      cancelListener();
      if (!stream.readableEnded) reject(new NoAnswer("it closed the connection"));
    });
    stream.end(body);
  });
}
