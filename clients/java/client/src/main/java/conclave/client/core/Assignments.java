package conclave.client.core;

import conclave.client.wire.Message;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.Queue;
import java.util.Set;

/** Tracks which pool items or queue tasks a session owns. */
public final class Assignments {
  /** The source is the pool or queue. */
  public record Id(String source, String name, long token) {
    public String key() {
      return source + "/" + name;
    }
  }

  /** The values are the newest ones of earlier assignments. Those from a full list may be unchanged. */
  public record Changes(List<Id> lost, Map<Id, Message> assigned, Set<Id> wanted, Map<Id, Message> values) {}

  private record Returned(long revision, Id id) {}

  private final Set<Id> known = new HashSet<>();
  private final Queue<Returned> returned = new PriorityQueue<>(Comparator.comparingLong(Returned::revision));

  /** The assignment stays known until the event stream reaches the revision, or an older list would start it again. */
  public void onReturned(Id id, long revision) {
    returned.add(new Returned(revision, id));
  }

  public Changes apply(Event.ItemsUpdated update) {
    while (!returned.isEmpty() && returned.peek().revision() <= update.revision()) {
      known.remove(returned.remove().id());
    }
    Message items = update.items();
    Map<Id, Message> owned = listed(items, "yours");
    List<Id> lost = new ArrayList<>(listed(items, "lost").keySet());
    if (items.flag("whole")) {
      known.stream().filter(id -> id.source().equals(items.text("pool")) && !owned.containsKey(id)).forEach(lost::add);
    }
    Map<Id, Message> assigned = new LinkedHashMap<>();
    Map<Id, Message> values = new LinkedHashMap<>();
    owned.forEach((id, item) -> (known.contains(id) ? values : assigned).put(id, item));
    values.putAll(listed(items, "changed"));
    lost.forEach(known::remove);
    known.addAll(assigned.keySet());
    return new Changes(lost, assigned, listed(items, "wanted").keySet(), values);
  }

  private static Map<Id, Message> listed(Message items, String part) {
    Map<Id, Message> found = new LinkedHashMap<>();
    items.messages(part).forEach(item -> found.put(new Id(items.text("pool"), item.text("item"), item.number("token")), item));
    return found;
  }
}
