package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;

/** Follows the members of a group through any outage. It keeps only the newest view, so a slow reader never falls behind. */
public final class GroupWatch implements AutoCloseable {
  private final Views views;

  GroupWatch(Engine engine, String group) {
    views = new Views(engine, Checks.name(group));
    views.start();
  }

  /** Returns the current members at first, and then waits for each change. Returns nothing once the watch or the client is closed. */
  public Optional<View> next() throws InterruptedException {
    return views.next(Clock.NEVER);
  }

  /** Like {@link #next()}, but also returns nothing when the time is up. */
  public Optional<View> next(Duration limit) throws InterruptedException {
    return views.next(limit);
  }

  /** Ends the watch. Any thread may call it. */
  @Override
  public void close() {
    views.stop();
  }

  private static final class Views extends Follower<View> {
    private final Engine engine;
    private final String group;
    private final Map<String, View.Member> members = new TreeMap<>();
    private final List<Message> parts = new ArrayList<>();
    private long number;
    private View lastTaken;

    Views(Engine engine, String group) {
      super(engine);
      this.engine = engine;
      this.group = group;
    }

    @Override
    void begin() {
      parts.clear();
      listen("/v1/group/watch", Message.of("group", group, "number", number));
    }

    @Override
    boolean startOver() {
      number = 0;
      return true;
    }

    @Override
    void onMessage(Message change) {
      onServed();
      parts.add(change);
      if (change.flag("more")) {
        return;
      }
      // If a full heap cuts this short, the watch begins again with the whole list.
      number = 0;
      applyParts();
      View view = new View(change.number("number"), List.copyOf(members.values()));
      engine.monitor.run(() -> {
        forgetUnread();
        if (lastTaken == null || !view.members().equals(lastTaken.members())) {
          publish(view, 0);
        }
      });
      number = change.number("number");
    }

    @Override
    void onTaken(View view) {
      lastTaken = view;
    }

    private void applyParts() {
      if (parts.get(0).flag("whole")) {
        members.clear();
      }
      for (Message part : parts) {
        part.messages("left").forEach(left -> members.remove(left.text("name")));
        for (String kind : List.of("joined", "changed")) {
          for (Message member : part.messages(kind)) {
            members.put(member.text("name"), new View.Member(member.text("name"), Bytes.in(member, "value"), member.number("session")));
          }
        }
      }
      parts.clear();
    }
  }
}
