package conclave.client;

import java.util.HashSet;
import java.util.Set;

/** Interrupts the thread that works under a grant, once, when that work must stop. No interrupt arrives or remains after close(). */
final class Interrupter {
  /** A thread may work under several grants. The set is also the lock of its interrupters. */
  private static final ThreadLocal<Set<Interrupter>> OF_THREAD = ThreadLocal.withInitial(HashSet::new);

  private final Grant grant;
  private final Thread thread = Thread.currentThread();
  private final Set<Interrupter> open = OF_THREAD.get();
  private final Runnable listener = this::onChange;
  private boolean hasInterrupted;

  private Interrupter(Grant grant) {
    this.grant = grant;
  }

  static Interrupter ofThisThread(Grant grant) {
    Interrupter interrupter = new Interrupter(grant);
    synchronized (interrupter.open) {
      interrupter.open.add(interrupter);
    }
    grant.listeners.add(interrupter.listener);
    interrupter.onChange();
    return interrupter;
  }

  static boolean isThisThreadAtWork() {
    Set<Interrupter> open = OF_THREAD.get();
    synchronized (open) {
      return !open.isEmpty();
    }
  }

  /** Does work on this thread. */
  static <G extends Guard, E extends Exception> void run(Work<? super G, E> work, G guard) throws E, InterruptedException {
    Interrupter interrupter = ofThisThread(guard.grant);
    try {
      // The process may have been paused since the grant.
      Grant.Cause loss = guard.grant.loss();
      if (loss != null) {
        throw guard.grant.error(loss);
      }
      work.run(guard);
    } finally {
      interrupter.close();
    }
  }

  private void onChange() {
    if (grant.shouldInterrupt()) {
      synchronized (open) {
        if (open.contains(this) && !hasInterrupted) {
          hasInterrupted = true;
          grant.wasToldToStop = true;
          thread.interrupt();
        }
      }
    }
  }

  void close() {
    grant.listeners.remove(listener);
    synchronized (open) {
      // The status stays if the work under another grant of this thread must stop too.
      if (open.remove(this) && hasInterrupted && thread.equals(Thread.currentThread())) {
        if (open.stream().anyMatch(other -> other.hasInterrupted)) {
          thread.interrupt();
        } else {
          Thread.interrupted();
        }
      }
    }
  }
}
