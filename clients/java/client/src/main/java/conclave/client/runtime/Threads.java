package conclave.client.runtime;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import conclave.client.ConclaveException;
import java.lang.System.Logger;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;

/** The daemon threads of one client. Renewals never wait for the application's executors, or for the common pool. */
public final class Threads implements Executor {
  public static final Logger LOG = System.getLogger("conclave");

  private static final AtomicInteger STARTED = new AtomicInteger();

  /** Something that waits, and that can be begun again after an interrupt. */
  public interface Wait<T> {
    T run() throws InterruptedException;
  }

  private final ThreadPoolExecutor pool =
      new ThreadPoolExecutor(0, Integer.MAX_VALUE, 30, SECONDS, new SynchronousQueue<>(), daemons("conclave-"));
  private final ScheduledThreadPoolExecutor timer =
      new ScheduledThreadPoolExecutor(1, daemons("conclave-timer-"), new ThreadPoolExecutor.DiscardPolicy());

  public Threads() {
    timer.setRemoveOnCancelPolicy(true);
  }

  @Override
  public void execute(Runnable action) {
    pool.execute(action);
  }

  /** Cancelling the result interrupts the action. */
  public Future<?> start(Runnable action) {
    return pool.submit(logging(action));
  }

  /** The action must not block. */
  public Future<?> at(double deadline, Runnable action) {
    return timer.schedule(logging(action), Clock.nanosUntil(deadline), NANOSECONDS);
  }

  public <T> CompletableFuture<T> async(Callable<T> action) {
    CompletableFuture<T> result = new CompletableFuture<>();
    execute(() -> {
      try {
        result.complete(action.call());
      } catch (Exception | Error error) {
        result.completeExceptionally(error);
      }
    });
    return result;
  }

  /** Runs an action where no interrupt reaches it, and waits for it. It must throw no checked exception otherwise. */
  public <T> T shielded(Wait<T> action) {
    try {
      return async(action::run).join();
    } catch (CompletionException wrapped) {
      // The frames of the other thread would only hide the caller's line.
      if (wrapped.getCause() instanceof ConclaveException error) {
        error.fillInStackTrace();
      }
      throw unchecked(wrapped.getCause());
    }
  }

  /** Each thread ends as soon as it is idle. */
  public void close() {
    timer.shutdownNow();
    pool.setKeepAliveTime(1, NANOSECONDS);
  }

  /** Returns whether the future is done by the deadline. */
  public static boolean await(Future<?> future, double deadline) throws InterruptedException {
    try {
      future.get(Clock.nanosUntil(deadline), NANOSECONDS);
      return true;
    } catch (ExecutionException | CancellationException done) {
      return true;
    } catch (TimeoutException late) {
      return false;
    }
  }

  public static boolean awaitUninterruptibly(Future<?> future, double deadline) {
    return uninterruptibly(() -> await(future, deadline));
  }

  /** Keeps the thread's interrupt status for later. */
  public static <T> T uninterruptibly(Wait<T> wait) {
    boolean wasInterrupted = false;
    try {
      while (true) {
        try {
          return wait.run();
        } catch (InterruptedException interrupt) {
          wasInterrupted = true;
        }
      }
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  public static void sleep(double seconds) throws InterruptedException {
    NANOSECONDS.sleep((long) (seconds * 1e9));
  }

  public static void pause(double seconds) {
    awaitUninterruptibly(new CompletableFuture<>(), Clock.now() + seconds);
  }

  public static RuntimeException unchecked(Throwable failure) {
    if (failure instanceof Error error) {
      throw error;
    }
    return failure instanceof RuntimeException exception ? exception : new CompletionException(failure);
  }

  private static Runnable logging(Runnable action) {
    return () -> {
      try {
        action.run();
      } catch (RuntimeException | Error error) {
        LOG.log(Logger.Level.ERROR, "Conclave: a background task has failed", error);
      }
    };
  }

  private static ThreadFactory daemons(String prefix) {
    return action -> {
      Thread thread = new Thread(null, action, prefix + STARTED.incrementAndGet(), 0, false);
      thread.setDaemon(true);
      return thread;
    };
  }
}
