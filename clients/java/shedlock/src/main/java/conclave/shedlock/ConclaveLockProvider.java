package conclave.shedlock;

import static java.lang.System.Logger.Level.WARNING;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import conclave.client.ConclaveClient;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.KeyValue;
import conclave.client.LostException;
import conclave.client.RejectedException;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * ShedLock's locks on Conclave.
 *
 * <p>The lock of a crashed process is free after the client's TTL, however long {@code lockAtMostFor} is. A job that exceeds
 * {@code lockAtMostFor}, or whose lock is about to be lost, is interrupted. {@code lockAtLeastFor} is kept in the key
 * {@code LOCK.shedlock/until}, which outlives both the unlock and the session. ShedLock has no place for the fencing token, so
 * {@link #held} gives it.
 */
public final class ConclaveLockProvider implements ExtensibleLockProvider {
  private static final System.Logger LOG = System.getLogger("conclave");

  private record Holder(Thread thread, String name) {}

  private final ConclaveClient client;
  private final String prefix;
  private final Map<Holder, Held> running = new ConcurrentHashMap<>();

  /** A lock's name is the prefix, such as {@code jobs/}, and ShedLock's name. The client stays yours to close. */
  public ConclaveLockProvider(ConclaveClient client, String prefix) {
    this.client = Objects.requireNonNull(client);
    this.prefix = Objects.requireNonNull(prefix);
  }

  @Override
  public Optional<SimpleLock> lock(LockConfiguration configuration) {
    Optional<Held> held;
    try {
      held = client.tryLock(prefix + configuration.getName());
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
      return Optional.empty();
    }
    return held.flatMap(lock -> new Run(lock, configuration.getName()).begin(configuration));
  }

  /**
   * Returns the lock of the job that runs on this thread, for its token or to guard a write.
   *
   * @throws IllegalStateException if this thread runs no job of that name
   */
  public Guard held(String name) {
    Held held = running.get(new Holder(Thread.currentThread(), name));
    if (held == null) {
      throw new IllegalStateException("this thread runs no job under the lock '" + name + "'");
    }
    return held;
  }

  /** One run of a job. */
  private final class Run implements SimpleLock {
    private final Held held;
    private final Holder holder;
    private final String key;
    private CompletableFuture<Boolean> isOverdue = new CompletableFuture<>();
    private boolean hasEnded;
    private boolean wasInterrupted;

    Run(Held held, String name) {
      this.held = held;
      holder = new Holder(Thread.currentThread(), name);
      key = held.name() + ".shedlock/until";
    }

    Optional<SimpleLock> begin(LockConfiguration configuration) {
      boolean isDue = false;
      try {
        Optional<Instant> until = client.get(key).map(this::parse);
        if (until.isEmpty() || !ClockProvider.now().isBefore(until.get())) {
          // This is written before the job runs, so that it holds after a crash too.
          if (!configuration.getLockAtLeastFor().isZero()) {
            client.put(key, configuration.getLockAtLeastUntil().toString(), held);
          }
          running.put(holder, held);
          limit(configuration.getLockAtMostUntil());
          isDue = true;
        }
      } finally {
        if (!isDue) {
          release();
        }
      }
      return isDue ? Optional.of(this) : Optional.empty();
    }

    @Override
    public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      LockConfiguration extended = new LockConfiguration(ClockProvider.now(), holder.name(), lockAtMostFor, lockAtLeastFor);
      try {
        held.check();
        client.put(key, extended.getLockAtLeastUntil().toString(), held);
      } catch (LostException lost) {
        return Optional.empty();
      }
      return limit(extended.getLockAtMostUntil()) ? Optional.of(this) : Optional.empty();
    }

    @Override
    public void unlock() {
      synchronized (this) {
        hasEnded = true;
        isOverdue.complete(false);
        if (wasInterrupted && holder.thread().equals(Thread.currentThread())) {
          Thread.interrupted();
        }
      }
      running.remove(holder, held);
      release();
    }

    /** Returns false if the run has ended. */
    private synchronized boolean limit(Instant until) {
      isOverdue.complete(false);
      isOverdue =
          new CompletableFuture<Boolean>().completeOnTimeout(true, Duration.between(ClockProvider.now(), until).toMillis(), MILLISECONDS);
      isOverdue.thenAccept(isLate -> {
        if (isLate) {
          // The release waits for a server, which the JDK's timer thread must not.
          Thread ender = new Thread(this::endOverdue, "conclave-shedlock");
          ender.setDaemon(true);
          ender.start();
        }
      });
      return !hasEnded;
    }

    private void endOverdue() {
      synchronized (this) {
        if (hasEnded || !isOverdue.getNow(false)) {
          return;
        }
        hasEnded = true;
        wasInterrupted = true;
        holder.thread().interrupt();
      }
      LOG.log(WARNING,
          "Conclave: the job '" + holder.name() + "' has exceeded lockAtMostFor, so it is interrupted and its lock is released");
      release();
    }

    /** ShedLock unlocks in a finally block, where an exception would hide the job's own. */
    private void release() {
      try {
        held.close();
      } catch (LostException lost) {
        LOG.log(WARNING, "Conclave: " + lost.getMessage());
      }
    }

    private Instant parse(KeyValue record) {
      try {
        return Instant.parse(record.value().text());
      } catch (DateTimeParseException error) {
        throw new RejectedException("NAME_TAKEN", "the key '" + key + "' is needed for lockAtLeastFor, but has another value; delete it");
      }
    }
  }
}
