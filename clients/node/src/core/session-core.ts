// The state machine of one session. It does no I/O and has no clock, so that the conformance vectors can drive it.
//
// A session is safe for one TTL from the time at which the last answered renewal was sent. After that it is in jeopardy: it may have
// expired. It has expired for good when a server says so, or after JEOPARDY_MAX_MS.
import * as limits from "../generated/limits";
import * as reasons from "../generated/reasons";
import type { AttachSession, Items, Place, SessionResponse } from "../generated/messages";
import { type Operation, RETRY_DELAY_MS } from "./operation";
import { Operations } from "./operations";

const JEOPARDY_MAX_MS = 45_000;

export type State = "opening" | "safe" | "jeopardy" | "expired" | "closed";
export type Request =
  | Operation
  | { kind: "open" }
  | { kind: "keep_alive" }
  | { kind: "close" }
  | { kind: "attach"; body: AttachSession }
  | { kind: "move"; endpoint: string };

export class SessionCore extends Operations {
  id = 0;
  incarnation = 1;
  state: State = "opening";
  safeUntil = 0;
  isAttached = false;
  end?: { reason: string; message: string };

  #isOpen = false;
  /** It has ended here because its login was refused, but the cluster keeps it and its claims until it is closed. */
  #isLeftOpen = false;
  #isClosing = false;
  #isCloseSent = false;
  #openSentAt = 0;
  #attachAt = 0;
  #renewAt = Infinity;
  #place = { index: 0, revision: 0 };
  #itemParts: Items[] = [];
  /** New operations are held back until the session is quiet and can move, or until the time is up. */
  #move?: { endpoint: string; giveUpAt: number };

  constructor(
    readonly ttlMs: number,
    private readonly newId: () => number,
  ) {
    super();
    this.completions.isAllowed = false;
  }

  get needsServer(): boolean {
    return !this.hasEnded || this.#isClosing;
  }

  /** This is a fifth of the TTL before the session can expire, so that work ends while it still holds. */
  get workUntil(): number {
    return this.safeUntil - this.ttlMs / 5;
  }

  /** Returns when `tick` and `takeRequests` must next be called. */
  nextDeadline(): number {
    let deadline = Math.min(this.#attachAt, this.nextWaitEnd());
    if (this.state === "safe") deadline = Math.min(deadline, this.safeUntil);
    else if (this.#isOpen && !this.hasEnded) deadline = Math.min(deadline, this.safeUntil + JEOPARDY_MAX_MS);
    return this.isAttached && !this.hasEnded
      ? Math.min(deadline, this.#renewAt, this.nextRetry(), this.#move?.giveUpAt ?? Infinity)
      : deadline;
  }

  tick(now: number): void {
    if (this.state === "safe" && now >= this.safeUntil) this.state = "jeopardy";
    if (this.#isOpen && !this.hasEnded && now >= this.safeUntil + JEOPARDY_MAX_MS) {
      this.#end("expired", "JEOPARDY", `no server has renewed the session for ${this.ttlMs + JEOPARDY_MAX_MS} ms`);
    }
    this.expireWaits(now);
  }

  /** Returns what must be sent now. */
  takeRequests(now: number): Request[] {
    if (!this.needsServer || this.#isCloseSent) return [];
    if (!this.isAttached) return now < this.#attachAt ? [] : [this.#attachRequest(now)];
    if (this.#isClosing) {
      this.#isCloseSent = true;
      return [{ kind: "close" }];
    }
    if (this.#move && now >= Math.min(this.#move.giveUpAt, this.workUntil)) this.#move = undefined;
    if (this.#move && this.isQuiet) return [{ kind: "move", endpoint: this.#move.endpoint }];
    const requests: Request[] = this.takeDue(now, this.#move !== undefined);
    if (this.#renewAt <= now) {
      this.#renewAt = now + this.ttlMs / 3;
      requests.push({ kind: "keep_alive" });
    }
    return requests;
  }

  /** Gives up the stream and all requests in flight, and opens or attaches the session at the given time. */
  attach(at: number): void {
    this.isAttached = this.#isCloseSent = false;
    this.#attachAt = at;
    this.#itemParts = [];
    this.#move = undefined;
    this.onDetached();
  }

  /** Has the owner attach at the endpoint as soon as that leaves no operation in doubt. If that takes too long, the session stays. */
  moveWhenQuiet(now: number, endpoint: string): void {
    if (this.isAttached && !this.hasEnded) this.#move = { endpoint, giveUpAt: now + limits.MOVE_PAUSE_MAX_MS };
  }

  /** Ends the session at once. It needs a server until one has confirmed that. */
  close(): void {
    if (!this.hasEnded) {
      this.#end("closed", "CLOSED", "the session was closed");
      this.#isClosing = this.#isOpen;
    } else if (this.#isLeftOpen) {
      this.#isLeftOpen = this.isAttached = false;
      this.#isClosing = true;
    }
  }

  onOpened(now: number): void {
    this.#isOpen = this.isAttached = true;
    this.#renewAt = this.#openSentAt + this.ttlMs / 3;
    this.onRenewed(now, this.#openSentAt);
  }

  /** The TTL counts from the sending, because the server cannot have renewed the session any earlier. */
  onRenewed(now: number, sentAt: number): void {
    if (this.hasEnded) return;
    this.safeUntil = Math.max(this.safeUntil, sentAt + this.ttlMs);
    this.state = now < this.safeUntil ? "safe" : "jeopardy";
    this.#giveUpIfReleaseIsStuck(now);
  }

  onRenewalRefused(now: number, reason: string, message: string): void {
    if (reasons.SESSION_END.has(reason)) this.#end("expired", reason, message);
    else this.#renewAt = Math.min(this.#renewAt, now + Math.min(RETRY_DELAY_MS, this.ttlMs / 10));
  }

  onClosed(): void {
    this.#isClosing = false;
  }

  /** Handles the refusal of an operation or, if the sequence number is zero, of an open, attach or close. */
  onError(now: number, sequence: number, reason: string, message: string): void {
    const isServerLost = reasons.DETACHING.has(reason);
    // The operation has ended, or the answer to its cancel decides.
    if (reason === "UNKNOWN_OUTCOME" && sequence !== 0 && !this.isPending(sequence)) return;
    if (sequence !== 0 && isServerLost) this.attach(now);
    else if (sequence === 0 && (isServerLost || reasons.TRANSIENT.has(reason))) this.attach(now + RETRY_DELAY_MS);
    else if (sequence === 0 || reasons.SESSION_END.has(reason)) this.#end("expired", reason, message, reason === "SESSION_EXPIRED");
    else this.onRefused(now, sequence, reason, message);
  }

  /** Handles a message of the stream. Its owner judges `kept`, which comes without an error even if it has renewed nothing. */
  onResponse(now: number, response: SessionResponse): void {
    const { sequence = 0, error, attached, ended, items } = response;
    if (error) return this.onError(now, sequence, error.reason ?? "", error.message ?? "");
    this.#notePlace(response.place);
    if (sequence !== 0) {
      this.onAnswer(sequence, response);
    } else if (attached) {
      this.isAttached = true;
      this.#renewAt = now;
      this.completions.isAllowed = attached.may_merge_done === true;
      this.reconcile(attached);
      // A release that fails again and again can cut off the answers to renewals that still reach the server.
      if (this.state === "jeopardy") this.#giveUpIfReleaseIsStuck(now);
    } else if (ended?.reason === "MOVED") {
      this.attach(Infinity); // The owner chooses another server first.
    } else if (ended?.reason === "TAKEN_OVER") {
      this.#end("expired", "TAKEN_OVER", "another client has taken over the session");
    } else if (ended) {
      this.#end("expired", "SESSION_EXPIRED", "the session has ended", true);
    } else if (items) {
      this.#onItems(items, response.place?.revision ?? 0);
    } else {
      this.onNotification(response);
    }
  }

  /** With the newest place that it has seen, a cluster that was restored from a backup refuses the session. */
  #notePlace({ index = 0, revision = 0 }: Place = {}): void {
    this.#place.index = Math.max(this.#place.index, index);
    this.#place.revision = Math.max(this.#place.revision, revision);
  }

  #attachRequest(now: number): Request {
    this.#attachAt = Infinity;
    if (this.#isOpen) {
      // The new incarnation keeps requests that are still in flight from taking effect after their retries.
      return { kind: "attach", body: { incarnation: ++this.incarnation, place: { ...this.#place }, members: this.memberships() } };
    }
    // Each attempt has a new id. Otherwise a delayed attempt could revive the session after it has ended.
    this.id = this.newId();
    this.#openSentAt = now;
    return { kind: "open" };
  }

  #onItems(last: Items, revision: number): void {
    if (!last.whole) this.overtaken = undefined; // Answers may wait behind new assignments, which can be large.
    this.#itemParts.push(last);
    if (last.more) return;
    const parts = this.#itemParts.splice(0);
    const all = (list: "yours" | "wanted" | "lost" | "changed" | "offered" | "withdrawn") => parts.flatMap(part => part[list] ?? []);
    const items =
      parts.length === 1
        ? last
        : {
            ...last,
            yours: all("yours"),
            wanted: all("wanted"),
            lost: all("lost"),
            changed: all("changed"),
            offered: all("offered"),
            withdrawn: all("withdrawn"),
          };
    if (!this.hasEnded) this.events.push({ type: "items", items, revision });
  }

  /** Only expiry can free that claim. Closing would hand the others on before their work has stopped. */
  #giveUpIfReleaseIsStuck(now: number): void {
    if (this.isReleaseStuck(now, this.ttlMs)) {
      this.#end("expired", "JEOPARDY", "the session was given up, because a release got no answer for a whole TTL");
    }
  }

  #end(state: State, reason: string, message: string, isConfirmed = false): void {
    this.#isClosing = false;
    if (this.hasEnded) return;
    this.state = state;
    this.end = { reason, message };
    this.#isLeftOpen = this.#isOpen && (reason === "UNAUTHENTICATED" || reasons.DENIAL.has(reason));
    this.endAll(reason, message, isConfirmed);
  }
}
