package conclave.client;

/** Throw this from the work on a task to move the task to the queue {@code QUEUE.dead} at once. */
public final class DoNotRetryException extends RuntimeException {
  private static final long serialVersionUID = 1;

  /** Operators see the text with the dead task. */
  public DoNotRetryException(String why) {
    super(why);
  }

  /** Also keeps the cause, for the log. */
  public DoNotRetryException(String why, Throwable cause) {
    super(why, cause);
  }
}
