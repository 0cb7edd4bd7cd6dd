package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import java.time.Duration;

/** An item of a pool. The work on it must stop when it is wanted elsewhere or lost. */
public final class Item extends Guard {
  final Unit unit;

  private final String pool;
  private volatile Grant.Value seen;

  Item(Grant grant, Unit unit, Bytes value, Threads threads) {
    super(grant, threads);
    this.unit = unit;
    pool = unit.id.source();
    seen = new Grant.Value(value, 0);
  }

  /** Returns the name of the pool. */
  public String pool() {
    return pool;
  }

  /** Returns the item's key, {@code POOL/NAME}. */
  public String key() {
    return pool + "/" + name();
  }

  /** Returns the key's value, as of the assignment or the last change that {@link #awaitChange} has reported. */
  public Bytes value() {
    return seen.bytes();
  }

  /** Returns true once the item's key has been written again, or false as soon as the work must stop. */
  public boolean awaitChange() throws InterruptedException {
    return awaitChange(Clock.NEVER);
  }

  /** Like {@link #awaitChange()}, but also returns false when the time is up. With zero it only looks. */
  public boolean awaitChange(Duration limit) throws InterruptedException {
    return awaitChange(Clock.now() + Clock.seconds(limit));
  }

  private boolean awaitChange(double until) throws InterruptedException {
    if (!sleep(until, this::hasNewValue) || !hasNewValue()) {
      return false;
    }
    seen = grant.newValue;
    return true;
  }

  private boolean hasNewValue() {
    Grant.Value newest = grant.newValue;
    return newest != null && newest.revision() > seen.revision();
  }
}
