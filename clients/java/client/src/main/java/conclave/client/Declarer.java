package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Threads;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import conclave.client.wire.Reasons;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Future;
import java.util.function.Supplier;

/** Declares what a service needs, through outages and beside an operator's changes. Closing the client ends each call. */
final class Declarer {
  /** A copy of the previous release may start after this one, so a declaration is repeated at this interval of seconds. */
  private static final double REPEAT_INTERVAL = 5;
  /** Only this many are repeated at a time, so that the cost does not grow with the number of jobs. */
  private static final int REPEATS_MAX = 20;

  private record Declaration(String kind, Message request) {}

  private final Engine engine;
  private final Future<?> stopRequested;
  private final Supplier<Session> session;
  private final List<Declaration> defended = new CopyOnWriteArrayList<>();

  /** The settings are defended for as long as the session lasts. */
  Declarer(Engine engine, Future<?> stopRequested, Supplier<Session> session) {
    this.engine = engine;
    this.stopRequested = stopRequested;
    this.session = session;
  }

  void declareQueue(String queue, QueueSettings settings) throws InterruptedException {
    if (settings.paused().orElse(false)) {
      // A declaration never pauses, but a new queue can begin paused.
      QueueSettings paused = QueueSettings.none().paused(true);
      QueueSettings first = settings.open().orElse(false) ? paused.open(true) : paused;
      declare(queue, "QUEUE_DIFFERS", () -> new Queues(engine).create(queue, first))
          .ifPresent(objection -> tolerate(queue, objection));
    }
    declareSettings("queue", queue, settings.fields);
  }

  void declarePool(String pool, int shards, Pools.Settings settings) throws InterruptedException {
    Pools pools = new Pools(engine);
    // After a declaration, only the shards are left to create.
    Pools.Settings left = declareSettings("pool", pool, settings.fields) ? Pools.Settings.none() : settings;
    declare(pool, "POOL_DIFFERS", () -> pools.create(pool, shards, left)).ifPresent(objection -> tolerate(pool, objection));
  }

  /** Has the servers apply what the code has changed. Returns false if the pool is being deleted. */
  private boolean declareSettings(String kind, String name, Message settings) throws InterruptedException {
    Message request = Message.of("name", name).with(kind.equals("queue") ? Message.of("settings", settings) : settings);
    boolean isDeclared = declare(name, "POOL_DIFFERS", () -> {
      // Without settings there is nothing to defend, and a session would count against the namespace's limit.
      String others = sendDeclaration(kind, settings.fields().isEmpty() ? request : withDeclarer(request, false))
          .text("other_settings", "");
      if (!others.isEmpty()) {
        LOG.log(WARNING, "Conclave: " + ServiceRun.subject(kind, name) + " keeps settings that differ from the service's: " + others);
      }
    }).isEmpty();
    if (!settings.fields().isEmpty()) {
      defended.add(new Declaration(kind, request));
      if (defended.size() == 1) {
        engine.threads.start(() -> Threads.outlastFullHeap(this::repeat));
      }
    }
    return isDeclared;
  }

  private void repeat() {
    int next = 0;
    while (!Threads.awaitUninterruptibly(stopRequested, Clock.now() + REPEAT_INTERVAL)) {
      for (int left = Math.min(defended.size(), REPEATS_MAX); left > 0; left--) {
        Declaration due = defended.get(next);
        next = (next + 1) % defended.size();
        try {
          sendDeclaration(due.kind(), withDeclarer(due.request(), true));
        } catch (ConclaveException harmless) {
          // The next one makes up for it.
        }
      }
    }
  }

  private Message sendDeclaration(String kind, Message request) {
    return engine.call("/v1/" + kind + "/declare", request, Effect.IDEMPOTENT_WRITE);
  }

  private Message withDeclarer(Message request, boolean again) {
    Message declarer = Message.of("session", session.get().open(), "again", again);
    return request.with(Message.of("declarer", declarer));
  }

  void keepSchedule(String name, ScheduleSettings line) throws InterruptedException {
    Message request = Message.of("name", name, "settings", line.fields);
    // A bad line must end the first copy of its release, and not all of them once the old release is gone.
    declare(name, "SCHEDULE_DIFFERS", () -> new Administration(engine).callIdempotent("schedule/create", request));
    Candidacy.elect(engine, name + ".declarer", ElectionOptions.defaults(), term -> {
      // An update, unlike a replacement, keeps the settings that it does not name.
      while (declare(name, "SCHEDULE_DIFFERS", () -> send(term, "schedule/create", request)).isPresent()
          && declare(name, "NO_SCHEDULE", () -> send(term, "schedule/update", request)).isPresent()) {
        // It was deleted between the two.
      }
      term.sleep(Clock.NEVER, () -> false);
    });
  }

  /** An ordinary call would go on with its retries after the term, and could undo the successor's line. */
  private void send(Term term, String path, Message request) {
    Steps<Message> call = engine.calling("/v1/" + path, request, Effect.IDEMPOTENT_WRITE);
    Steps<Message> withinTerm = waker -> {
      term.check();
      return call.step(waker);
    };
    withinTerm.awaitUninterruptibly();
  }

  /** Tries until the cluster answers. Returns its refusal if that has the expected reason, and throws any other. */
  private Optional<ConclaveException> declare(String name, String expected, Runnable attempt) throws InterruptedException {
    Retries retries = new Retries("declare '" + name + "'");
    while (true) {
      try {
        attempt.run();
        return Optional.empty();
      } catch (RejectedException | NotAppliedException | UnknownOutcomeException error) {
        if (expected.equals(error.reason())) {
          return Optional.of(error);
        }
        engine.checkOpen();
        // A single call is rejected for a full quota, but that passes.
        if (Reasons.TRANSIENT.contains(error.reason())) {
          retries.report(error);
        } else {
          retries.reportOrThrow(error, engine.cluster);
        }
      }
      Threads.sleep(Retries.DELAY);
    }
  }

  private static void tolerate(String name, ConclaveException objection) {
    LOG.log(WARNING, "Conclave: the service uses '" + name + "' as it is: " + objection.getMessage());
  }
}
