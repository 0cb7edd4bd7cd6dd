package conclave.client.runtime;

import java.time.Duration;
import java.util.function.Consumer;
import java.util.function.LongSupplier;

/**
 * Counts the larger of the monotonic and the wall time that has passed.
 *
 * <p>The monotonic clock stands still while the machine is suspended, but the servers' clocks do not. A wall clock that is set forward
 * only makes work stop early, and one that is set back changes nothing.
 */
public final class Clock {
  public static final double NEVER = Double.POSITIVE_INFINITY;

  /** Smaller differences between the two clocks may come from their resolution. */
  private static final double JUMP_MIN = 0.05;
  private static final Clock SYSTEM = new Clock(System::nanoTime, System::currentTimeMillis);

  private final LongSupplier monotonicNanos;
  private final LongSupplier wallMillis;
  private final long origin;
  private final Consumer<Clock> adjust = Clock::adjust;
  private volatile double wallLead;
  private volatile double gained;

  Clock(LongSupplier monotonicNanos, LongSupplier wallMillis) {
    this.monotonicNanos = monotonicNanos;
    this.wallMillis = wallMillis;
    origin = monotonicNanos.getAsLong();
    wallLead = wallMillis.getAsLong() / 1e3;
  }

  /** Returns seconds since an arbitrary moment. */
  public static double now() {
    return SYSTEM.read();
  }

  public static double seconds(Duration duration) {
    return duration.toSeconds() + duration.toNanosPart() / 1e9;
  }

  /** The result saturates, so the deadline may be NEVER. */
  public static long nanosUntil(double deadline) {
    return (long) Math.ceil((deadline - now()) * 1e9);
  }

  /** All threads read the clock all the time, so it takes a lock only after a jump. */
  double read() {
    double wall = wallMillis.getAsLong() / 1e3;
    double moment = monotonic();
    if (Math.abs(wall - moment - wallLead) > JUMP_MIN) {
      Pinning.run(adjust, this);
      moment = monotonic();
    }
    return moment + gained;
  }

  private synchronized void adjust() {
    // The wall clock is read between two monotonic readings, so that a pause of this thread does not look like a jump.
    double before = monotonic();
    double wall = wallMillis.getAsLong() / 1e3;
    double after = monotonic();
    if (wall - after > wallLead + JUMP_MIN) {
      gained += wall - after - wallLead;
      wallLead = wall - after;
    } else if (wall - before < wallLead - JUMP_MIN) {
      wallLead = wall - before;
    }
  }

  private double monotonic() {
    return (monotonicNanos.getAsLong() - origin) / 1e9;
  }
}
