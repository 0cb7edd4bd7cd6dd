// Enqueues any number of tasks, in parts.
import { guardOf } from "../claims/grant";
import { ConclaveError, errorOfKind, invalid, NotApplied } from "../errors";
import * as limits from "../generated/limits";
import type { Awaited as WireAwaited, EnqueueMany } from "../generated/messages";
import type { GuardOptions } from "../keys/txn";
import type { Runtime } from "../runtime";
import { toBase64 } from "../wire/json";
import { checkCall, type TaskCall } from "./call";
import { type Headers, injectedHeaders, type ListedTask, listTask, randomName, sendTasks, takeCounts, uniquenessOf } from "./enqueue";
import { Enqueued } from "./task-handle";

/** It sends to this many queues at a time. The parts of one queue follow each other, which keeps their order. */
const QUEUES_IN_FLIGHT_MAX = 8;
/** This is more than the fields around an awaited name take. */
const AWAITED_OVERHEAD_BYTES = 24;

interface Part {
  body: Omit<EnqueueMany, "tasks"> & { tasks: ListedTask[] };
  /** Those of its tasks among all calls. */
  places: number[];
  bytes: number;
}

/** @internal */
export async function enqueueAll(runtime: Runtime, tasks: Iterable<TaskCall>, options: GuardOptions): Promise<Enqueued[]> {
  const [calls, bulk] = [callsOf(tasks), new Bulk(runtime, options, false)];
  const firstCount = takeCounts(calls.length);
  calls.forEach((call, index) => bulk.add(call, randomName(firstCount + index)));
  return bulk.send();
}

/** @internal */
export function callsOf(tasks: Iterable<TaskCall>): TaskCall[] {
  if (typeof tasks?.[Symbol.iterator] !== "function") throw invalid("enqueueAll takes a list of calls");
  return Array.from(tasks, checkCall);
}

/** @internal */
export class Bulk {
  readonly #calls: TaskCall[] = [];
  /** By queue. */
  readonly #parts = new Map<string, Part[]>();
  readonly #injected?: Headers;

  constructor(
    private readonly runtime: Runtime,
    private readonly options: GuardOptions,
    private readonly isFamily: boolean,
  ) {
    this.#injected = injectedHeaders(runtime);
  }

  /** A call without a name gets its prefix and the suffix. */
  add(call: TaskCall, suffix: string, options = call.options, children?: WireAwaited[]): void {
    const { queue, value } = call;
    const name = options.name ?? (options.prefix ?? "") + suffix;
    const task = listTask(this.runtime, queue, name, toBase64(value), options, this.#injected, children);
    const uniqueness = uniquenessOf(options);
    let bytes = Buffer.byteLength(value);
    for (const each of task.after?.awaited ?? []) bytes += Buffer.byteLength(each.name!) + AWAITED_OVERHEAD_BYTES;

    const parts = this.#parts.get(queue) ?? [];
    const takesIt = ({ body, bytes: taken }: Part) =>
      body.tasks.length < limits.TASKS_PER_ENQUEUE_MAX &&
      taken + bytes <= limits.ENQUEUE_BYTES_MAX &&
      body.if_absent === uniqueness.if_absent &&
      body.unique_for_ms === uniqueness.unique_for_ms &&
      (options.name === undefined || body.tasks.every(other => other.task !== name));
    if (parts.length === 0 || !takesIt(parts.at(-1)!)) parts.push({ body: { queue, tasks: [], ...uniqueness }, places: [], bytes: 0 });
    this.#parts.set(queue, parts);
    const part = parts.at(-1)!;
    part.body.tasks.push(task);
    part.places.push(this.#calls.push(call) - 1);
    part.bytes += bytes;
  }

  /** It begins no further part after a failure. `done` counts the tasks that the same call has enqueued before. */
  async send(done = 0): Promise<Enqueued[]> {
    const { runtime } = this;
    const [guard, { signal }, lines] = [guardOf(this.options), this.options, [...this.#parts.values()]];
    const handles = new Array<Enqueued>(this.#calls.length);
    const failures: unknown[] = [];
    const sendLines = async () => {
      for (let line; (line = lines.shift());) {
        for (const { body, places } of line) {
          if (failures.length > 0) return;
          const added = await sendTasks(runtime, body, { guard, signal, awaits: this.isFamily || body.tasks.some(task => task.after) });
          places.forEach((place, index) => {
            handles[place] = new Enqueued({ ...this.#calls[place]!.origin, runtime }, added[index]!.name, added[index]!.status);
          });
          done += places.length;
        }
      }
    };
    await Promise.all(Array.from({ length: QUEUES_IN_FLIGHT_MAX }, () => sendLines().catch((error: unknown) => failures.push(error))));
    if (failures.length === 0) return handles;
    const [cause] = failures;
    if (done === 0 || !(cause instanceof ConclaveError)) throw cause;
    // The error must not say that the call had no effect.
    const message = `${cause.message}; at least ${done} tasks of earlier parts are enqueued`;
    throw errorOfKind(cause instanceof NotApplied ? "unknown" : cause.kind, cause.reason, message, { cause: cause.cause });
  }
}
