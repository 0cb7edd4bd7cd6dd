package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.wire.Message;
import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Fails a wait for a result when all slots of a worker wait for tasks that need one of those slots. */
final class DeadlockWatch {
  /** Another worker has this many seconds to come and start one of the tasks. */
  private static final int PATIENCE = 15;
  /** One that is there may only be busy. */
  private static final int PATIENCE_BESIDE_OTHERS = 300;

  private static final ThreadLocal<Slot> OF_THREAD = new ThreadLocal<>();

  private final QueueRunner runner;
  private final Set<String> queues;
  /** This has only the slots that wait. */
  private final Map<Slot, Set<ResultWait>> waits = new HashMap<>();
  /** The waits whose tasks run elsewhere, or are not due. */
  private final Set<ResultWait> hopeful = new HashSet<>();
  /** When a wait last began, ended or was hopeful. */
  private double changedAt;
  /** When an awaited queue last had another worker. In a deploy, the replacement of one that has just left needs its time too. */
  private double sawOthersAt;

  DeadlockWatch(QueueRunner runner, List<String> queues) {
    this.runner = runner;
    this.queues = Set.copyOf(queues);
  }

  /** Returns the slot in which this thread works, or null unless its worker consumes that queue of the client's cluster. */
  static Slot slotOfThisThread(Engine client, String queue) {
    Slot slot = OF_THREAD.get();
    return slot != null && slot.consumes(client, queue) ? slot : null;
  }

  /** Has this thread count as at work on a task of the queue, until the slot is left. */
  Slot enter(String queue) {
    Slot slot = new Slot(queue);
    OF_THREAD.set(slot);
    return slot;
  }

  /** One running task. */
  final class Slot {
    private final String queue;
    private volatile boolean isLeft;
    private volatile boolean hasWaited;

    private Slot(String queue) {
      this.queue = queue;
    }

    private boolean consumes(Engine client, String awaitedQueue) {
      boolean does = queues.contains(awaitedQueue)
          && !Collections.disjoint(client.settings.endpoints(), runner.engine.settings.endpoints());
      hasWaited |= does;
      return does;
    }

    /** Notes the state of an awaited task, and throws if that wait is the one to fail. */
    void check(ResultWait wait, String key, Message task) {
      String state = task.text("state", "WAITING");
      Unit here = state.equals("RUNNING") ? runner.unitOf(key) : null;
      // A task that runs in another slot of this worker is as stuck as that slot, whose own wait is then the one to fail.
      boolean isStuck = state.equals("WAITING") || here != null;
      synchronized (DeadlockWatch.this) {
        if (isLeft) {
          return;
        }
        boolean isNew = waits.computeIfAbsent(this, absent -> new HashSet<>()).add(wait);
        boolean hasChanged = isStuck ? hopeful.remove(wait) : hopeful.add(wait);
        if (isNew || hasChanged) {
          changedAt = now();
        }
        if (task.number("workers") > 1) {
          sawOthersAt = now();
        }
        double failsAt = Math.min(Math.max(changedAt, sawOthersAt) + PATIENCE, changedAt + PATIENCE_BESIDE_OTHERS);
        boolean hasStarted = here != null && here.thread != null;
        if (hasStarted || !hopeful.isEmpty() || waits.size() < runner.options.capacity() || now() < failsAt) {
          return;
        }
        end(wait);
      }
      // The reason comes first, because a task's error keeps only the beginning.
      throw new RejectedException("RESULT_WAIT_DEADLOCK", "RESULT_WAIT_DEADLOCK: '" + queue + "' waits for '" + key
          + "', which cannot start; use enqueueAll with `then`, or give the awaited job its own atOnce."
          + " All slots of their worker have waited for such results for at least " + PATIENCE + " s");
    }

    /** Forgets a wait that is over, or that has lost touch with the cluster. */
    void end(ResultWait wait) {
      synchronized (DeadlockWatch.this) {
        Set<ResultWait> own = waits.get(this);
        if (own != null && own.remove(wait) && own.isEmpty()) {
          waits.remove(this);
        }
        hopeful.remove(wait);
        changedAt = now();
      }
    }

    /** A wait that outlasts its task holds no slot. */
    void leave() {
      OF_THREAD.remove();
      isLeft = true;
      if (hasWaited) {
        synchronized (DeadlockWatch.this) {
          List.copyOf(waits.getOrDefault(this, Set.of())).forEach(this::end);
        }
      }
    }
  }
}
