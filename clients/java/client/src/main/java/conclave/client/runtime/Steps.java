package conclave.client.runtime;

/**
 * A call that waits without needing a thread. Its caller's thread can take the steps, or {@link Threads#inBackground} does.
 *
 * <p>A step must not block. It may be taken at any time, also without a cause, but never after one has returned a result. See
 * {@link #outlastsErrors} for one that throws.
 */
public interface Steps<T> {
  /** Returns the result, or null after it has arranged for the waker to be run when there is more to do. */
  T step(Waker waker);

  /** Returns whether a step in the background that has thrown is repeated. That is for steps whose failure nobody would hear of. */
  default boolean outlastsErrors() {
    return false;
  }

  /** Disposes of a result whose future was cancelled. This may block. */
  default void discard(T unwanted) {}

  default T await() throws InterruptedException {
    Waker.OfThread waker = new Waker.OfThread();
    T result;
    while ((result = Pinning.call(Steps<T>::step, this, waker)) == null) {
      waker.park();
    }
    return result;
  }

  /** Keeps the thread's interrupt status for later. */
  default T awaitUninterruptibly() {
    Waker.OfThread waker = new Waker.OfThread();
    boolean wasInterrupted = false;
    try {
      T result;
      while ((result = Pinning.call(Steps<T>::step, this, waker)) == null) {
        wasInterrupted |= waker.parkUntilInterrupt();
      }
      return result;
    } finally {
      if (wasInterrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }
}
