package conclave.client.transport;

/** The server gave no usable answer. */
public final class NoAnswer extends Exception {
  private static final long serialVersionUID = 1;

  private final boolean mayHaveArrived;

  public NoAnswer(String why) {
    this(why, true);
  }

  private NoAnswer(String why, boolean mayHaveArrived) {
    super(why);
    this.mayHaveArrived = mayHaveArrived;
  }

  /** The request never left this process, or never reached its cluster. */
  static NoAnswer notSent(String why) {
    return new NoAnswer(why, false);
  }

  static NoAnswer late(boolean mayHaveArrived) {
    return new NoAnswer("no answer in time", mayHaveArrived);
  }

  boolean mayHaveArrived() {
    return mayHaveArrived;
  }
}
