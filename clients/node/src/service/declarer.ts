// Declares a service's queues, pools and schedules. docs/clients/libraries.md says whose settings win.
import type { Held } from "../claims/held";
import type { SessionSlot } from "../claims/session";
import { messageOf, reasonOf } from "../errors";
import * as reasons from "../generated/reasons";
import { quoted } from "../log";
import { Retries, type Runtime } from "../runtime";
import { ignore, sleep } from "../waiting";
import { createShards } from "../work/pool";

/** A copy of the previous release may start after this one, so a declaration is repeated at this interval. */
const REPEAT_INTERVAL_MS = 5000;
/** With more declarations than this, each is repeated less often, so the cost does not grow with their number. */
const REPEATS_PER_INTERVAL_MAX = 20;

interface Declaration {
  kind: "queue" | "pool";
  name: string;
  settings: Record<string, unknown>;
}

export class Declarer {
  /** The cluster defends the settings for as long as this session lasts. */
  readonly #slot: SessionSlot;
  readonly #defended: Declaration[] = [];

  /** The signal ends the service. */
  constructor(
    private readonly runtime: Runtime,
    private readonly signal: AbortSignal,
  ) {
    this.#slot = runtime.newSlot();
  }

  async declareQueue(name: string, settings: Record<string, unknown>): Promise<void> {
    // A declaration never pauses, but a new queue can begin paused.
    if (settings.paused) await this.#create({ kind: "queue", name, settings: { paused: true, ...(settings.open ? { open: true } : {}) } });
    await this.#declare({ kind: "queue", name, settings });
  }

  async declarePool(name: string, settings: Record<string, unknown>, shards: number): Promise<void> {
    if (!(await this.#declare({ kind: "pool", name, settings }))) await this.#create({ kind: "pool", name, settings });
    await this.#insist(name, () => createShards(this.runtime, name, shards, this.signal));
  }

  /** Every copy does this, so that a bad line ends the first copy of its release, and not all of them once the old release is gone. */
  async createSchedule(name: string, settings: object): Promise<void> {
    await this.#sendSchedule("create", name, settings, this.signal).catch(unless("SCHEDULE_DIFFERS"));
  }

  /** Only the leader among the copies changes a schedule. An update, unlike a replacement, keeps the settings that it does not name. */
  async keepSchedule(name: string, settings: object, term: Held): Promise<void> {
    const { signal } = term;
    for (let isSettled = false; !isSettled;) {
      isSettled = await this.#sendSchedule("create", name, settings, signal)
        .catch(unless("SCHEDULE_DIFFERS", () => this.#sendSchedule("update", name, settings, signal)))
        .then(
          () => true,
          unless("NO_SCHEDULE", () => false),
        );
    }
    await term.whenStopped();
  }

  /** Repeats the declarations until the service ends. The next round makes up for a failure. */
  async defend(): Promise<void> {
    const interval = () => REPEAT_INTERVAL_MS * Math.max(1, Math.ceil(this.#defended.length / REPEATS_PER_INTERVAL_MAX));
    while (await sleep(interval(), this.signal)) await Promise.all(this.#defended.map(each => this.#send(each, true).catch(ignore)));
  }

  async close(): Promise<void> {
    await this.#slot.last?.close();
  }

  /** Returns false if the pool is being deleted. */
  async #declare(declaration: Declaration): Promise<boolean> {
    const isDeclared = await this.#insist(declaration.name, () => this.#send(declaration, false)).then(
      () => true,
      unless("POOL_DIFFERS", () => false),
    );
    if (namesAny(declaration)) this.#defended.push(declaration);
    return isDeclared;
  }

  async #send(declaration: Declaration, again: boolean): Promise<void> {
    const { runtime, signal } = this;
    const { kind, name, settings } = declaration;
    // Without settings there is nothing to defend, and a session would count against the namespace's limit.
    const session = namesAny(declaration) && (await runtime.bridge.request("open", { session: this.#slot.current().handle }, signal));
    const request = { name, ...(kind === "queue" ? { settings } : settings), ...(session && { declarer: { session, again } }) };
    const { other_settings: others } = await runtime.call<{ other_settings?: string }>(
      `/v1/${kind}/declare`,
      "idempotent",
      request,
      signal,
    );
    if (others && !again) runtime.log("warn", `the ${kind} ${quoted(name)} keeps settings that differ from the service's: ${others}`);
  }

  async #create({ kind, name, settings }: Declaration): Promise<void> {
    const { runtime, signal } = this;
    await this.#insist(name, () => runtime.call(`/v1/${kind}/create`, "idempotent", { name, settings }, signal)).catch(
      unless(`${kind.toUpperCase()}_DIFFERS`, error =>
        runtime.log("warn", `the service uses the settings that the cluster has: ${messageOf(error)}`),
      ),
    );
  }

  #sendSchedule(method: string, name: string, settings: object, signal: AbortSignal): Promise<unknown> {
    return this.#insist(name, () => this.runtime.call(`/v1/schedule/${method}`, "idempotent", { name, settings }, signal), signal);
  }

  /** Tries until the cluster has answered. A single call is rejected for a full quota, but that passes. */
  async #insist<T>(name: string, attempt: () => Promise<T>, signal = this.signal): Promise<T> {
    for (const retries = new Retries(this.runtime.log, `declare ${quoted(name)}`); ;) {
      try {
        signal.throwIfAborted();
        return await attempt();
      } catch (error) {
        if (signal.aborted || (this.runtime.isPermanent(error) && !reasons.TRANSIENT.has(reasonOf(error)))) throw error;
        await retries.pause(error, signal);
      }
    }
  }
}

function namesAny({ settings }: Declaration): boolean {
  return Object.values(settings).some(value => value !== undefined);
}

/** Returns a handler of rejections that throws again, unless the error has this reason. */
function unless<T = void>(reason: string, instead?: (error: unknown) => T): (error: unknown) => T {
  return error => {
    if (reasonOf(error) !== reason) throw error;
    return instead?.(error) as T;
  };
}
