import { checkBytes, checkName, checkOptions } from "../checks";
import { invalid, Rejected } from "../errors";
import { quoted } from "../log";
import { type Bytes, toBase64 } from "../wire/json";
import { checkAfter } from "./after";
import { checkNaming, delayOf, encoding, listHeaders, TASK_OPTIONS, type TaskOptions, type Uniqueness, uniquenessOf } from "./enqueue";
import type { Origin } from "./task-handle";

const TASK_BYTES_MAX = 64 * 1024;

export interface TaskCallOptions extends TaskOptions, Uniqueness {}

/** A task with its queue and its options, which is not enqueued yet. A job's `task` and a queue's `newTask` make one. */
export class TaskCall<Result = unknown> {
  readonly queue: string;
  /** The encoded data. That of a job is a string of JSON. */
  readonly value: Bytes;
  readonly options: Readonly<TaskCallOptions>;
  /** Only the compiler sees this. It carries the type of the result to the task's handle. */
  declare readonly resultType?: Result;
  readonly #origin: Omit<Origin, "runtime">;

  /** @internal It also makes the checks that a single enqueue leaves to the server, whose refusal would come after other parts. */
  constructor(origin: Omit<Origin, "runtime">, data: unknown, options: TaskCallOptions) {
    const { name, prefix, headers = {}, after } = checkOptions(options, [...TASK_OPTIONS, "ifAbsent", "uniqueForMs"]);
    checkNaming(options, options);
    uniquenessOf(options);
    delayOf(options);
    listHeaders(headers);
    checkAfter(after);
    const named = name ?? (prefix || undefined);
    if (named !== undefined && checkName(named).includes("/"))
      throw new Rejected("INVALID_NAME", `a task's name has no slash: ${quoted(named)}`);
    this.#origin = origin;
    this.queue = origin.queue;
    this.value = encoding(this.queue, () => checkBytes("the value", origin.codec.encode(data)));
    const size = Buffer.byteLength(this.value);
    if (size > TASK_BYTES_MAX)
      throw new Rejected("INVALID_REQUEST", `a task has at most 64 KiB, and one for ${quoted(this.queue)} has ${size} bytes`);
    const given = Object.entries<unknown>({ ...options }).filter(([, value]) => value !== undefined);
    this.options = Object.fromEntries(given.map(([option, value]) => [option, copyOf(value)]));
  }

  /**
   * QUEUE/NAME. A transaction that puts `value` there enqueues the call, if the queue has the setting `open`. A put can honour no other
   * option, so this throws unless the call has a name and nothing else.
   */
  get key(): string {
    if (Object.keys(this.options).join() === "name") return `${this.queue}/${this.options.name}`;
    throw invalid(`a call of ${quoted(this.queue)} that is put as a key needs a name, and can have no other option`);
  }

  /** @internal */
  get origin(): Omit<Origin, "runtime"> {
    return this.#origin;
  }
}

/** A caller may change its headers for the next call. */
function copyOf(value: unknown): unknown {
  if (typeof value !== "object" || value === null) return value;
  return Array.isArray(value) ? value.slice() : "getTime" in value ? new Date(Number(value)) : { ...value };
}

/** @internal */
export function checkCall(call: TaskCall): TaskCall {
  if (call instanceof TaskCall) return call;
  throw invalid("this needs a call, as job.task(args) or queue.newTask(data) returns one");
}

/** @internal Returns the settings of a schedule whose runs are the call. */
export function lineOf(expression: string, call: TaskCall): object {
  const given = Object.keys(checkCall(call).options).join(", ");
  if (given) throw invalid(`a schedule names and times its runs itself, so its call can have no options, but it has ${given}`);
  return { expression, queue: call.queue, value: toBase64(call.value) };
}
