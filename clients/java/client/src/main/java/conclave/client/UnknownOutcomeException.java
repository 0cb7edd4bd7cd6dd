package conclave.client;

/** The request may have taken effect, or may yet. */
public final class UnknownOutcomeException extends ConclaveException {
  private static final long serialVersionUID = 1;

  /** Takes a stable reason, such as {@code UNKNOWN_OUTCOME}, and an explanation for people. */
  public UnknownOutcomeException(String reason, String detail) {
    super(reason, detail);
  }
}
