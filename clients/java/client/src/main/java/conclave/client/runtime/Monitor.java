package conclave.client.runtime;

import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** The one lock around a client's state. Neither I/O nor the application's code runs under it. It is re-entrant. */
public final class Monitor {
  private final ReentrantLock lock = new ReentrantLock();

  public void run(Runnable action) {
    lock.lock();
    try {
      action.run();
    } finally {
      lock.unlock();
    }
  }

  public <T> T get(Supplier<T> action) {
    lock.lock();
    try {
      return action.get();
    } finally {
      lock.unlock();
    }
  }

  public Signal newSignal() {
    return new Signal();
  }

  /** Lets threads wait for a condition on the state. */
  public final class Signal {
    private final Condition changed = lock.newCondition();
    private final Runnable signalAll = changed::signalAll;

    public void wake() {
      run(signalAll);
    }

    /** Checks the condition under the lock after each wake(). Returns false at the deadline. */
    public boolean await(BooleanSupplier condition, double deadline) throws InterruptedException {
      lock.lock();
      try {
        while (!condition.getAsBoolean()) {
          long nanos = Clock.nanosUntil(deadline);
          if (nanos <= 0) {
            return false;
          }
          changed.awaitNanos(nanos);
        }
        return true;
      } finally {
        lock.unlock();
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
