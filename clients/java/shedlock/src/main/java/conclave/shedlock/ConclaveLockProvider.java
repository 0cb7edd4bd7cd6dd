package conclave.shedlock;

import static java.lang.System.Logger.Level.WARNING;

import conclave.client.ConclaveClient;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.KeyValue;
import conclave.client.LockOptions;
import conclave.client.LostException;
import conclave.client.NotAcquiredException;
import conclave.client.RejectedException;
import java.lang.StackWalker.StackFrame;
import java.time.Duration;
import java.time.Instant;
import java.time.format.DateTimeParseException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import net.javacrumbs.shedlock.core.ClockProvider;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.ExtensibleLockProvider;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;

/**
 * ShedLock's locks on Conclave.
 *
 * <p>The lock of a crashed process is free after the client's TTL, however long {@code lockAtMostFor} is. A job that ShedLock runs is
 * interrupted if its lock is about to be lost, or if it exceeds {@code lockAtMostFor}, after which it keeps the lock until it has ended.
 * A thread that calls {@link #lock} itself is not interrupted, because it may have handed the job on. Its lock is released at {@code
 * lockAtMostFor}, as ShedLock demands. {@code lockAtLeastFor} is kept in the key {@code LOCK.shedlock/until}, which outlives both the
 * unlock and the session. ShedLock has no place for the fencing token, so {@link #held} gives it.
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
    String name = prefix + configuration.getName();
    boolean runsOnThisThread = isCalledByShedLocksExecutor();
    Optional<Held> held;
    try {
      held = runsOnThisThread ? client.tryLock(name) : tryLockForNoThread(name);
    } catch (InterruptedException interrupt) {
      Thread.currentThread().interrupt();
      return Optional.empty();
    }
    return held.flatMap(lock -> new Run(lock, configuration.getName(), runsOnThisThread).begin(configuration));
  }

  /**
   * ShedLock does not tell a provider who runs the job. Its executor, which also serves its annotations, runs it on the thread that takes
   * the lock. Other providers may be wrapped around this one, and a job of the executor may take a further lock by itself.
   */
  private static boolean isCalledByShedLocksExecutor() {
    List<StackFrame> frames = StackWalker.getInstance(StackWalker.Option.SHOW_HIDDEN_FRAMES).walk(stack -> stack.toList());
    for (int i = 1; i < frames.size(); i++) {
      if (frames.get(i).getClassName().equals(DefaultLockingTaskExecutor.class.getName())) {
        return frames.get(i - 1).getMethodName().equals("lock");
      }
    }
    return false;
  }

  private Optional<Held> tryLockForNoThread(String name) {
    try {
      return Optional.of(client.lockAsync(name, LockOptions.defaults().waitAtMost(Duration.ZERO)).join());
    } catch (CompletionException wrapped) {
      if (wrapped.getCause() instanceof NotAcquiredException error && error.reason().equals("WOULD_BLOCK")) {
        return Optional.empty();
      }
      throw wrapped.getCause() instanceof RuntimeException error ? error : wrapped;
    }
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

  /** ShedLock's view of a run. It ends with its unlock, or with an extension, which makes a new one. */
  private static final class Handle implements SimpleLock {
    private final Run run;
    private boolean isValid = true;

    Handle(Run run) {
      this.run = run;
    }

    @Override
    public synchronized void unlock() {
      checkValid();
      isValid = false;
      run.unlock();
    }

    /** If the extension is refused, the handle stays valid, because ShedLock's executor then unlocks it. */
    @Override
    public synchronized Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      checkValid();
      if (!run.extend(lockAtMostFor, lockAtLeastFor)) {
        return Optional.empty();
      }
      isValid = false;
      return Optional.of(new Handle(run));
    }

    private void checkValid() {
      if (!isValid) {
        throw new IllegalStateException("this handle of the lock '" + run.held.name() + "' was already unlocked or extended");
      }
    }
  }

  /** One run of a job. */
  private final class Run {
    private final Held held;
    private final Holder holder;
    private final boolean runsOnHoldersThread;
    private final String key;
    /** The end of lockAtMostFor, by System.nanoTime(). */
    private long deadline;

    private boolean hasEnded;
    private boolean wasInterrupted;

    Run(Held held, String name, boolean runsOnHoldersThread) {
      this.held = held;
      this.runsOnHoldersThread = runsOnHoldersThread;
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
          // The JDK's shared timer also runs the application's code, which may block it.
          Thread watcher = new Thread(this::watch, "conclave-shedlock");
          watcher.setDaemon(true);
          watcher.start();
          isDue = true;
        }
      } finally {
        if (!isDue) {
          release();
        }
      }
      return isDue ? Optional.of(new Handle(this)) : Optional.empty();
    }

    boolean extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
      LockConfiguration extended = new LockConfiguration(ClockProvider.now(), holder.name(), lockAtMostFor, lockAtLeastFor);
      if (!isInTime()) {
        return false;
      }
      try {
        held.check();
        client.put(key, extended.getLockAtLeastUntil().toString(), held);
      } catch (LostException lost) {
        return false;
      }
      return limit(extended.getLockAtMostUntil());
    }

    void unlock() {
      synchronized (this) {
        hasEnded = true;
        notifyAll();
        if (wasInterrupted && holder.thread().equals(Thread.currentThread())) {
          Thread.interrupted();
        }
      }
      release();
    }

    private synchronized boolean isInTime() {
      return !hasEnded && deadline - System.nanoTime() > 0;
    }

    /** Returns false if the run has ended. */
    private synchronized boolean limit(Instant until) {
      // The sum may overflow, which the later differences undo.
      deadline = System.nanoTime() + Math.max(0, TimeUnit.NANOSECONDS.convert(Duration.between(ClockProvider.now(), until)));
      notifyAll();
      return !hasEnded;
    }

    /** Nothing is allocated until the job is interrupted, so a full heap does not keep it running. */
    private void watch() {
      synchronized (this) {
        while (isInTime()) {
          try {
            wait(Math.max(0, deadline - System.nanoTime()) / 1_000_000 + 1);
          } catch (InterruptedException ignored) {
            // Only the end of the run ends its watch.
          }
        }
        if (hasEnded) {
          return;
        }
        hasEnded = true;
        if (runsOnHoldersThread) {
          wasInterrupted = true;
          holder.thread().interrupt();
        }
      }
      String exceeded = "Conclave: the job '" + holder.name() + "' has exceeded lockAtMostFor, so ";
      if (runsOnHoldersThread) {
        // The job may need time to stop, and the next run would overlap with it. ShedLock unlocks when it has ended.
        LOG.log(WARNING, exceeded + "it is interrupted, and keeps its lock until it has ended");
      } else {
        close();
        LOG.log(WARNING, exceeded + "its lock is released");
      }
    }

    private void release() {
      try {
        close();
      } finally {
        running.remove(holder, held);
      }
    }

    /** ShedLock unlocks in a finally block, where an exception would hide the job's own. */
    private void close() {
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
