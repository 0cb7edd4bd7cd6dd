package conclave.client.runtime;

import static java.util.concurrent.TimeUnit.NANOSECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.lang.System.Logger;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;

/** The daemon threads of one client. Renewals never wait for the application's executors, or for the common pool. */
public final class Threads implements Executor {
  public static final BufferedLog LOG = new BufferedLog(() -> System.getLogger("conclave"));

  /** What an Error has cut short, as on a full heap, is repeated after this many seconds. */
  static final double RETRY_AFTER_ERROR = 0.1;

  private static final AtomicInteger STARTED = new AtomicInteger();

  /** Something that waits, and that can be begun again after an interrupt. */
  public interface Wait<T> {
    T run() throws InterruptedException;
  }

  private final ThreadPoolExecutor pool =
      new ThreadPoolExecutor(0, Integer.MAX_VALUE, 30, SECONDS, new SynchronousQueue<>(), daemons("conclave-"));
  private final Timer timer = new Timer(daemons("conclave-timer-"));
  private final Timer deadlines = new Timer(daemons("conclave-timer-"));
  private final Background background = new Background(daemons("conclave-calls-"), pool);
  private final Consumer<Runnable> execute = pool::execute;

  @Override
  public void execute(Runnable action) {
    Pinning.run(execute, action);
  }

  /** Cancelling the result interrupts the action. */
  public Future<?> start(Runnable action) {
    FutureTask<Void> task = new FutureTask<>(withCallersLoader(logging(action)), null);
    execute(task);
    return task;
  }

  /** The action must not block, and is repeated if it throws. */
  public Timer.Alarm at(double deadline, Runnable action) {
    return timer.at(deadline, action);
  }

  /** Like at(), for ending work, on a thread that waits for no other action. So this one must not even take the client's monitor. */
  public Timer.Alarm atDeadline(double deadline, Runnable action) {
    return deadlines.at(deadline, action);
  }

  /** Prepares an action that must not be left undone, even if the heap is full by then. It must not block, and is repeated if it throws. */
  public Timer.Alarm prepare(Runnable action) {
    return timer.at(Clock.NEVER, action);
  }

  public <T> CompletableFuture<T> async(Callable<T> action) {
    CompletableFuture<T> result = new CompletableFuture<>();
    execute(withCallersLoader(() -> {
      try {
        result.complete(action.call());
      } catch (Exception | Error error) {
        fail(result, error);
      }
    }));
    return result;
  }

  /** Even a failure needs memory, and somebody may be waiting for it. */
  public static void fail(CompletableFuture<?> result, Throwable failure) {
    while (!result.isDone()) {
      try {
        result.completeExceptionally(failure);
      } catch (OutOfMemoryError full) {
        waitForMemory();
      }
    }
  }

  /** Repeats an action for as long as the heap is too full for it. This is not for the application's threads, which may hold the memory. */
  public static void outlastFullHeap(Runnable action) {
    while (true) {
      try {
        action.run();
        return;
      } catch (OutOfMemoryError full) {
        waitForMemory();
      }
    }
  }

  /** Pauses without allocating, and keeps the interrupt status. */
  public static void waitForMemory() {
    boolean wasInterrupted = Thread.interrupted();
    try {
      Thread.sleep((long) (RETRY_AFTER_ERROR * 1e3));
    } catch (InterruptedException | OutOfMemoryError interrupt) {
      wasInterrupted = true;
    }
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
  }

  /** Frameworks find the application's classes through the context class loader, so its code gets that of the thread that has asked. */
  public static Runnable withCallersLoader(Runnable action) {
    return withLoader(Thread.currentThread().getContextClassLoader(), action);
  }

  public static Runnable withLoader(ClassLoader loader, Runnable action) {
    return () -> {
      Thread thread = Thread.currentThread();
      ClassLoader own = thread.getContextClassLoader();
      thread.setContextClassLoader(loader);
      try {
        action.run();
      } finally {
        thread.setContextClassLoader(own);
      }
    };
  }

  /** Takes the steps without a thread of their own. The future's continuations may block. */
  public <T> CompletableFuture<T> inBackground(Steps<T> steps) {
    return Pinning.call(Background::start, background, steps);
  }

  /** Each thread ends as soon as it is idle. */
  public void close() {
    timer.close();
    deadlines.close();
    background.close();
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
    return action -> daemon(nextName(prefix), action);
  }

  static String nextName(String prefix) {
    return prefix + STARTED.incrementAndGet();
  }

  static Thread daemon(String name, Runnable action) {
    return asDaemon(new Thread(null, action, name, 0, false));
  }

  static Thread asDaemon(Thread thread) {
    thread.setDaemon(true);
    // Otherwise it would keep the loader of whichever thread happened to start it.
    thread.setContextClassLoader(Threads.class.getClassLoader());
    return thread;
  }
}
