package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.List;

/** How a lock is taken. It is immutable, so each method returns a changed copy. */
public final class LockOptions {
  private static final long ANY_NUMBER_OF_HOLDERS = 0xFFFF_FFFFL;
  private static final LockOptions DEFAULTS = new LockOptions(Clock.NEVER, 1, 0, "", false);

  final double wait;
  final long atOnce;
  final boolean ridesOut;
  private final long lockDelayMillis;
  private final String note;

  private LockOptions(double wait, long atOnce, long lockDelayMillis, String note, boolean ridesOut) {
    this.wait = wait;
    this.atOnce = atOnce;
    this.lockDelayMillis = lockDelayMillis;
    this.note = note;
    this.ridesOut = ridesOut;
  }

  /** Returns the options of an exclusive lock that is awaited without a limit. */
  public static LockOptions defaults() {
    return DEFAULTS;
  }

  /** Limits the wait for other holders. Zero tries once. The cluster always has the client's timeout to say that the lock is free. */
  public LockOptions waitAtMost(Duration limit) {
    if (limit.isNegative()) {
      throw new IllegalArgumentException("the wait must not be negative: " + limit);
    }
    return new LockOptions(Clock.seconds(limit), atOnce, lockDelayMillis, note, ridesOut);
  }

  /** Holds the lock together with any number of other shared holders, as readers do. It replaces {@link #atOnce}. */
  public LockOptions shared() {
    return new LockOptions(wait, ANY_NUMBER_OF_HOLDERS, lockDelayMillis, note, ridesOut);
  }

  /** Makes a semaphore for up to 1,000 holders. It replaces {@link #shared}. */
  public LockOptions atOnce(int holders) {
    return new LockOptions(wait, Checks.count("atOnce", holders, 1, Limits.HOLDERS_MAX), lockDelayMillis, note, ridesOut);
  }

  /** Keeps the lock taken for up to a minute after its holder's session has expired. */
  public LockOptions lockDelay(Duration delay) {
    return new LockOptions(wait, atOnce, Checks.millis("lockDelay", delay, Limits.LOCK_DELAY_MAX), note, ridesOut);
  }

  /** Tells operators what the lock is for. */
  public LockOptions note(String text) {
    return new LockOptions(wait, atOnce, lockDelayMillis, Checks.shorten(text, Limits.NOTE_BYTES_MAX), ridesOut);
  }

  /** Lets the work outlast an outage, during which the checks of {@link Guard} block. */
  public LockOptions rideOut() {
    return new LockOptions(wait, atOnce, lockDelayMillis, note, true);
  }

  boolean isTry() {
    return wait == 0;
  }

  Message request(String name) {
    Message request = Message.of("names", List.of(name), "at_once", atOnce, "lock_delay_ms", lockDelayMillis, "note", note);
    return isTry() ? request.set("try", true) : request;
  }
}
