package conclave.client;

/** The request had no effect and never will. It is safe to repeat. */
public sealed class NotAppliedException extends ConclaveException permits NotAcquiredException {
  private static final long serialVersionUID = 1;

  /** Takes a stable reason, such as {@code NO_QUORUM}, and an explanation for people. */
  public NotAppliedException(String reason, String detail) {
    super(reason, detail);
  }
}
