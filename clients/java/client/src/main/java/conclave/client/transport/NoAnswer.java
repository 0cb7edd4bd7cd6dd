package conclave.client.transport;

/** The server gave no usable answer. It has no stack trace, so several calls can share one. */
public final class NoAnswer extends Exception {
  private static final long serialVersionUID = 1;
  private static final String LATE = "no answer in time";

  private final boolean mayHaveArrived;
  private final boolean isTimeout;
  private final boolean wasQuiet;
  private boolean isBehind;
  private boolean isTooSlow;

  public NoAnswer(String why) {
    this(why, true, false, false);
  }

  private NoAnswer(String why, boolean mayHaveArrived, boolean isTimeout, boolean wasQuiet) {
    super(why, null, false, false);
    this.mayHaveArrived = mayHaveArrived;
    this.isTimeout = isTimeout;
    this.wasQuiet = wasQuiet;
  }

  /** The request never left this process, or never reached its cluster. */
  static NoAnswer notSent(String why) {
    return new NoAnswer(why, false, false, false);
  }

  static NoAnswer late(boolean mayHaveArrived) {
    return new NoAnswer(LATE, mayHaveArrived, true, false);
  }

  static NoAnswer quiet() {
    return new NoAnswer(LATE, true, true, true);
  }

  static NoAnswer behind() {
    NoAnswer end = new NoAnswer("the reader has fallen behind");
    end.isBehind = true;
    return end;
  }

  static NoAnswer tooSlow() {
    NoAnswer end = new NoAnswer("the call was still under way when its time was up");
    end.isTooSlow = true;
    return end;
  }

  boolean isTooSlow() {
    return isTooSlow;
  }

  /** A watch was cancelled because its reader was too slow. The server is not to blame. */
  public boolean isBehind() {
    return isBehind;
  }

  boolean mayHaveArrived() {
    return mayHaveArrived;
  }

  boolean isTimeout() {
    return isTimeout;
  }

  /** A watch has begun and then had nothing to say, which is no sign of trouble. */
  public boolean wasQuiet() {
    return wasQuiet;
  }
}
