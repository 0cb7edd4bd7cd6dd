package conclave.client;

/** The wait for a lock ended without it. */
public final class NotAcquiredException extends NotAppliedException {
  private static final long serialVersionUID = 1;

  /** Takes a stable reason, such as {@code TIMED_OUT}, and an explanation for people. */
  public NotAcquiredException(String reason, String detail) {
    super(reason, detail);
  }
}
