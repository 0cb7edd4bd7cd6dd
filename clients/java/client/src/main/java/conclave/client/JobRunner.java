package conclave.client;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.ERROR;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.core.Assignments;
import conclave.client.core.Event;
import conclave.client.core.Event.Ended;
import conclave.client.core.Operation;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Message;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Future;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;

/**
 * Runs the application's work for the items of a pool or the tasks of queues.
 *
 * <p>Each runner has a session of its own, because a session can consume only one list of queues, and because closing the session returns
 * whatever was assigned at the last moment.
 */
abstract class JobRunner<G extends Guard> implements Engine.Activity {
  /** Work that has exceeded its time limit gets this many seconds to end. Then the runner goes on without it. */
  private static final double RUN_MAX_GRACE = 1;

  /** An empty name is made up. The executor is called on a thread of the client, so by default it runs the work right there. */
  record Options(String name, int capacity, Executor executor, boolean ridesOut) {
    static Options of(int capacity) {
      return new Options("", capacity, Runnable::run, false);
    }

    Options withName(String other) {
      if (other.isEmpty()) {
        throw new IllegalArgumentException("a worker's name must not be empty");
      }
      return new Options(Checks.name(other), capacity, executor, ridesOut);
    }

    Options withCapacity(int other) {
      return new Options(name, other, executor, ridesOut);
    }

    Options withExecutor(Executor other) {
      return new Options(name, capacity, Objects.requireNonNull(other), ridesOut);
    }

    Options ridingOut() {
      return new Options(name, capacity, executor, true);
    }
  }

  /** The operation that ends a job. */
  record Report(String kind, Message body) {}

  final Engine engine;
  final Options options;
  final String name;
  final Retries retries;
  final Map<Assignments.Id, Job> jobs = new HashMap<>();
  volatile boolean isDraining;

  private final Work<? super G, ?> work;
  private final double runMax;
  /** The cluster stops counting work that was lost, but it may still be running. */
  private final Semaphore slots;

  private final Map<String, Job> latestByKey = new HashMap<>();
  private Session session;

  JobRunner(Engine engine, String activity, Options options, double runMax, Work<? super G, ?> work) {
    this.engine = engine;
    this.options = options;
    this.runMax = runMax;
    this.work = Objects.requireNonNull(work);
    name = options.name().isEmpty() ? ThisProcess.newWorkerName() : options.name();
    retries = new Retries(activity);
    slots = new Semaphore(options.capacity(), true);
  }

  /** Asks for work, and returns when that must be done again or the runner drains. */
  abstract void register(Session current);

  /** Asks for no more work. */
  abstract void unregister(Session current);

  /** Returns the key of a task, or null for an item. */
  abstract Bytes taskKeyOf(Job job);

  abstract G guardOf(Job job, Grant grant, Bytes value);

  /** Ends a job whose work has returned or failed by itself. The failure may be null. */
  abstract Report reportOf(Job job, Throwable failure);

  /** Handles the newest value of a job's key, which may be unchanged. */
  abstract void onValue(Job job, Message item);

  Report giveBack(Job job) {
    return new Report("give_back", Message.of("pool", job.id.source(), "item", job.id.name(), "token", job.id.token()));
  }

  // ---- The runner's life ----

  Worker start() {
    return Worker.start(engine, retries.activity, this, this::live);
  }

  @Override
  public void drain(long keepMillis) {
    isDraining = true;
    if (session != null) {
      session.changed.wake();
    }
  }

  @Override
  public void stop() {
    drain(0);
    jobs.values().forEach(job -> job.callOff(engine.isClosed() ? "CLIENT_CLOSED" : "CANCELLED", "the worker is ending", false));
  }

  private void live() {
    try {
      stayRegistered();
    } catch (RuntimeException error) {
      engine.monitor.run(this::stop);
      throw error;
    } finally {
      if (session != null) {
        if (!engine.monitor.get(jobs::isEmpty)) {
          unregister(session);
        }
        List<Job> left;
        do {
          left = engine.monitor.get(() -> List.copyOf(latestByKey.values()));
          left.forEach(job -> job.ended.join());
        } while (!left.isEmpty());
        session.close(now() + engine.settings.attemptTimeout());
      }
    }
  }

  private void stayRegistered() {
    while (!isDraining) {
      engine.monitor.run(() -> {
        if (session == null || session.core.hasEnded()) {
          Assignments assignments = new Assignments();
          session = engine.newSession((owner, update) -> onItems(owner, assignments, update));
        }
      });
      try {
        register(session);
      } catch (ConclaveException error) {
        retries.reportOrThrow(error);
        session.changed.awaitUninterruptibly(() -> isDraining, now() + Retries.DELAY);
      }
    }
  }

  /** Returns false if the runner drains first. */
  boolean awaitUnlessDraining(Session current, BooleanSupplier condition) {
    current.changed.awaitUninterruptibly(() -> isDraining || condition.getAsBoolean(), Clock.NEVER);
    return !isDraining;
  }

  /** Starts an operation under the monitor. Its end wakes the session's waiters. */
  static CompletableFuture<Ended> startAndWake(Session current, Operation operation) {
    CompletableFuture<Ended> result = current.start(operation);
    result.thenRun(current.changed::wake);
    return result;
  }

  // ---- Jobs ----

  private void onItems(Session owner, Assignments assignments, Event.ItemsUpdated update) {
    Assignments.Changes changes = assignments.apply(update);
    changes.assigned().forEach((id, item) -> {
      Job job = new Job(owner, assignments, id, item);
      jobs.put(id, job);
      // An item that was lost can come back with a new token while its old work is still stopping.
      Job previous = latestByKey.put(id.key(), job);
      (previous == null ? CompletableFuture.<Void>completedFuture(null) : previous.ended).thenRunAsync(() -> launch(job), engine.threads);
    });
    changes.lost().stream().filter(jobs::containsKey)
        .forEach(id -> jobs.get(id).callOff("NOT_OWNER", "this worker no longer owns it", true));
    changes.wanted().stream().filter(jobs::containsKey).forEach(id -> jobs.get(id).callOff("WANTED", "it is to be handed over", false));
    changes.values().forEach((id, item) -> {
      if (jobs.containsKey(id)) {
        onValue(jobs.get(id), item);
      }
    });
  }

  private void launch(Job job) {
    slots.acquireUninterruptibly();
    try {
      Bytes value = isTooLate(job) ? null : valueOf(job, job.item);
      if (value == null) {
        finish(job, giveBack(job));
      } else {
        options.executor().execute(() -> workOn(job, value));
      }
    } catch (RuntimeException error) {
      LOG.log(ERROR, "Conclave: cannot start the work on '" + job.id.key() + "'", error);
      Threads.pause(Retries.DELAY);
      finish(job, giveBack(job));
    }
  }

  private boolean isTooLate(Job job) {
    return job.isCalledOff || isDraining || job.session.core.hasEnded();
  }

  private void workOn(Job job, Bytes value) {
    job.session.changed.awaitUninterruptibly(() -> job.session.mayWork() || isTooLate(job), Clock.NEVER);
    Grant grant = engine.monitor.get(() -> isTooLate(job) ? null : makeGrant(job));
    if (grant == null) {
      finish(job, giveBack(job));
      return;
    }
    Future<?> limit = runMax == Clock.NEVER ? null : engine.threads.at(now() + runMax, () -> onRunMax(job, grant));
    Throwable failure = null;
    try {
      Interrupter.run(work, guardOf(job, grant, value));
    } catch (Exception | Error error) {
      failure = error;
    }
    if (limit != null) {
      limit.cancel(false);
    }
    finish(job, conclude(job, grant, failure));
  }

  private Grant makeGrant(Job job) {
    job.grant =
        new Grant(job.session.core, job.id.name(), job.id.token(), "/.conclave/owned/" + job.id.key(), taskKeyOf(job), options.ridesOut());
    job.grant.newValue = job.newValue;
    job.session.grants.put(job, job.grant);
    return job.grant;
  }

  private void onRunMax(Job job, Grant grant) {
    job.ranTooLong = true;
    grant.stop("TIMED_OUT", "it has run longer than runMax");
    engine.threads.at(now() + RUN_MAX_GRACE, () -> engine.threads.execute(() -> {
      if (finish(job, tooLong(job))) {
        LOG.log(WARNING, "Conclave: the work on '" + job.id.key() + "' does not stop, and is left running");
      }
    }));
  }

  private Report tooLong(Job job) {
    return reportOf(job, new TimeoutException("it ran longer than runMax"));
  }

  private Report conclude(Job job, Grant grant, Throwable failure) {
    String failed = "Conclave: the work on '" + job.id.key() + "' has failed";
    if (job.ranTooLong) {
      LOG.log(ERROR, failed + ": it ran longer than runMax", failure);
      return tooLong(job);
    }
    if (failure == null ? grant.wasToldToStop : grant.explains(failure)) {
      return giveBack(job);
    }
    if (failure instanceof RetryAfterException || failure instanceof DoNotRetryException) {
      LOG.log(WARNING, failed + ": " + failure, failure.getCause());
    } else if (failure != null) {
      LOG.log(ERROR, failed, failure);
    }
    return reportOf(job, failure);
  }

  /** Frees the job's slot and reports it. Returns false if that was done before. */
  private boolean finish(Job job, Report report) {
    return engine.monitor.get(() -> {
      if (job.isFinished) {
        return false;
      }
      job.isFinished = true;
      slots.release();
      job.session.grants.remove(job);
      if (job.grant != null) {
        job.grant.lose("RELEASED", "its work has ended");
      }
      Future<?> patience = engine.threads.at(now() + engine.settings.timeout(), () -> engine.monitor.run(() -> forget(job)));
      job.session.start(job.session.operations.submit(report.kind(), report.body())).thenAccept(ended -> {
        // After any other outcome the event stream reports a loss, or the session has ended.
        if (ended.isDone()) {
          job.assignments.onReturned(job.id, ended.answer().number("revision"));
        }
        patience.cancel(false);
        forget(job);
      });
      return true;
    });
  }

  private void forget(Job job) {
    jobs.remove(job.id, job);
    latestByKey.remove(job.id.key(), job);
    job.ended.complete(null);
  }

  /** Returns null if the key is gone or cannot be read. */
  Bytes valueOf(Job job, Message item) {
    if (!item.flag("large")) {
      return Bytes.in(item, "value");
    }
    try {
      return new Txn(engine).get(job.id.key()).commit().read().get(0).map(KeyValue::value).orElse(null);
    } catch (ConclaveException error) {
      retries.report(error);
      Threads.pause(Retries.DELAY);
      return null;
    }
  }
}
