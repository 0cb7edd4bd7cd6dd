import { checkOptions } from "../checks";
import { Grant } from "../claims/grant";
import { Tenure } from "../claims/tenure";
import { interruption } from "../errors";
import { onAbort } from "../waiting";
import { type AwaitedOutcome, giveAwaited } from "./awaited";
import type { Headers } from "./enqueue";

/** A task runs on one worker at a time, until it is done. A test gets one from `makeTask`. */
export class Task<Data = unknown> extends Grant {
  readonly queue: string;
  /** QUEUE/NAME */
  readonly key: string;
  readonly data: Data;
  /** The first is 1. */
  readonly attempt: number;
  readonly headers: Readonly<Headers>;

  /** @internal */
  constructor(tenure: Tenure, queue: string, data: Data, attempt: number, headers: Headers) {
    super(tenure);
    this.queue = queue;
    this.key = `${queue}/${this.name}`;
    this.data = data;
    this.attempt = attempt;
    this.headers = headers;
  }
}

/**
 * The task is done when this returns, and what it returns is the task's result. If it throws, the task is tried again after the queue's
 * back-off; see also `RetryAfter`, `Postpone` and `DoNotRetry`.
 *
 * If it has used the task's signal or failed a check, and ends after it was told to stop, the task runs again without a failure.
 */
export type TaskHandler<Data = unknown, Result = unknown> = (task: Task<Data>) => Result | Promise<Result>;

export interface MakeTaskOptions {
  queue?: string;
  name?: string;
  attempt?: number;
  token?: number;
  headers?: Headers;
  /** What a job's or a queue's `awaited` yields for the task. */
  awaited?: readonly AwaitedOutcome[];
  /** It tells the task to stop. */
  signal?: AbortSignal;
}

/** Returns a task that no cluster has assigned, with which a test can call a handler. As a guard, it lets every write pass. */
export function makeTask<Data>(data: Data, options: MakeTaskOptions = {}): Task<Data> {
  const {
    queue = "queue",
    name = "task",
    attempt = 1,
    token = 1,
    headers = {},
    awaited = [],
    signal,
  } = checkOptions(options, ["queue", "name", "attempt", "token", "headers", "awaited", "signal"]);
  const tenure = new Tenure({ name, token, key: "" });
  onAbort(signal, () => {
    const { reason, message } = interruption(signal!);
    tenure.stop(reason, message);
  });
  const task = new Task(tenure, queue, data, attempt, headers);
  giveAwaited(task, awaited);
  return task;
}
