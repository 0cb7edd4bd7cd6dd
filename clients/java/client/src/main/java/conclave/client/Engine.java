package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.core.Event;
import conclave.client.core.Turns;
import conclave.client.runtime.Monitor;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Threads;
import conclave.client.transport.Cluster;
import conclave.client.transport.Effect;
import conclave.client.transport.ClusterPin;
import conclave.client.transport.Settings;
import conclave.client.wire.Message;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.BiConsumer;

/** The state of a client. It owns the sessions, and knows what must end before they are closed. */
final class Engine {
  /** A session that was opened for a further holder of a lock is closed when it has been unused for this many seconds. */
  private static final double SPARE_SESSION_TIMEOUT = 10;

  /** A lock, term, membership, watch or worker. These methods are called under the monitor. */
  interface Activity {
    /** Tells the activity to end. It calls remove() once it has. */
    void stop();

    default void drain(long keepMillis) {}
  }

  /** The place of one session, which is replaced when it has ended. */
  private static final class Slot {
    Session session;
    int users;
    long uses;
  }

  final Settings settings;
  final HeaderHook headerHook;
  final Monitor monitor = new Monitor();
  final Threads threads = new Threads();
  final Cluster cluster;
  final Turns turns = new Turns();
  final CompletableFuture<Void> finished = new CompletableFuture<>();
  /** A service learns here that the cluster has accepted a worker or candidate, as in ("queue", "emails"). It must not block. */
  volatile BiConsumer<String, String> onRegistered = (kind, name) -> {};

  private final Set<Activity> activities = new HashSet<>();
  /** A session can have one claim on a name. Everything uses slot zero, except for workers and for further holders of one lock. */
  private final Map<Integer, Slot> slots = new HashMap<>();

  private final Set<Session> liveSessions = new HashSet<>();
  private volatile boolean isClosed;
  private volatile boolean isShuttingDown;
  private boolean isDraining;

  Engine(Settings settings) {
    this(settings, new HeaderHook(null));
  }

  Engine(Settings settings, HeaderHook headerHook) {
    EarlyClasses.initialise();
    this.settings = settings;
    this.headerHook = headerHook;
    cluster = new Cluster(settings, threads);
  }

  // ---- Sessions. Callers hold the monitor. ----

  /** Returns the current session of a slot, or a new one if that has ended. */
  Session session(int number) {
    checkOpen();
    Slot slot = slot(number);
    if (slot.session == null || !slot.session.isUsable()) {
      slot.session = newSession((session, update) -> {});
    }
    return slot.session;
  }

  Session newSession(BiConsumer<Session, Event.ItemsUpdated> onItems) {
    Session session = new Session(this, onItems);
    liveSessions.add(session);
    return session;
  }

  void forget(Session session) {
    liveSessions.remove(session);
  }

  boolean isHeldByThisThread(String lock) {
    return liveSessions.stream().map(session -> session.grantOn(lock))
        .anyMatch(grant -> grant != null && Thread.currentThread().equals(grant.caller));
  }

  void keepSession(int number) {
    slot(number).users++;
    slot(number).uses++;
  }

  void letGoOfSession(int number) {
    Slot slot = slot(number);
    if (--slot.users == 0 && number != 0) {
      long uses = slot.uses;
      threads.at(now() + SPARE_SESSION_TIMEOUT, () -> monitor.run(() -> {
        // A holder that was told to stop no longer counts as a user, but its work may still run. Its session closes itself after that.
        if (slot.uses == uses && slots.remove(number, slot) && slot.session != null && !slot.session.core.isLeftOpen()) {
          slot.session.beginToClose();
        }
      }));
    }
  }

  private Slot slot(int number) {
    return slots.computeIfAbsent(number, absent -> new Slot());
  }

  // ---- Activities. Any thread may call these. ----

  boolean isClosed() {
    return isClosed;
  }

  void checkOpen() {
    refuseIf(isClosed);
  }

  /** Neither close() nor an interrupt keeps work that is ending from saving its state. */
  Message call(String path, Message request, Effect effect) {
    return calling(path, request, effect).awaitUninterruptibly();
  }

  Message readPage(String path, Message request, ClusterPin pin) {
    refuseIf(isShuttingDown);
    return cluster.read(path, request, pin).awaitUninterruptibly();
  }

  Steps<Message> calling(String path, Message request, Effect effect) {
    refuseIf(isShuttingDown);
    return cluster.call(path, request, effect);
  }

  private static void refuseIf(boolean isClosed) {
    if (isClosed) {
      throw new RejectedException("CLIENT_CLOSED", "the client is closed");
    }
  }

  void add(Activity activity) {
    monitor.run(() -> {
      checkOpen();
      activities.add(activity);
      if (isDraining) {
        activity.drain(0);
      }
    });
  }

  void remove(Activity activity) {
    monitor.run(() -> {
      activities.remove(activity);
      shutDownIfIdle();
    });
  }

  void drain(long keepMillis) {
    monitor.run(() -> {
      isDraining = true;
      List.copyOf(activities).forEach(activity -> activity.drain(keepMillis));
    });
  }

  /** The sessions stay open until all work has ended, because closing them gives their locks to others. */
  void close() {
    monitor.run(() -> {
      isClosed = true;
      List.copyOf(activities).forEach(Activity::stop);
      shutDownIfIdle();
    });
  }

  void warnOfWorkLeft() {
    List<String> names =
        monitor.get(() -> liveSessions.stream().flatMap(each -> each.grants.values().stream()).map(grant -> grant.name).toList());
    if (!names.isEmpty()) {
      Threads.LOG.log(System.Logger.Level.WARNING,
          "Conclave: the client is closed, but keeps " + names + " until the work has ended and each Held is closed, or the process ends");
    }
  }

  private void shutDownIfIdle() {
    if (isClosed && activities.isEmpty() && !isShuttingDown) {
      List<Session> sessions = List.copyOf(liveSessions);
      sessions.forEach(Session::beginToClose);
      double deadline = now() + settings.attemptTimeout();
      Runnable shutDown = () -> {
        sessions.forEach(session -> session.close(deadline));
        monitor.run(() -> sessions.forEach(Session::abandon));
        cluster.close();
        threads.close();
        finished.complete(null);
      };
      threads.execute(() -> Threads.outlastFullHeap(shutDown));
      isShuttingDown = true;
    }
  }
}
