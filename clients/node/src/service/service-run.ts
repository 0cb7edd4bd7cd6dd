import { ConclaveError, errorOfKind, messageOf, NotApplied, UnknownOutcome } from "../errors";
import { quoted } from "../log";
import type { Runtime } from "../runtime";
import { Changes, ignore, onAbort, sleep, within } from "../waiting";
import type { Run } from "../work/runner";
import type { TrackRecord } from "../work/track-record";
import { Declarer } from "./declarer";

/**
 * Makes its declarations, and then returns what starts its worker or candidate. So nothing runs under the settings of the previous release.
 */
export type Part = (declarer: Declarer) => Promise<() => Run>;

/** It lasts from a start of a service to its stop. */
export class ServiceRun {
  /** It is never rejected. */
  readonly ended: Promise<void>;
  hasEnded = false;
  failure?: Error;
  /** The parts that the cluster has yet to accept. */
  readonly awaited: Set<string>;
  readonly changes = new Changes();
  readonly #ending = new AbortController();
  readonly #runs = new Set<Run>();
  readonly #trackRecords = new Map<string, TrackRecord>();

  /** `running` has the source of each handler that has not returned. */
  constructor(
    private readonly runtime: Runtime,
    parts: Map<string, Part>,
    graceMs: number,
    private readonly running: () => string[],
  ) {
    this.awaited = new Set(parts.keys());
    const end = runtime.begin("runners");
    const cancelListener = onAbort(runtime.draining, () => this.requestStop());
    runtime.log("info", `the service starts, with ${[...parts.keys()].join(", ")}`);
    this.ended = this.#supervise(parts, graceMs).finally(() => {
      this.hasEnded = true;
      cancelListener();
      end();
    });
  }

  get isActive(): boolean {
    return !this.#ending.signal.aborted;
  }

  /** The parts that keep it from being ready, each with its trouble if it has any. */
  get unready(): string[] {
    const failing = [...this.#trackRecords].filter(([, { awaited }]) => awaited);
    return [...this.awaited, ...failing.map(([subject, { awaited }]) => `${subject}: ${awaited}`)];
  }

  requestStop(): void {
    this.#ending.abort(new NotApplied("CANCELLED", "the service stops"));
    this.changes.notify();
  }

  async #supervise(parts: Map<string, Part>, graceMs: number): Promise<void> {
    const { signal } = this.#ending;
    const declarer = new Declarer(this.runtime, signal);
    const steps = [declarer.defend(), ...[...parts].map(([subject, part]) => this.#runPart(subject, part, declarer))];
    const finished = Promise.all(steps)
      .then(() => declarer.close())
      .then(() => true);
    await sleep(Infinity, signal);

    this.runtime.log("info", `the service drains, for up to ${graceMs} ms`);
    for (const run of this.#runs) run.drain().catch(ignore);
    if (await within(finished, graceMs * 0.5)) return;
    for (const run of this.#runs) if (run.prepares) run.halt(new NotApplied("CLIENT_CLOSED", "half of the service's grace is over"));
    if (await within(finished, graceMs * 0.3)) return;
    for (const run of this.#runs) run.halt(new NotApplied("CLIENT_CLOSED", "the service's grace is almost over"));
    await within(finished, graceMs * 0.2);
    // If only the cluster is late, the sessions expire.
    const late = [...new Set(this.running())].map(quoted).join(", ");
    if (late) {
      this.#fail(
        new UnknownOutcome(
          "STILL_WORKING",
          `the grace of ${graceMs} ms is over, and the work on ${late} has not ended. What it holds is ` +
            "released when it ends, or expires after the process",
        ),
      );
    }
  }

  async #runPart(subject: string, part: Part, declarer: Declarer): Promise<void> {
    try {
      const start = await part(declarer);
      if (!this.isActive) return;
      const run = start();
      this.#runs.add(run);
      if (run.trackRecord) this.#follow(subject, run.trackRecord);
      await run.ready();
      this.awaited.delete(subject);
      if (this.awaited.size === 0) this.runtime.log("info", "the service is ready");
      this.changes.notify();
      await run.ended;
    } catch (cause) {
      if (!this.isActive) return;
      const message = `cannot go on with ${subject}: ${messageOf(cause)}`;
      this.#fail(cause instanceof ConclaveError ? errorOfKind(cause.kind, cause.reason, message) : new Error(message, { cause }));
    }
  }

  #follow(subject: string, record: TrackRecord): void {
    this.#trackRecords.set(subject, record);
    record.onPreparationEnded = () => this.changes.notify();
    record.onChange = () => {
      if (record.trouble) this.runtime.log("warn", `the service is not ready because of ${subject}: ${record.trouble}`);
      this.changes.notify();
    };
  }

  #fail(error: Error): void {
    this.failure ??= error;
    this.runtime.log("error", `the service ends: ${error.message}`);
    this.requestStop();
  }
}
