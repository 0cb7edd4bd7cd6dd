package conclave.client;

import conclave.client.wire.Limits;
import java.time.Duration;

/** Throw this from the work on a task to fail the attempt, and to choose the delay before the next one. */
public final class RetryAfterException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The time until the next attempt. */
  private final Duration delay;

  /** The delay may be up to 30 days. */
  public RetryAfterException(Duration delay, String why) {
    super(why);
    Checks.millis("the delay", delay, Limits.QUEUE_TIME_MAX);
    this.delay = delay;
  }

  /** Returns the time until the next attempt. */
  public Duration delay() {
    return delay;
  }
}
