package conclave.client;

import conclave.client.wire.Limits;
import java.time.Duration;

/**
 * Throw this from the work on a task to have it run again later. That costs no attempt, and is no failure.
 */
public final class PostponeException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** The time until the task runs again. */
  private final Duration delay;

  /** The delay may be up to 400 days. */
  public PostponeException(Duration delay) {
    super("the task was postponed");
    Checks.millis("the delay", delay, Limits.TASK_DELAY_MAX);
    this.delay = delay;
  }

  /** Returns the time until the task runs again. */
  public Duration delay() {
    return delay;
  }
}
