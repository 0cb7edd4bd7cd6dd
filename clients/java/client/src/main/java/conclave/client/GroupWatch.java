package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Monitor;
import conclave.client.runtime.Threads;
import conclave.client.transport.Cluster;
import conclave.client.transport.Failover;
import conclave.client.transport.NoAnswer;
import conclave.client.transport.Refusals;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.Future;

/** Follows the members of a group through any outage. It keeps only the newest view, so a slow reader never falls behind. */
public final class GroupWatch implements AutoCloseable {
  private final Engine engine;
  private final String group;
  private final Failover failover;
  private final Monitor.Signal changed;
  private final Engine.Activity activity = this::close;
  // Only the follower's thread uses these two.
  private final Map<String, View.Member> members = new TreeMap<>();
  private long number;

  private Future<?> follower;
  private View newest;
  private View lastTaken;
  private RuntimeException failure;
  private volatile boolean isClosed;

  private GroupWatch(Engine engine, String group) {
    this.engine = engine;
    this.group = Checks.name(group);
    failover = new Failover(engine.settings);
    changed = engine.monitor.newSignal();
  }

  static GroupWatch start(Engine engine, String group) {
    GroupWatch watch = new GroupWatch(engine, group);
    engine.monitor.run(() -> {
      engine.add(watch.activity);
      Runnable follow = watch::follow;
      watch.follower = engine.threads.start(() -> Threads.outlastFullHeap(follow));
    });
    return watch;
  }

  /** Returns the current members at first, and then waits for each change. Returns nothing once the watch or the client is closed. */
  public Optional<View> next() throws InterruptedException {
    return next(Clock.NEVER);
  }

  /** Like {@link #next()}, but also returns nothing when the time is up. */
  public Optional<View> next(Duration limit) throws InterruptedException {
    return next(Clock.now() + Clock.seconds(limit));
  }

  private Optional<View> next(double deadline) throws InterruptedException {
    boolean isInTime = changed.await(() -> isClosed || failure != null || hasNews(), deadline);
    return engine.monitor.get(() -> {
      if (isClosed || !isInTime) {
        return Optional.empty();
      }
      if (failure != null) {
        throw failure;
      }
      lastTaken = newest;
      return Optional.of(newest);
    });
  }

  private boolean hasNews() {
    return newest != null && (lastTaken == null || !newest.members().equals(lastTaken.members()));
  }

  /** Ends the watch. Any thread may call it. */
  @Override
  public void close() {
    engine.monitor.run(() -> {
      isClosed = true;
      follower.cancel(true);
      changed.wake();
      engine.remove(activity);
    });
  }

  private void follow() {
    // After a full heap, a change may have been applied in part, so the watch begins with the whole list.
    number = 0;
    try {
      while (!isClosed) {
        Failover.Target target = failover.target();
        try {
          readChanges(target);
          // A quiet group looks like a dead connection. Resuming at the next server is cheap, and right in both cases.
          failover.advance();
        } catch (NoAnswer | RejectedException error) {
          if (error instanceof RejectedException refusal && !Refusals.isServerTrouble(refusal)) {
            throw refusal;
          }
          Threads.sleep(failover.onFailure(target, error));
        }
      }
    } catch (InterruptedException closed) {
      Thread.currentThread().interrupt();
    } catch (RuntimeException error) {
      engine.monitor.run(() -> failure = error);
      changed.wake();
    }
  }

  /** Returns when the stream has been quiet for a while. */
  private void readChanges(Failover.Target target) throws NoAnswer, InterruptedException {
    double timeout = engine.settings.timeout();
    Message request = Message.of("group", group, "number", number);
    try (Cluster.Stream changes = engine.cluster.stream(target.endpoint(), "/v1/group/watch", request, timeout)) {
      List<Message> parts = new ArrayList<>();
      for (Message change; (change = number == 0 ? changes.next(timeout) : changes.poll(timeout)) != null; ) {
        failover.onSuccess();
        parts.add(change);
        if (!change.flag("more")) {
          apply(parts);
          parts.clear();
        }
      }
    }
  }

  private void apply(List<Message> parts) {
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
      number = part.number("number");
    }
    View view = new View(number, List.copyOf(members.values()));
    engine.monitor.run(() -> newest = view);
    changed.wake();
  }
}
