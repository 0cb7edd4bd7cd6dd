import { constants } from "node:os";
import { checkCount, checkMs, checkName, checkOptions, signalOf } from "../checks";
import { Candidate, type ElectOptions } from "../claims/election";
import type { Held } from "../claims/held";
import { type Client, runtimeOf } from "../client";
import { interruption, invalid, Rejected } from "../errors";
import * as limits from "../generated/limits";
import { quoted } from "../log";
import { lineOf, type TaskCall } from "../queues/call";
import { CODEC_OF_JOB_WORKERS, type Job, type JobHandler } from "../queues/job";
import { Queue } from "../queues/queue";
import { type Handling, queueWorker, workerOfQueues, type WorkOptions } from "../queues/queue-worker";
import { scheduleFields, type ScheduleSettings } from "../queues/schedule";
import { queueFields, type QueueSettings } from "../queues/settings";
import type { Task, TaskHandler } from "../queues/task";
import type { CallOptions, Runtime } from "../runtime";
import { now } from "../time";
import { Changes, onAbort } from "../waiting";
import { poolFields, type PoolSettings } from "../work/pool";
import { DEFAULT_CAPACITY, type Item, type ItemHandler, poolWorker, type ServeOptions } from "../work/pool-worker";
import { optionsAnd } from "../work/runner";
import { describeFailure } from "../work/verdicts";
import { type Part, ServiceRun } from "./service-run";

/** Kubernetes kills a process 30 seconds after SIGTERM. */
const DEFAULT_GRACE_MS = 25_000;
const DEFAULT_JOBS_AT_ONCE = 8;
/** Signals within this time count as one. A signal to a process group comes twice if a wrapper such as npm passes it on. */
const ECHO_MS = 1000;
/** A leader that has failed campaigns again after a pause, which doubles while it keeps failing. */
const LEADER_PAUSE_MIN_MS = 1000;
const LEADER_PAUSE_MAX_MS = 10_000;
/** A leader's function is reported when it has ended this many terms in a row by returning at once. */
const SHORT_TERMS_MAX = 3;

/** One call of a service's handler. `source` is the queue, pool or election. */
export type Work = { source: string } & ({ kind: "task"; grant: Task } | { kind: "item"; grant: Item } | { kind: "term"; grant: Held });

export interface ServiceOptions {
  /** The time for the whole stop, 25 seconds by default. Tasks may finish during four fifths of it, and are then told to stop. */
  graceMs?: number | undefined;
  /** How many tasks all jobs without their own `atOnce` run together, up to 1,000. 8 by default. */
  jobsAtOnce?: number | undefined;
  /** It is called in place of each handler, for traces or metrics. It must call `next`, and return what that returns. */
  around?: ((work: Work, next: () => Promise<unknown>) => Promise<unknown>) | undefined;
}

export interface HandleOptions {
  /** The job gets a worker of its own with this many slots, up to 1,000, which `jobsAtOnce` does not count. */
  atOnce?: number | undefined;
}

export interface ServiceWorkOptions extends Omit<WorkOptions, "signal"> {
  /** The service declares these. Whoever changed a setting last wins, be it an edit here or an operator. */
  settings?: QueueSettings | undefined;
}

export interface ServiceServeOptions<Prepared = unknown> extends Omit<ServeOptions<Prepared>, "signal"> {
  /** The service creates this many numbered items. By default, the capacity lets one copy serve them all, up to 4,000. */
  shards?: number | undefined;
  settings?: PoolSettings | undefined;
}

/** An existing schedule keeps its pause, and each setting that is absent here. */
export interface CronOptions extends ScheduleSettings, ServiceWorkOptions {}

export type LeadOptions = Omit<ElectOptions, "signal">;
type Lead = (term: Held) => unknown;

/**
 * Runs jobs, and handlers for queues, pools, elections and cron lines, through outages and deploys. Register them, and then run or start
 * it.
 */
export class Service implements AsyncDisposable {
  readonly #client: Client;
  readonly #runtime: Runtime;
  readonly #graceMs: number;
  readonly #jobsAtOnce: number;
  readonly #around: ServiceOptions["around"];
  /** By subject, such as `the queue "emails"`. */
  readonly #parts = new Map<string, Part>();
  readonly #jobs = new Map<string, Handling & { settings: QueueSettings }>();
  readonly #running = new Set<Work>();
  readonly #starts = new Changes();
  #run?: ServiceRun;

  /** The service leaves the client open, so producers can share it, also while the service stops. */
  constructor(client: Client, options: ServiceOptions = {}) {
    const {
      graceMs = DEFAULT_GRACE_MS,
      jobsAtOnce = DEFAULT_JOBS_AT_ONCE,
      around,
    } = checkOptions(options, ["graceMs", "jobsAtOnce", "around"]);
    this.#runtime = runtimeOf(client);
    this.#client = client;
    this.#graceMs = checkMs("graceMs", graceMs, limits.TTL_MAX_MS);
    this.#jobsAtOnce = checkCount("jobsAtOnce", jobsAtOnce, 1, limits.TASKS_PER_WORKER_MAX);
    this.#around = around;
  }

  /** It is true from the start until the service stops or fails, also in an outage, which no restart would mend. */
  get isHealthy(): boolean {
    return this.#run?.isActive ?? false;
  }

  /**
   * It is true once the cluster has accepted all parts, until the service stops or fails. An outage does not take that back. It is false
   * while a pool's worker has failed three items, and has never kept one for ten seconds. It is also false while the worker owns items,
   * and has yet to prepare its first one.
   */
  get isReady(): boolean {
    return this.isHealthy && this.#run?.unready.length === 0;
  }

  /** Registers a job's function. The jobs without `atOnce` share one worker, and take turns. */
  handle<Args, Result, Input = Args>(
    job: Job<Args, Result, Input>,
    handler: JobHandler<Args, NoInfer<Result>>,
    options?: HandleOptions,
  ): this;
  handle<Args, Result, Input = Args>(
    job: Job<Args, Result, Input>,
    options: HandleOptions,
    handler: JobHandler<Args, NoInfer<Result>>,
  ): this;
  handle(job: Job<object>, first: HandleOptions | JobHandler<object, unknown>, second?: HandleOptions | JobHandler<object, unknown>): this {
    const [options, handler] = optionsAnd<HandleOptions, JobHandler<object, unknown>>(first, second as JobHandler<object, unknown>);
    const { atOnce } = checkOptions(options, ["atOnce"]);
    this.#checkNew(`the queue ${quoted(job.name)}`, job.name);
    const handling = this.#wrap(job.queue(this.#client).handling(task => handler(task.data, task)));
    const own = { ...handling, codec: CODEC_OF_JOB_WORKERS, runMaxMs: job.runMaxMs, settings: job.settings };
    if (atOnce !== undefined) {
      const start = workerOfQueues(this.#runtime, new Map([[job.name, own]]), { atOnce }, true);
      this.#parts.set(`the queue ${quoted(job.name)}`, declarer =>
        declarer.declareQueue(job.name, queueFields(job.settings)).then(() => start),
      );
      return this;
    }
    if (this.#jobs.size === limits.QUEUES_IN_TURNS_MAX) throw invalid(`a service has at most ${limits.QUEUES_IN_TURNS_MAX} jobs`);
    this.#jobs.set(job.name, own);
    this.#parts.set("the jobs", async declarer => {
      const [first, ...others] = [...this.#jobs].map(
        ([name, { settings }]) =>
          () =>
            declarer.declareQueue(name, queueFields(settings)),
      );
      await first?.(); // It goes alone, so that an outage is reported once.
      await Promise.all(others.map(declare => declare()));
      return workerOfQueues(this.#runtime, this.#jobs, { atOnce: this.#jobsAtOnce }, true);
    });
    return this;
  }

  /** Registers the handler for a queue's tasks, with a worker of its own. */
  work<Data, Result, Input = Data, Received = Result>(
    queue: Queue<Data, Received, Input, Result> | string,
    handler: TaskHandler<Data, Result>,
  ): this;
  work<Data, Result, Input = Data, Received = Result>(
    queue: Queue<Data, Received, Input, Result> | string,
    options: ServiceWorkOptions,
    handler: TaskHandler<Data, Result>,
  ): this;
  work(given: Queue | string, first: ServiceWorkOptions | TaskHandler, second?: TaskHandler): this {
    const [{ settings = {}, ...options }, handler] = optionsAnd<ServiceWorkOptions, TaskHandler>(first, second);
    const queue = given instanceof Queue ? given : this.#client.queue(given);
    const fields = queueFields(settings);
    const start = queueWorker(this.#runtime, queue.name, this.#wrap(queue.handling(handler)), options);
    this.#checkNew(`the queue ${quoted(queue.name)}`, queue.name);
    this.#parts.set(`the queue ${quoted(queue.name)}`, async declarer => {
      await declarer.declareQueue(queue.name, fields);
      for (const other of options.thenQueues ?? []) await declarer.declareQueue(other, {});
      return start;
    });
    return this;
  }

  /**
   * Registers the handler for a schedule's runs, which are the tasks of a queue with the same name. An edit takes effect by the next
   * deploy.
   */
  cron(name: string, expression: string, handler: TaskHandler): this;
  cron(name: string, expression: string, options: CronOptions, handler: TaskHandler): this;
  cron(name: string, expression: string, first: CronOptions | TaskHandler, second?: TaskHandler): this {
    const [{ timeZone, lateMaxMs, startWithinMs, allowOverlap, ...worker }, handler] = optionsAnd<CronOptions, TaskHandler>(first, second);
    const line = { ...scheduleFields({ timeZone, lateMaxMs, startWithinMs, allowOverlap }), expression, queue: name };
    const part = this.#partOfSchedule(name, line);
    this.work(name, worker, handler);
    this.#parts.set(`the schedule ${quoted(name)}`, part);
    return this;
  }

  /** Declares a cron line as `cron` does, but its runs are the call, which any service may handle. The call can have no options. */
  schedule(name: string, expression: string, call: TaskCall, settings: ScheduleSettings = {}): this {
    this.#parts.set(
      `the schedule ${quoted(name)}`,
      this.#partOfSchedule(name, { ...scheduleFields(settings), ...lineOf(expression, call) }),
    );
    return this;
  }

  /** Registers the handler for a pool's items, and creates the pool if that is missing. */
  serve(pool: string, handler: ItemHandler): this;
  serve<Prepared = undefined>(pool: string, options: ServiceServeOptions<Prepared>, handler: ItemHandler<Prepared>): this;
  serve(pool: string, first: ServiceServeOptions | ItemHandler, second?: ItemHandler): this {
    const [{ shards = 0, settings = {}, ...options }, handler] = optionsAnd<ServiceServeOptions, ItemHandler>(first, second);
    checkCount("shards", shards, 0, limits.SHARDS_MAX);
    const capacity = options.capacity ?? Math.min(Math.max(shards, DEFAULT_CAPACITY), limits.ITEMS_PER_WORKER_MAX);
    const fields = { ...poolFields(settings) };
    const call = (item: Item) => this.#call({ kind: "item", source: pool, grant: item }, () => handler(item));
    const start = poolWorker(this.#runtime, checkName(pool), { ...options, capacity }, call);
    this.#checkNew(`the pool ${quoted(pool)}`);
    this.#parts.set(`the pool ${quoted(pool)}`, async declarer => {
      if (capacity < shards)
        this.#runtime.log("warn", `the ${shards} shards of ${quoted(pool)} need ${Math.ceil(shards / capacity)} copies of the service`);
      await declarer.declarePool(pool, fields, shards);
      return start;
    });
    return this;
  }

  /** Registers the function for each term of an election. If it fails, the service logs that, resigns, pauses and campaigns again. */
  lead(election: string, lead: Lead): this;
  lead(election: string, options: LeadOptions, lead: Lead): this;
  lead(election: string, first: LeadOptions | Lead, second?: Lead): this {
    const [options, handler] = optionsAnd<LeadOptions, Lead>(first, second);
    const candidate = new Candidate(this.#runtime, election, options);
    const { log } = this.#runtime;
    let [begunAt, pauseMs, shortTerms] = [0, 0, 0];
    const lead = async (term: Held) => {
      begunAt = now();
      await this.#call({ kind: "term", source: election, grant: term }, () => handler(term));
      pauseMs = 0;
      shortTerms = term.signal.aborted || now() - begunAt >= LEADER_PAUSE_MIN_MS ? 0 : shortTerms + 1;
      if (shortTerms !== SHORT_TERMS_MAX) return;
      log(
        "warn",
        `the leader of ${quoted(election)} keeps returning at once, which ends its term. To stay, it can await term.whenStopped()`,
      );
    };
    const pauseAfter = (error: unknown) => {
      const { text, stackTrace } = describeFailure(error);
      log("error", `the leader of ${quoted(election)} has failed, so it resigns and campaigns again: ${stackTrace || text}`);
      if (now() - begunAt > LEADER_PAUSE_MAX_MS) pauseMs = 0;
      return (pauseMs = Math.min(Math.max(2 * pauseMs, LEADER_PAUSE_MIN_MS), LEADER_PAUSE_MAX_MS));
    };
    this.#checkNew(`the election ${quoted(election)}`);
    this.#parts.set(`the election ${quoted(election)}`, () => Promise.resolve(() => candidate.run(lead, pauseAfter)));
    return this;
  }

  /** Starts the service in the background, without waiting for the cluster. It leaves the signals alone. */
  start(): this {
    if (this.#run?.hasEnded === false) throw invalid("the service is already running");
    if (this.#parts.size === 0)
      throw invalid("the service has nothing to do: first register a function with handle, work, cron, serve or lead");
    this.#run = new ServiceRun(this.#runtime, this.#parts, this.#graceMs, () => [...this.#running].map(work => work.source));
    this.#starts.notify();
    return this;
  }

  /** Waits until `isReady`, also for a first start that is yet to come. It fails if the service ends first. */
  async ready(options: CallOptions = {}): Promise<void> {
    const signal = signalOf(options);
    await this.#starts.until(() => this.#run !== undefined, Infinity, signal);
    const run = this.#run;
    await run?.changes.until(() => this.isReady || !run.isActive, Infinity, signal);
    if (this.isReady) return;
    if (run?.isActive === false) throw run.failure ?? new Rejected("CLIENT_CLOSED", "the service is not running");
    throw interruption(signal!, "not_applied", `the service still waits for ${run ? run.unready.join(", ") : "its start"}`);
  }

  /**
   * Resigns, hands over the items and lets the tasks finish, all within the grace. The service can then start again. It throws the refusal
   * that has ended the service, if one has, and `STILL_WORKING` if a handler has not returned. So a handler must not await this.
   */
  async stop(): Promise<void> {
    const run = this.#run;
    run?.requestStop();
    await run?.ended;
    if (run?.failure) throw run.failure;
  }

  /** Runs the service until SIGTERM, SIGINT, the given signal or a refusal, and ends as `stop` does. A second signal ends the process. */
  async run(options: CallOptions = {}): Promise<void> {
    const signal = signalOf(options);
    const run = this.start().#run!;
    let firstAt: number | undefined;
    const onSignal = (name: NodeJS.Signals) => {
      // The default action would do nothing in a container's first process.
      if (now() - (firstAt ??= now()) > ECHO_MS) process.exit(128 + constants.signals[name]);
      run.requestStop();
    };
    const cancelListener = onAbort(signal, () => run.requestStop());
    process.on("SIGTERM", onSignal).on("SIGINT", onSignal);
    await run.ended;
    process.off("SIGTERM", onSignal).off("SIGINT", onSignal);
    cancelListener();
    if (run.failure) throw run.failure;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #checkNew(subject: string, queue = ""): void {
    if (this.#run?.hasEnded === false) throw invalid(`the service is running, so it is too late to register ${subject}`);
    if (this.#parts.has(subject) || this.#jobs.has(queue)) throw invalid(`${subject} is registered twice`);
  }

  #partOfSchedule(name: string, line: object): Part {
    const candidate = new Candidate(this.#runtime, `${checkName(name)}.declarer`, {});
    this.#checkNew(`the schedule ${quoted(name)}`);
    return async declarer => {
      await declarer.createSchedule(name, line);
      return () => candidate.run(term => declarer.keepSchedule(name, line, term));
    };
  }

  #wrap(handling: Handling): Handling {
    return { ...handling, handler: task => this.#call({ kind: "task", source: task.queue, grant: task }, () => handling.handler(task)) };
  }

  async #call(work: Work, handler: () => unknown): Promise<unknown> {
    this.#running.add(work);
    try {
      return await (this.#around ? this.#around(work, async () => await handler()) : handler());
    } finally {
      this.#running.delete(work);
    }
  }
}
