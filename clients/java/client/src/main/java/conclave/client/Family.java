package conclave.client;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** Enqueues children, and then the parent that awaits them. */
final class Family {
  private Family() {}

  /** Returns what has become of the parent. The guard may be null. */
  static Enqueued enqueue(Engine engine, List<? extends JobCall<?>> children, JobCall<?> parent, Guard guard) {
    BulkEnqueue bulk = new BulkEnqueue(engine, guard, true);
    String stem = Batch.randomName() + ":";
    Map<String, After.Entry> entries = new LinkedHashMap<>();
    Set<String> undeclared = new LinkedHashSet<>();
    int index = 0;
    for (JobCall<?> child : children) {
      NewTask task = child.options().taskWith(child.value());
      if (task.isNamed) {
        throw new IllegalArgumentException("enqueueAll names the children of a parent, so '" + child.key().orElseThrow()
            + "' can have a prefix, but no name or uniqueness");
      }
      // With seven digits, the order of the names is that of the list.
      String place = Integer.toString(10_000_000 + index++).substring(1);
      bulk.add(child.queue(), task.named(task.name + stem + place), child.options().conditions);
      boolean keepsResults = child.job.settings().keepsResults();
      entries.compute(child.queue() + "/" + task.name + stem,
          (prefix, before) -> new After.Entry(prefix, before == null ? 1 : before.count() + 1, keepsResults));
      if (!keepsResults) {
        undeclared.add(child.queue());
      }
    }
    NewTask task = parent.options().taskWith(parent.value());
    bulk.addLast(parent.queue(), task.withAfter(task.after.plus(new ArrayList<>(entries.values()))), parent.options().conditions);
    undeclared.forEach(queue -> checkKeepsResults(engine, queue));
    return bulk.commit().get(index);
  }

  /** The servers would only refuse the parent, when the children are running already. */
  private static void checkKeepsResults(Engine engine, String queue) {
    try {
      if (new Queues(engine).describe(queue).settings().keepsResults()) {
        return;
      }
    } catch (RejectedException refusal) {
      if (!refusal.reason().equals("NO_QUEUE")) {
        throw refusal;
      }
    }
    throw new RejectedException("RESULTS_NOT_KEPT", "a parent can await the tasks of '" + queue
        + "' only if that queue keeps results; declare its job with returning(), or give it the setting keepResult");
  }
}
