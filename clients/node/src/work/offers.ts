// Prepares the items that a pool's worker is offered or granted, and answers the offers.
import { Lost, messageOf, Rejected } from "../errors";
import type { Items, OwnedItem } from "../generated/messages";
import { quoted } from "../log";
import { RESTART_DELAY_MS, Retries, type Runtime } from "../runtime";
import { sleep, within } from "../waiting";
import { describeFailure } from "./verdicts";

/** A worker that ends waits this long for cancelled preparations, and for the discarding of their values. */
const END_TIMEOUT_MS = 1000;
const UNPREPARED = "it was not prepared within the pool's prepare timeout";

/** An item that is to be prepared. Another worker may still own it, so it has no token and is no guard. */
export interface Offer {
  readonly pool: string;
  readonly name: string;
  /** POOL/NAME */
  readonly key: string;
  readonly value: Buffer;
  /** It is aborted with a `Lost` if the item will not come. It never is once a handler has the prepared value. */
  readonly signal: AbortSignal;
}

/** @internal */
export interface Preparer {
  prepare: (offer: Offer) => unknown;
  discard?: (unused: unknown) => unknown;
}

type Result = { value: unknown } | { error: unknown };

/** @internal One call of `prepare`. Its value goes either to a handler or to `discard`. */
export class Preparation {
  readonly signal: AbortSignal;
  /** These two are never rejected. */
  readonly result: Promise<Result>;
  readonly ended: Promise<unknown>;
  hasReturned = false;
  hasFailed = false;
  isCancelled = false;
  readonly #isUsed = Promise.withResolvers<boolean>();

  constructor(prepare: (signal: AbortSignal) => Promise<unknown>, discard: (unused: unknown) => Promise<unknown>) {
    const controller = new AbortController();
    this.signal = controller.signal;
    // The application's code runs later, so that it is never in the middle of one of the library's steps.
    this.result = Promise.resolve(this.signal)
      .then(prepare)
      .then(
        value => {
          this.hasReturned = true;
          return { value };
        },
        (error: unknown) => {
          this.hasFailed = true;
          return { error };
        },
      );
    this.ended = this.#isUsed.promise.then(async isUsed => {
      if (isUsed) return;
      controller.abort(new Lost("CANCELLED", "the item will not be served by this worker"));
      const result = await this.result;
      if ("value" in result) await discard(result.value);
    });
  }

  /** Whichever of `use` and `cancel` comes first decides. */
  use(): void {
    this.#isUsed.resolve(true);
  }

  cancel(): void {
    this.isCancelled = true;
    this.#isUsed.resolve(false);
  }
}

/** @internal */
export class Offers {
  /** By item. */
  readonly #open = new Map<string, { number?: number; preparation: Preparation }>();
  readonly #unended = new Set<Preparation>();

  /** `read` returns undefined if it cannot read the value now. */
  constructor(
    private readonly runtime: Runtime,
    private readonly pool: string,
    private readonly preparer: Preparer,
    private readonly read: (key: string, item: OwnedItem) => Promise<Buffer | undefined>,
    private readonly onFailed: (key: string, error: string) => void,
  ) {}

  /** This follows `takeOver` for the grants of the same message. */
  onItems({ whole, offered = [], withdrawn = [] }: Items): void {
    for (const offer of withdrawn) {
      if (!this.#isOpen(offer)) continue;
      if (offer.failed) this.#failIfPreparing(offer.item ?? "");
      this.#withdraw(offer.item ?? "");
    }
    if (whole) {
      const listed = new Set(offered.map(offer => offer.item));
      for (const name of this.#open.keys()) if (!listed.has(name)) this.#withdraw(name);
    }
    for (const offer of offered) {
      if (this.#isOpen(offer)) continue;
      this.#withdraw(offer.item ?? "");
      const preparation = this.start(offer);
      this.#open.set(offer.item ?? "", { number: offer.token, preparation });
      void this.#answer(offer, preparation);
    }
  }

  /** Returns the preparation of a granted item's offer, unless that has failed. */
  takeOver(name: string): Preparation | undefined {
    const preparation = this.#open.get(name)?.preparation;
    if (preparation?.hasFailed) preparation.cancel();
    this.#open.delete(name);
    return preparation?.hasFailed ? undefined : preparation;
  }

  start(item: OwnedItem, known?: Buffer): Preparation {
    const { pool, preparer, runtime } = this;
    const name = item.item ?? "";
    const key = `${pool}/${name}`;
    const prepare = async (signal: AbortSignal) => {
      let value = known;
      while (!(value ??= await this.read(key, item)) && (await sleep(RESTART_DELAY_MS, signal)));
      signal.throwIfAborted();
      return preparer.prepare({ pool, name, key, value: value!, signal });
    };
    const discard = async (unused: unknown) => {
      try {
        await preparer.discard?.(unused);
      } catch (error) {
        runtime.log("error", `discarding what was prepared for ${quoted(key)} has failed: ${messageOf(error)}`);
      }
    };
    const preparation = new Preparation(prepare, discard);
    this.#unended.add(preparation);
    void preparation.ended.then(() => this.#unended.delete(preparation));
    return preparation;
  }

  /** This includes the items that are granted, but whose handlers have not begun. */
  cancelAll(): void {
    this.#open.clear();
    for (const preparation of this.#unended) preparation.cancel();
  }

  async end(): Promise<void> {
    this.cancelAll();
    await within(Promise.all([...this.#unended].map(preparation => preparation.ended)), END_TIMEOUT_MS);
  }

  #isOpen({ item = "", token }: OwnedItem): boolean {
    return this.#open.has(item) && this.#open.get(item)?.number === token;
  }

  /** Without this, a release that hangs in preparing would stay ready. */
  #failIfPreparing(name: string): void {
    const preparation = this.#open.get(name)?.preparation;
    if (!preparation || preparation.hasReturned || preparation.hasFailed) return;
    const key = `${this.pool}/${name}`;
    this.runtime.log("warn", `preparing the item ${quoted(key)} has failed: ${UNPREPARED}`);
    this.onFailed(key, UNPREPARED);
  }

  #withdraw(name: string): void {
    this.#open.get(name)?.preparation.cancel();
    this.#open.delete(name);
  }

  async #answer(offer: OwnedItem, preparation: Preparation): Promise<void> {
    const { pool, runtime } = this;
    const key = `${pool}/${offer.item}`;
    const isAwaited = () => this.#isOpen(offer) && !preparation.isCancelled;
    const result = await preparation.result;
    const failure = "error" in result && isAwaited() ? describeFailure(result.error) : undefined;
    if (failure) {
      runtime.log("error", `preparing the item ${quoted(key)} has failed: ${failure.stackTrace || failure.text}`);
      this.onFailed(key, failure.text);
    }
    // An empty error would count as a success.
    const request = { pool, item: offer.item, offer: offer.token, error: failure && (failure.text || "it has failed without a message") };
    const activity = `answer the offer of ${quoted(key)}`;
    for (const retries = new Retries(runtime.log, activity); isAwaited();) {
      try {
        await runtime.call("/v1/pool/prepared", "idempotent", request, preparation.signal);
        return;
      } catch (error) {
        if (error instanceof Rejected) return runtime.log("error", `cannot ${activity}: ${error.message}`);
        await retries.pause(error, preparation.signal);
      }
    }
  }
}
