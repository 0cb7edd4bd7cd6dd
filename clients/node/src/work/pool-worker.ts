import { checkBytes, checkCount, checkFunction, checkMs, checkName, checkOptions } from "../checks";
import { Grant } from "../claims/grant";
import { Claim, type Session } from "../claims/session";
import type { Tenure } from "../claims/tenure";
import { RETRY_DELAY_MS, WORKERS_SUFFIX } from "../core/operation";
import { invalid, reasonOf, Rejected } from "../errors";
import * as limits from "../generated/limits";
import type { Items, OwnedItem, Serve } from "../generated/messages";
import { quoted } from "../log";
import type { Runtime } from "../runtime";
import { Changes, onAbort, sleep, within } from "../waiting";
import { type Bytes, toBase64 } from "../wire/json";
import { type Offer, Offers, type Preparation, type Preparer } from "./offers";
import { Run } from "./runner";
import { TrackRecord } from "./track-record";
import { describeFailure } from "./verdicts";
import { type Assignment, giveBack, nameOfThisProcess, type Outcome, type Report, Worker } from "./worker";

/** @internal */
export const DEFAULT_CAPACITY = 100;

export interface ServeOptions<Prepared = unknown> {
  /** The worker's name, which must be its own. The default is the host, the process id and random letters. */
  name?: string | undefined;
  /** What routers see of this worker. */
  address?: Bytes | undefined;
  /** The most items that it takes, up to 4,000. 100 by default. */
  capacity?: number | undefined;
  /** Its relative share of the items, up to 1,000. 1 by default. */
  weight?: number | undefined;
  /** When it ends, its items are reserved this long for the next worker of the same name, up to ten minutes. */
  keepMs?: number | undefined;
  /** An outage does not end the work, which must then await `whenSafe()` before each step. */
  rideOut?: boolean | undefined;
  /**
   * Loads an item, if possible while its previous owner still serves it. The handler gets the result as `item.prepared`. If it fails, the
   * item stays with its owner, or is given back.
   */
  prepare?: ((offer: Offer) => Prepared | PromiseLike<Prepared>) | undefined;
  /** Frees a result of `prepare` that no handler has got. */
  discard?: ((unused: Prepared) => unknown) | undefined;
  /** It stops the worker. */
  signal?: AbortSignal | undefined;
}

/** It should run until the item's signal is aborted. The item is given back whenever it ends. */
export type ItemHandler<Prepared = unknown> = (item: Item<Prepared>) => unknown;

/** An item of a pool belongs to one worker at a time. */
export class Item<Prepared = unknown> extends Grant {
  readonly pool: string;
  /** POOL/NAME */
  readonly key: string;
  /** What the option `prepare` has returned. The handler must free it. The previous owner may have written since it was made. */
  readonly prepared: Prepared;
  #value: Buffer;
  readonly #changes = new Changes();

  /** @internal */
  constructor(tenure: Tenure, pool: string, value: Buffer, prepared: Prepared) {
    super(tenure);
    this.prepared = prepared;
    this.pool = pool;
    this.key = `${pool}/${this.name}`;
    this.#value = value;
  }

  /** The newest value of the item's key. */
  get value(): Buffer {
    return this.#value;
  }

  /** Yields the value, and the newest one whenever the key was written again, until the work must stop. */
  async *values(): AsyncGenerator<Buffer, void> {
    for (
      let last: Buffer | undefined;
      (await this.#changes.until(() => last !== this.#value, Infinity, this.signal)) && !this.signal.aborted;
    ) {
      yield (last = this.#value);
    }
  }

  /** @internal */
  setValue(value: Buffer): void {
    this.#value = value;
    this.#changes.notify();
  }
}

/** @internal Checks the options, and returns what starts the worker. */
export function poolWorker(runtime: Runtime, pool: string, options: ServeOptions, handler: ItemHandler): () => Run {
  const {
    name = nameOfThisProcess(),
    address = "",
    capacity = DEFAULT_CAPACITY,
    weight = 1,
    keepMs = 0,
    prepare,
    discard,
  } = checkOptions(options, ["name", "address", "capacity", "weight", "keepMs", "rideOut", "prepare", "discard", "signal"]);
  if (prepare !== undefined) checkFunction("prepare", prepare);
  if (discard !== undefined) checkFunction("discard", discard);
  if (discard && !prepare) throw invalid("discard frees what prepare has returned, so it needs that option");
  if (keepMs && !options.name) throw invalid("keepMs needs the worker's name, because no successor would come under one that was made up");
  const serve = {
    pool,
    worker: checkName(name),
    address: toBase64(checkBytes("address", address)),
    capacity: checkCount("capacity", capacity, 1, limits.ITEMS_PER_WORKER_MAX),
    weight: checkCount("weight", weight, 1, limits.WEIGHT_MAX),
    ...(prepare && { prepares: true }),
  };
  const terms = { serve, handler, keepMs: checkMs("keepMs", keepMs, limits.POOL_REJOIN_MAX_MS), ridesOut: options.rideOut };
  const preparer = prepare && { prepare, discard };
  return () => {
    const trackRecord = new TrackRecord();
    const body = (run: Run) => new PoolWorker(runtime, run, { ...terms, preparer, trackRecord }).work();
    return new Run(runtime, options.signal, body, { prepares: preparer !== undefined, trackRecord });
  };
}

interface PoolTerms {
  serve: Serve & { pool: string; worker: string; capacity: number };
  handler: ItemHandler;
  keepMs: number;
  ridesOut?: boolean;
  preparer?: Preparer;
  trackRecord: TrackRecord;
}

class PoolWorker extends Worker {
  readonly #items = new WeakMap<Assignment, Item>();
  readonly #offers?: Offers;
  readonly #preparations = new WeakMap<Assignment, Preparation>();
  readonly #prepared = new WeakMap<Assignment, unknown>();
  #claim?: Claim;
  #hasServed = false;

  constructor(
    runtime: Runtime,
    run: Run,
    private readonly pool: PoolTerms,
  ) {
    super(runtime, run, {
      activity: `serve ${quoted(pool.serve.pool)}`,
      capacity: pool.serve.capacity,
      areTasks: false,
      ridesOut: pool.ridesOut,
    });
    const { preparer, trackRecord } = pool;
    if (!preparer) return;
    const offers = (this.#offers = new Offers(
      runtime,
      pool.serve.pool,
      { prepare: this.context.bind(preparer.prepare), discard: preparer.discard && this.context.bind(preparer.discard) },
      (key, item) => this.valueOf(key, item),
      (key, error) => trackRecord.onFailed(key, error),
    ));
    onAbort(run.draining, () => offers.cancelAll());
  }

  override async work(): Promise<void> {
    await super.work().finally(() => this.#offers?.end());
  }

  protected register(session: Session): Promise<void> {
    return this.#serve(session).finally(() => this.#offers?.cancelAll());
  }

  protected override onOffers(items: Items): void {
    if (!this.run.draining.aborted) this.#offers?.onItems(items);
  }

  protected override onAssigned(assignment: Assignment): void {
    const preparation = this.#offers?.takeOver(assignment.name);
    if (preparation) this.#preparations.set(assignment, preparation);
  }

  protected override async prepare(assignment: Assignment, value: Buffer): Promise<Outcome | undefined> {
    if (!this.#offers) return undefined;
    const preparation = this.#preparations.get(assignment) ?? this.#offers.start(assignment.item, value);
    this.#preparations.set(assignment, preparation);
    const result = await this.pool.trackRecord.whilePreparing(within(preparation.result, Infinity, preparation.signal));
    if (!result || preparation.isCancelled) return { type: "interrupted" };
    if ("error" in result) return { type: "failed", error: result.error };
    this.pool.trackRecord.onPrepared();
    this.#prepared.set(assignment, result.value);
    return undefined;
  }

  protected override callOff(assignment: Assignment, how: "lose" | "stop", reason: string, message: string): void {
    this.#preparations.get(assignment)?.cancel();
    super.callOff(assignment, how, reason, message);
  }

  protected override isUnprepared(assignment: Assignment): boolean {
    return this.#preparations.get(assignment)?.isCancelled ?? false;
  }

  async #serve(session: Session): Promise<void> {
    const { pool, worker } = this.pool.serve;
    const { draining } = this.run;
    const claim = (this.#claim = new Claim(session));
    // After the first time, a successor may have taken the name, and must not be evicted.
    const body = { ...this.pool.serve, if_free: this.#hasServed };
    try {
      await claim.make({ kind: "serve", body, name: pool + WORKERS_SUFFIX, member: worker, mayWait: this.#hasServed }, draining);
    } catch (error) {
      void claim.withdraw();
      if (reasonOf(error) !== "NO_POOL") throw error;
      throw new Rejected("NO_POOL", `the pool ${quoted(pool)} does not exist or is being deleted; its method create() makes one`);
    }
    this.#hasServed = true;
    this.run.onReady();
    this.retries.onSuccess();
    if (!(await session.changes.until(() => claim.isLost, Infinity, draining))) return;
    this.runtime.log("warn", `the pool ${quoted(pool)} has lost the worker ${quoted(worker)}, which serves again once its name is free`);
    await claim.withdraw();
  }

  protected async unregister(session: Session): Promise<void> {
    if (this.pool.keepMs > 0) {
      // The items are given back only after this, because the cluster would otherwise assign them to this worker again.
      await this.#claim?.withdraw();
      for (const assignment of this.assignments.values()) this.callOff(assignment, "stop", "WANTED", "the worker is restarting");
    } else if (!(await session.bridge.request("retire", { session: session.handle }))) {
      this.run.halt(); // Otherwise the cluster recalls each item for its next owner.
    }
  }

  protected callHandler(assignment: Assignment, tenure: Tenure, value: Buffer): unknown {
    const item = new Item(tenure, assignment.source, value, this.#prepared.get(assignment));
    this.#preparations.get(assignment)?.use();
    this.#items.set(assignment, item);
    return this.pool.trackRecord.watch(() => this.pool.handler(item));
  }

  protected report(assignment: Assignment, outcome: Outcome): Report {
    const keep = { keep_ms: this.run.draining.aborted ? this.pool.keepMs : 0 };
    const key = quoted(assignment.key);
    this.#preparations.get(assignment)?.cancel();
    if (outcome.type === "returned") {
      this.runtime.log("warn", `a handler returned while it still owned ${key}, so the item is given back`);
      if (!assignment.isCalledOff) this.pool.trackRecord.onFailed(assignment.key, "the handler returned while it still owned the item");
    }
    if (outcome.type !== "failed") return giveBack(assignment, keep);
    const { text, stackTrace } = describeFailure(outcome.error);
    this.runtime.log("error", `the work on the item ${key} has failed: ${stackTrace || text}`);
    this.pool.trackRecord.onFailed(assignment.key, text);
    return giveBack(assignment, { ...keep, error: text });
  }

  protected onListed(assignment: Assignment, item: OwnedItem): void {
    if ((item.revision ?? 0) <= (assignment.item.revision ?? 0)) return;
    assignment.item = item;
    void this.#passOn(assignment, item);
  }

  protected runMaxMsOf(): undefined {
    return undefined;
  }

  /** Delivers a new value, unless a newer one comes first. */
  async #passOn(assignment: Assignment, item: OwnedItem): Promise<void> {
    const isWanted = () => assignment.item === item && [...this.assignments.values()].includes(assignment);
    do {
      const value = await this.valueOf(assignment.key, item);
      const running = this.#items.get(assignment);
      if (value && running && assignment.item === item) return running.setValue(value);
    } while (isWanted() && (await sleep(RETRY_DELAY_MS, this.run.stopping)));
  }
}
