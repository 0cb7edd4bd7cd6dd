package conclave.client;

import conclave.client.runtime.Steps;
import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

/** Enqueues any number of tasks in parts. Nothing is sent until all of them are checked and encoded. */
final class BulkEnqueue {
  /** This leaves most of the session's window to other calls. */
  private static final int UNDER_WAY_MAX = 8;

  private final Engine engine;
  private final Guard guard;
  private final boolean isFamily;
  private final List<Part> parts = new ArrayList<>();
  private final Map<String, Part> latestByQueue = new HashMap<>();
  private int count;

  /** The tasks of one operation. */
  private final class Part {
    final Batch batch;
    final Batch.Conditions conditions;
    /** Where each task stands among all. */
    final List<Integer> places = new ArrayList<>();
    final Set<String> names = new HashSet<>();
    long bytes;
    boolean isLast;
    Steps<List<Enqueued>> steps;

    Part(String queue, Batch.Conditions conditions) {
      this.conditions = conditions;
      batch = new Batch(engine, queue, conditions, isFamily);
    }

    boolean hasRoomFor(NewTask task) {
      return places.size() < Limits.TASKS_PER_ENQUEUE_MAX && bytes + task.size() <= Limits.ENQUEUE_BYTES_MAX
          && !(task.isNamed && names.contains(task.name));
    }
  }

  /** The guard may be null. */
  BulkEnqueue(Engine engine, Guard guard, boolean isFamily) {
    this.engine = engine;
    this.guard = guard;
    this.isFamily = isFamily;
  }

  void add(String queue, NewTask task, Batch.Conditions own) {
    if (guard != null && own.guard() != null && !own.guard().equals(guard)) {
      throw new IllegalArgumentException("a task has one guard, but a call of '" + queue + "' has another than enqueueAll");
    }
    if (queue.isEmpty() || (task.isNamed && task.name.isEmpty()) || task.name.contains("/")) {
      throw new RejectedException("INVALID_NAME",
          "a task needs a queue, and a name without a slash: '" + task.name + "' of '" + queue + "'");
    }
    if (task.value.size() > Limits.ENQUEUE_BYTES_MAX) {
      throw new IllegalArgumentException(
          "a task's value has at most 1 MiB, but one for '" + queue + "' has " + task.value.size() + " bytes");
    }
    Batch.Conditions conditions = guard == null ? own : own.withGuard(guard);
    Part part = latestByQueue.get(queue);
    if (part == null || !part.conditions.equals(conditions) || !part.hasRoomFor(task)) {
      part = new Part(queue, conditions);
      parts.add(part);
      latestByQueue.put(queue, part);
    }
    part.batch.add(task);
    part.places.add(count++);
    part.names.add(task.name);
    part.bytes += task.size();
  }

  /** Adds a task that is sent alone, and only when all earlier ones are stored. */
  void addLast(String queue, NewTask task, Batch.Conditions own) {
    latestByQueue.clear();
    add(queue, task, own);
    latestByQueue.get(queue).isLast = true;
  }

  /** Returns what has become of each task, in the order in which they were added. */
  List<Enqueued> commit() {
    parts.forEach(part -> part.steps = part.batch.prepare());
    Enqueued[] results = new Enqueued[count];
    Deque<CompletableFuture<Void>> underWay = new ArrayDeque<>();
    try {
      for (Part part : parts) {
        boolean goesAlone = part.isLast || !keepsItsPlace(part);
        awaitAllBut(underWay, goesAlone ? 0 : UNDER_WAY_MAX - 1);
        underWay.add(engine.threads.inBackground(part.steps).thenAccept(enqueued -> {
          for (int i = 0; i < enqueued.size(); i++) {
            results[part.places.get(i)] = enqueued.get(i);
          }
        }));
        awaitAllBut(underWay, goesAlone ? 0 : UNDER_WAY_MAX);
      }
      awaitAllBut(underWay, 0);
    } catch (ConclaveException failure) {
      underWay.forEach(other -> other.exceptionally(same -> null).join());
      throw afterSome(failure, Arrays.stream(results).filter(result -> result != null).count());
    }
    return List.of(results);
  }

  /** Only the session's stream keeps operations in order, and large ones go beside it. */
  private boolean keepsItsPlace(Part part) {
    return part.bytes <= Limits.SMALL_BYTES_MAX && engine.monitor.get(() -> engine.session(0).isOnStream());
  }

  private static void awaitAllBut(Deque<CompletableFuture<Void>> underWay, int left) {
    while (underWay.size() > left) {
      Throwable failure = underWay.remove().handle((nothing, wrapped) -> wrapped).join();
      if (failure != null) {
        throw Threads.unchecked(failure.getCause());
      }
    }
  }

  /** An error must not claim that the call had no effect once a part is stored. */
  private ConclaveException afterSome(ConclaveException failure, long stored) {
    if (stored == 0) {
      return failure;
    }
    String detail = failure.detail() + "; at least " + stored + " of the " + count + " tasks are enqueued";
    return failure instanceof RejectedException ? new RejectedException(failure.reason(), detail)
        : failure instanceof LostException ? new LostException(failure.reason(), detail)
        : new UnknownOutcomeException(failure.reason(), detail);
  }
}
