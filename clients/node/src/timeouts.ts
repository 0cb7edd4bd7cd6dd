import { after, monotonicClock } from "./time";

const SWEEP_LENGTH_MIN = 64;

export class Timeout {
  constructor(
    readonly at: number,
    public action: (() => void) | undefined,
  ) {}

  cancel(): void {
    this.action = undefined;
  }
}

/**
 * Timeouts of one length, which share a timer. That is much cheaper than a timer each if nearly all are cancelled.
 *
 * Like Node's timers, they go by the monotonic clock. With `now`, a wall clock that is set forward would end calls early.
 */
export class Timeouts {
  /** In the order of their times. Those that were cancelled stay until the next sweep. */
  #line: Timeout[] = [];
  #sweepAtLength = SWEEP_LENGTH_MIN;
  #isTimerSet = false;

  constructor(private readonly ms: number) {}

  add(action: () => void): Timeout {
    if (this.#line.length >= this.#sweepAtLength) this.#sweep();
    const timeout = new Timeout(monotonicClock() + this.ms, action);
    this.#line.push(timeout);
    if (!this.#isTimerSet) this.#setTimer(this.ms);
    return timeout;
  }

  #sweep(): void {
    this.#line = this.#line.filter(each => each.action);
    this.#sweepAtLength = 2 * this.#line.length + SWEEP_LENGTH_MIN;
  }

  #setTimer(ms: number): void {
    this.#isTimerSet = true;
    after(Math.ceil(ms), () => this.#ring());
  }

  #ring(): void {
    const time = monotonicClock();
    // Those that were cancelled go too, so that the timer is not set for them.
    const next = this.#line.findIndex(each => each.action !== undefined && each.at > time);
    const due = this.#line.splice(0, next < 0 ? Infinity : next);
    this.#isTimerSet = false;
    if (this.#line[0]) this.#setTimer(this.#line[0].at - time);
    for (const timeout of due) timeout.action?.();
  }
}
