package conclave.client;

import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Threads;
import conclave.client.transport.Effect;
import conclave.client.wire.Message;
import conclave.client.wire.Reasons;
import java.util.Optional;

/** Declares what a service needs, through outages and beside an operator's changes. Closing the client ends each call. */
record Declarer(Engine engine) {
  void declareQueue(String queue, QueueSettings settings) throws InterruptedException {
    declare(queue, "QUEUE_DIFFERS", () -> new Queues(engine).create(queue, settings)).ifPresent(objection -> tolerate(queue, objection));
  }

  void declarePool(String pool, int shards, Pools.Settings settings) throws InterruptedException {
    Pools pools = new Pools(engine);
    Optional<ConclaveException> objection = declare(pool, "POOL_DIFFERS", () -> pools.create(pool, shards, settings));
    if (objection.isPresent()) {
      // A tuned pool still gets its shards. Older servers compare all settings, so this names those that it has.
      tolerate(pool, declare(pool, "POOL_DIFFERS", () -> {
        Pools.Description found = pools.describe(pool);
        pools.create(pool, shards, Pools.Settings.none().delay(found.delay()).rejoin(found.rejoin()));
      }).orElse(objection.get()));
    }
  }

  void ensurePool(String pool) throws InterruptedException {
    declare(pool, "POOL_DIFFERS", () -> new Pools(engine).create(pool));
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
        if (error.reason().equals(expected)) {
          return Optional.of(error);
        }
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
