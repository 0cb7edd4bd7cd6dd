package conclave.client;

/** The work under a lock, term, item or task must stop, or a guard has refused a write. */
public final class LostException extends ConclaveException {
  private static final long serialVersionUID = 1;

  /** Takes a stable reason, such as {@code IN_JEOPARDY}, and an explanation for people. */
  public LostException(String reason, String detail) {
    super(reason, detail);
  }
}
