package conclave.client;

import conclave.client.runtime.Clock;
import java.time.Duration;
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

  private static final class Views extends GroupFollower<View> {
    private final Engine engine;
    private final Map<String, View.Member> members = new TreeMap<>();
    private View lastTaken;

    Views(Engine engine, String group) {
      super(engine, group, engine.monitor.newSignal());
      this.engine = engine;
    }

    @Override
    void onChange(boolean isWhole, long viewNumber) {
      if (isWhole) {
        members.clear();
      }
      applyTo(members, member -> new View.Member(member.text("name"), Bytes.in(member, "value"), member.number("session")));
      View view = new View(viewNumber, List.copyOf(members.values()));
      engine.monitor.run(() -> {
        forgetUnread();
        if (lastTaken == null || !view.members().equals(lastTaken.members())) {
          publish(view, 0);
        }
      });
    }

    @Override
    void onTaken(View view) {
      lastTaken = view;
    }
  }
}
