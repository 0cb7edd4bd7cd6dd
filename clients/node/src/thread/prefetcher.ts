import * as limits from "../generated/limits";
import type { Consume } from "../generated/messages";
import { after, now } from "../time";
import type { Caller } from "../transport/caller";
import { fieldsOf } from "../wire/json";

/** A worker fetches about as many tasks ahead as it finishes in this time. */
const SPAN_MS = 20;
const PER_HANDLER_MAX = 3;
/** The number is reconsidered this often. */
const INTERVAL_MS = 250;
/** A queue's settings are read again after this time, and a worker that had to give a task back pauses for as long. */
const VERDICT_LASTS_MS = 1000;
const QUEUE_LIMITS = ["running_max", "running_per_key_max", "starts_per_second"];

/** Each change is a write, so the number moves in whole tasks per handler, and falls only when it is clearly too high. */
export function tasksAhead(handlers: number, present: number, done: number, withinMs: number): number {
  const inSpan = (done * SPAN_MS) / Math.max(withinMs, SPAN_MS);
  const wanted = Math.min(handlers * Math.min(Math.round(inSpan / handlers), PER_HANDLER_MAX), limits.TASKS_PER_WORKER_MAX - handlers);
  return 3 * inSpan >= present ? Math.max(wanted, present) : wanted;
}

/** Decides how many tasks a worker takes beyond its handlers, if they are so short that the handlers would mostly wait for the cluster. */
export class Prefetcher {
  #wanted = 0;
  /** The successes since the last look. If failures counted, a worker that fails everything would draw the most tasks. */
  #done = 0;
  #lookedAt = now();
  /** Those that have had a task since the last verdict. The idle ones cost nothing. */
  readonly #busyQueues = new Set<string>();
  #nextVerdictAt = -Infinity;
  #allowedUntil = -Infinity;

  private constructor(
    private readonly calls: Caller,
    readonly handlers: number,
  ) {}

  /** A worker gets none if an order would suffer: the priority of its queues, or that of its only handler's tasks. */
  static of(calls: Caller, { capacity = 1, queues = [], take_turns: takeTurns }: Consume): Prefetcher | undefined {
    return capacity > 1 && (queues.length === 1 || takeTurns) ? new Prefetcher(calls, capacity) : undefined;
  }

  get ahead(): number {
    return now() < this.#allowedUntil ? this.#wanted : 0;
  }

  onAssigned(queue: string): void {
    this.#busyQueues.add(queue);
  }

  onDone(): void {
    this.#done++;
  }

  pause(): void {
    this.#allowedUntil = -Infinity;
    this.#nextVerdictAt = now() + VERDICT_LASTS_MS;
  }

  onTick(): void {
    const time = now();
    if (time - this.#lookedAt < INTERVAL_MS) return;
    this.#wanted = tasksAhead(this.handlers, this.ahead, this.#done, time - this.#lookedAt);
    [this.#done, this.#lookedAt] = [0, time];
    if (this.#wanted > 0 && time >= this.#nextVerdictAt) void this.#judge();
  }

  async #judge(): Promise<void> {
    const nextVerdictAt = (this.#nextVerdictAt = now() + VERDICT_LASTS_MS);
    const queues = [...this.#busyQueues];
    this.#busyQueues.clear();
    const verdicts = await Promise.all(queues.map(queue => this.#mayTasksWait(queue)));
    if (nextVerdictAt !== this.#nextVerdictAt) return; // The worker has paused meanwhile.
    // A verdict holds until the next one has had time to arrive.
    this.#allowedUntil = queues.length > 0 && verdicts.every(Boolean) ? nextVerdictAt + VERDICT_LASTS_MS : -Infinity;
  }

  /**
   * This is false for a queue with a limit, which a waiting task would use up. A server that reports no settings is so old that it would
   * count an attempt for the waiting tasks of a worker that crashes.
   */
  async #mayTasksWait(name: string): Promise<boolean> {
    const asking = new AbortController();
    const cancelTimer = after(VERDICT_LASTS_MS, () => asking.abort());
    const request = { path: "/v1/queue/describe", effect: "reading", body: JSON.stringify({ name }) } as const;
    const settings = (await this.calls.call(request, asking.signal).catch(() => undefined))?.settings;
    cancelTimer();
    return settings !== undefined && QUEUE_LIMITS.every(limit => !Number(fieldsOf(settings)[limit]));
  }
}
