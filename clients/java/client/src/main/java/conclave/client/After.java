package conclave.client;

import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.List;

/** What a task waits for. */
record After(List<Entry> entries, boolean runsAfterFailures) {
  /** A task's key, or a prefix that ends with a colon. The count is zero unless this client has enqueued the tasks itself. */
  record Entry(String name, int count, boolean workersKeepResults) {
    boolean includes(String key) {
      return name.endsWith(":") ? key.startsWith(name) : key.equals(name);
    }
  }

  After {
    entries = List.copyOf(entries);
    if (entries.size() > Limits.AWAITED_MAX) {
      throw new IllegalArgumentException("a task awaits at most " + Limits.AWAITED_MAX + " names and prefixes, not " + entries.size()
          + "; the children of enqueueAll need one for each pair of queue and prefix");
    }
    for (int i = 0; i < entries.size(); i++) {
      String name = entries.get(i).name();
      if (name.indexOf('/') <= 0 || name.endsWith("/")) {
        throw new IllegalArgumentException("a task awaits QUEUE/TASK, or QUEUE/PREFIX: with a final colon, and not '" + name + "'");
      }
      for (int j = 0; j < entries.size(); j++) {
        if (i != j && entries.get(j).includes(name)) {
          throw new IllegalArgumentException(
              "a task cannot await both '" + name + "' and '" + entries.get(j).name() + "', which includes it");
        }
      }
    }
  }

  After plus(List<Entry> added) {
    List<Entry> all = new ArrayList<>(entries);
    all.addAll(added);
    return new After(all, runsAfterFailures);
  }

  /** Adds the field to a task that is to be sent, unless it awaits nothing. */
  void addTo(Message task, String queue) {
    if (entries.isEmpty()) {
      return;
    }
    String key = queue + "/" + task.text("task");
    List<Message> awaited = new ArrayList<>();
    for (Entry entry : entries) {
      if (entry.includes(key)) {
        throw new IllegalArgumentException("the task '" + key + "' would await itself, because it awaits '" + entry.name() + "'");
      }
      awaited.add(Message.of("name", entry.name(), "count", entry.count(), "workers_keep_results", entry.workersKeepResults()));
    }
    task.set("after", Message.of("awaited", awaited, "runs_after_failures", runsAfterFailures));
  }
}
