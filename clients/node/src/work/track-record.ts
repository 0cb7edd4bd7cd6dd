import { quoted } from "../log";
import { after } from "../time";
import { ignore } from "../waiting";

/** An item has lasted once its handler has run for this long. */
const LASTING_MS = 10_000;
/** The servers probe a worker only after as many failures, so with fewer it might never recover. */
const FAILED_ITEMS_MAX = 3;

/** Says whether a pool's worker fails everything, so that a service can stop its own deploy. */
export class TrackRecord {
  /** Why the worker's failures keep it from being ready. It is empty if they do not. */
  trouble = "";
  /** This is called when the trouble begins or ends. */
  onChange = ignore;
  /** This is called when an owned item no longer waits for its preparation. */
  onPreparationEnded = ignore;
  readonly #failed = new Set<string>();
  #hasLasted = false;
  #preparing = 0;
  #hasPrepared = false;

  /** Why the worker is not ready. It is empty if it is. */
  get awaited(): string {
    // An owned item has no prepare timeout, so a release that hangs would otherwise replace every replica that keeps its items.
    return this.trouble || (this.#preparing > 0 && !this.#hasPrepared ? "its worker has yet to prepare its first item" : "");
  }

  async whilePreparing<T>(preparation: Promise<T>): Promise<T> {
    this.#preparing++;
    try {
      return await preparation;
    } finally {
      this.#preparing--;
      this.onPreparationEnded();
    }
  }

  onPrepared(): void {
    this.#hasPrepared = true;
    this.onPreparationEnded();
  }

  onFailed(key: string, error: string): void {
    if (this.#hasLasted) return;
    if (this.#failed.size < FAILED_ITEMS_MAX) this.#failed.add(key);
    if (this.#failed.size < FAILED_ITEMS_MAX) return;
    this.#set(`its worker has failed ${FAILED_ITEMS_MAX} or more items and kept none; the last error, of ${quoted(key)}, is: ${error}`);
  }

  /** An item that lasts settles it for good, because a broken database would otherwise take every copy out of its load balancer. */
  async watch(handler: () => unknown): Promise<unknown> {
    const cancelTimer = after(LASTING_MS, () => {
      this.#hasLasted = true;
      this.#set("");
    });
    try {
      return await handler();
    } finally {
      cancelTimer();
    }
  }

  #set(trouble: string): void {
    const isNews = !trouble !== !this.trouble;
    this.trouble = trouble;
    if (isNews) this.onChange();
  }
}
