package conclave.client;

/** The base of all errors. The subclass says whether the call may have taken effect, and the reason says why it failed. */
public abstract sealed class ConclaveException extends RuntimeException
    permits LostException, NotAppliedException, RejectedException, UnknownOutcomeException {
  private static final long serialVersionUID = 1;

  /** The name of the cause. */
  private final String reason;
  /** The explanation. */
  private final String detail;

  ConclaveException(String reason, String detail) {
    super(detail + " (" + reason + ")");
    this.reason = reason;
    this.detail = detail;
  }

  /** Returns a stable name for the cause, which is the same in all of Conclave's clients. */
  public String reason() {
    return reason;
  }

  /** Returns the message without the reason. */
  public String detail() {
    return detail;
  }
}
