package conclave.client;

import java.util.Objects;

/** How a candidate campaigns. It is immutable, so each method returns a changed copy. */
public final class ElectionOptions {
  final Bytes value;
  final int priority;
  final boolean ridesOut;

  private ElectionOptions(Bytes value, int priority, boolean ridesOut) {
    this.value = Objects.requireNonNull(value);
    this.priority = priority;
    this.ridesOut = ridesOut;
  }

  /** Returns the options of a candidate with an empty value and the priority zero. */
  public static ElectionOptions defaults() {
    return new ElectionOptions(Bytes.EMPTY, 0, false);
  }

  /** Sets what others read about the leader, such as its address. */
  public ElectionOptions value(Bytes bytes) {
    return new ElectionOptions(bytes, priority, ridesOut);
  }

  /** Sets the value as text. */
  public ElectionOptions value(String text) {
    return value(Bytes.of(text));
  }

  /** The waiting candidate with the highest priority wins the next term. */
  public ElectionOptions priority(int number) {
    return new ElectionOptions(value, number, ridesOut);
  }

  /** Lets a term outlast an outage, during which the checks of {@link Guard} block. */
  public ElectionOptions rideOut() {
    return new ElectionOptions(value, priority, true);
  }
}
