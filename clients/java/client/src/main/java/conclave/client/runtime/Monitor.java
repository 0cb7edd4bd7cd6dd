package conclave.client.runtime;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The one lock around a client's state. Neither I/O nor the application's code runs under it. It is re-entrant. */
public final class Monitor {
  private final Consumer<Runnable> runLocked = this::runLocked;

  public void run(Runnable action) {
    Pinning.run(runLocked, action);
  }

  public <T> T get(Supplier<T> action) {
    return Pinning.call(Monitor::getLocked, this, action);
  }

  private synchronized void runLocked(Runnable action) {
    action.run();
  }

  private synchronized <T> T getLocked(Supplier<T> action) {
    return action.get();
  }

  public boolean isHeldByThisThread() {
    return Thread.holdsLock(this);
  }

  public Signal newSignal() {
    return new Signal();
  }

  /** Lets threads wait for a condition on the state. They must not hold the lock, and so a virtual thread leaves its carrier. */
  public final class Signal {
    private final Queue<Waker> wakers = new ConcurrentLinkedQueue<>();
    private final Runnable signalAll = this::signalAll;

    public void wake() {
      run(signalAll);
    }

    private void signalAll() {
      for (Waker waker; (waker = wakers.poll()) != null; ) {
        waker.run();
      }
    }

    /** The caller holds the lock. */
    public void runAtNextWake(Waker waker) {
      wakers.add(waker);
    }

    /** Checks the condition under the lock after each wake(). Returns false at the deadline. */
    public boolean await(BooleanSupplier condition, double deadline) throws InterruptedException {
      return awaitAndGet(condition, deadline, condition::getAsBoolean);
    }

    /** Like await(), and then runs the action before any other thread can make the condition false again. It must not return null. */
    public <T> T awaitAndGet(BooleanSupplier condition, double deadline, Supplier<T> action) throws InterruptedException {
      Waker.OfThread waker = new Waker.OfThread();
      Supplier<T> look = () -> {
        if (condition.getAsBoolean() || waker.hasCome(deadline)) {
          return action.get();
        }
        runAtNextWake(waker);
        return null;
      };
      try {
        T result;
        while ((result = get(look)) == null) {
          waker.park();
        }
        return result;
      } finally {
        wakers.remove(waker);
      }
    }

    /** Each wait allocates a little, so this one also outlasts a full heap. */
    public boolean awaitUninterruptibly(BooleanSupplier condition, double deadline) {
      while (true) {
        try {
          return Threads.uninterruptibly(() -> await(condition, deadline));
        } catch (OutOfMemoryError full) {
          Threads.waitForMemory();
        }
      }
    }
  }
}
