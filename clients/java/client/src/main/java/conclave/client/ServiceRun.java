package conclave.client;

import static conclave.client.runtime.Clock.now;
import static conclave.client.runtime.Threads.LOG;
import static java.lang.System.Logger.Level.ERROR;
import static java.lang.System.Logger.Level.INFO;
import static java.lang.System.Logger.Level.WARNING;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.transport.Settings;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;

/** One run of a service, from a start to its stop. Times are seconds. */
final class ServiceRun {
  /** Tasks may finish during this share of the grace. Then they are told to stop, and have the rest of it for that. */
  private static final double DRAIN_SHARE = 0.8;
  /** Workers that prepare wait for the next owners of their items during this share of the grace. */
  private static final double HANDOVER_SHARE = 0.5;
  // A leader that has failed campaigns again after a pause, which doubles while it keeps failing.
  private static final double LEADER_PAUSE_MIN = 1;
  private static final double LEADER_PAUSE_MAX = 10;
  /** A leader's work is reported when it has ended this many terms in a row by returning within LEADER_PAUSE_MIN. */
  private static final int SHORT_TERMS_MAX = 3;
  /** The process may end right after a stop, so the log gets this long for its last lines. */
  private static final double LOG_TIMEOUT = 0.5;

  /** A declaration, or a long call of a client. What it throws ends the service. */
  interface Step {
    void take(ServiceRun run) throws InterruptedException;
  }

  /** Makes elect() resign and end. */
  private static final class LeaderFailed extends Exception {
    private static final long serialVersionUID = 1;

    final double ledFor;

    LeaderFailed(double ledFor) {
      this.ledFor = ledFor;
    }
  }

  private final Engine workers;
  /** Leaders have a client of their own, so that they resign at once while the workers still drain. */
  private final Engine leaders;

  private final ConclaveService.Around around;
  private final Queue<Worker> started = new ConcurrentLinkedQueue<>();
  private final Queue<Worker> preparing = new ConcurrentLinkedQueue<>();
  private final Queue<TrackRecord> trackRecords = new ConcurrentLinkedQueue<>();
  /** The queue, pool or election for which each thread is at work. */
  private final Map<Thread, String> working = new ConcurrentHashMap<>();

  /** These are by subject. They complete when the cluster has accepted the declaration, or the worker or candidate. */
  private final Map<String, CompletableFuture<Void>> declared = new ConcurrentHashMap<>();
  private final Map<String, CompletableFuture<Void>> registered = new ConcurrentHashMap<>();
  private volatile boolean hasBeenReady;

  private final AtomicReference<RuntimeException> failure = new AtomicReference<>();
  /** This completes with the time of the request. */
  private final CompletableFuture<Double> stopRequested = new CompletableFuture<>();
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  ServiceRun(Settings settings, ConclaveService.Around around, Duration grace, long keepMillis) {
    this.around = around;
    workers = new Engine(settings);
    leaders = new Engine(settings);
    Runnable supervise = () -> supervise(Clock.seconds(grace), keepMillis);
    Thread supervisor = new Thread(() -> Threads.outlastFullHeap(supervise), "conclave-service");
    supervisor.setDaemon(false);
    supervisor.start();
  }

  static String subject(String kind, String name) {
    return "the " + kind + " '" + name + "'";
  }

  boolean isReady() {
    return hasBeenReady && !isStopping() && trouble().isEmpty();
  }

  /** Returns why a pool's worker is not ready. */
  Optional<String> trouble() {
    return trackRecords.stream().map(TrackRecord::trouble).filter(trouble -> !trouble.isEmpty()).findFirst();
  }

  boolean isStopping() {
    return stopRequested.isDone();
  }

  boolean hasEnded() {
    return ended.isDone();
  }

  Optional<RuntimeException> failure() {
    return Optional.ofNullable(failure.get());
  }

  void requestStop() {
    stopRequested.complete(now());
  }

  void stop() {
    requestStop();
    if (!working.containsKey(Thread.currentThread())) {
      ended.join();
    }
  }

  void awaitEnd() {
    try {
      Threads.await(ended, Clock.NEVER);
    } catch (InterruptedException interrupt) {
      stop();
      Thread.currentThread().interrupt();
    }
  }

  // ---- Steps ----

  void launchAll(Map<String, Step> declarations, Map<String, Step> functions, Set<String> registrations) {
    LOG.log(INFO, "Conclave: the service starts, with " + String.join(", ", functions.keySet()));
    declarations.keySet().forEach(subject -> declared.put(subject, new CompletableFuture<>()));
    registrations.forEach(subject -> registered.put(subject, new CompletableFuture<>()));
    workers.onRegistered = leaders.onRegistered = (kind, name) -> registered.get(subject(kind, name)).complete(null);
    allOf(declared).runAfterBoth(allOf(registered), () -> {
      hasBeenReady = true;
      LOG.log(INFO, "Conclave: the service is ready");
    });
    declarations.forEach((subject, step) -> launch(subject, run -> {
      step.take(run);
      declared.get(subject).complete(null);
    }));
    functions.forEach(this::launch);
  }

  private static CompletableFuture<Void> allOf(Map<String, CompletableFuture<Void>> futures) {
    return CompletableFuture.allOf(futures.values().toArray(CompletableFuture<?>[]::new));
  }

  Declarer newDeclarer() {
    return new Declarer(leaders, stopRequested, () -> leaders.monitor.get(() -> leaders.session(0)));
  }

  /** Keeps a worker from running anything under the settings of the previous release. */
  void awaitDeclaration(String kind, String name, Step ifNone) throws InterruptedException {
    CompletableFuture<Void> declaration = declared.get(subject(kind, name));
    if (declaration == null) {
      ifNone.take(this);
    } else {
      CompletableFuture.anyOf(declaration, stopRequested).join();
    }
  }

  private void launch(String subject, Step step) {
    workers.threads.start(() -> {
      try {
        step.take(this);
      } catch (InterruptedException | RuntimeException | Error error) {
        if (!isStopping()) {
          try {
            failure.compareAndSet(null, error instanceof RuntimeException own ? own : new CompletionException(error));
            LOG.log(ERROR, "Conclave: the service ends, because it cannot go on with " + subject + ": " + error);
          } finally {
            requestStop();
          }
        }
      }
    });
  }

  <G extends Guard> Work<G, Exception> wrap(String source, Work<? super G, Exception> work) {
    return guard -> {
      working.put(Thread.currentThread(), source);
      try {
        around.run(guard, () -> work.run(guard));
      } finally {
        working.remove(Thread.currentThread());
      }
    };
  }

  void await(Function<ConclaveClient, Worker> start) throws InterruptedException {
    await(startUnlessStopping(() -> start.apply(new ConclaveClient(workers))));
  }

  /** The worker starts first, because its session also declares the queues. */
  void runJobs(Map<String, JobRunner.Entry> jobs, QueueOptions options) throws InterruptedException {
    Map<String, Work<Task, Exception>> wrapped = new HashMap<>();
    jobs.forEach((queue, entry) -> wrapped.put(queue, wrap(queue, entry.work())));
    JobRunner runner = new JobRunner(workers, jobs, options, task -> wrapped.get(task.queue()).run(task));
    Optional<Worker> worker = startUnlessStopping(runner::start);
    if (worker.isPresent()) {
      runner.declareQueues(new Declarer(leaders, stopRequested, runner::sessionForDeclarations));
    }
    await(worker);
  }

  private synchronized Optional<Worker> startUnlessStopping(Supplier<Worker> start) {
    if (isStopping()) {
      return Optional.empty();
    }
    Worker worker = start.get();
    started.add(worker);
    return Optional.of(worker);
  }

  private void await(Optional<Worker> worker) throws InterruptedException {
    if (worker.isPresent()) {
      worker.get().await();
    }
    if (!isStopping()) {
      throw new IllegalStateException("the worker has ended, because its executor was shut down");
    }
  }

  /** The preparer may be null. */
  <P> void serve(String pool, int shards, PoolOptions given, Preparer<P> preparer, PreparedWork<? super P> work)
      throws InterruptedException {
    PoolOptions options = given.withRoomFor(shards);
    int room = options.common.capacity();
    if (room < shards) {
      int copies = (shards + room - 1) / room;
      LOG.log(WARNING, "Conclave: the " + shards + " shards of '" + pool + "' need " + copies + " copies with a capacity of " + room);
    }
    TrackRecord trackRecord = new TrackRecord(pool, trouble -> LOG.log(WARNING, "Conclave: the service is not ready: " + trouble));
    trackRecords.add(trackRecord);
    PreparedWork<P> wrapped = (item, prepared) -> this.<Item>wrap(pool, same -> work.run(same, prepared)).run(item);
    await(startUnlessStopping(() -> {
      Worker worker = new PoolRunner<P>(workers, pool, options, trackRecord, preparer, wrapped).start();
      if (preparer != null) {
        preparing.add(worker);
      }
      return worker;
    }));
  }

  void lead(String election, ElectionOptions options, Work<Term, Exception> work) {
    AtomicInteger shortTerms = new AtomicInteger();
    for (double pause = 0; !Threads.awaitUninterruptibly(stopRequested, now() + pause); ) {
      try {
        Candidacy.elect(leaders, election, options, term -> leadFor(term, work, shortTerms));
      } catch (LeaderFailed failed) {
        pause = pause == 0 || failed.ledFor > LEADER_PAUSE_MAX ? LEADER_PAUSE_MIN : Math.min(2 * pause, LEADER_PAUSE_MAX);
      } catch (InterruptedException | OutOfMemoryError passing) {
        // Only the work can have left this interrupt behind.
        pause = LEADER_PAUSE_MIN;
      }
    }
  }

  private static void leadFor(Term term, Work<Term, Exception> work, AtomicInteger shortTerms) throws LeaderFailed {
    double begunAt = now();
    try {
      work.run(term);
      if (now() - begunAt >= LEADER_PAUSE_MIN || term.grant.ending() != null) {
        shortTerms.set(0);
      } else if (shortTerms.incrementAndGet() == SHORT_TERMS_MAX) {
        LOG.log(WARNING, "Conclave: the leader of '" + term.name()
            + "' keeps returning at once, which ends its term. To stay the leader, it must run until it is told to stop");
      }
    } catch (Throwable thrown) {
      if (!term.grant.explains(thrown)) {
        LOG.log(ERROR, "Conclave: the leader of '" + term.name() + "' has failed, so it resigns and campaigns again", thrown);
        throw new LeaderFailed(now() - begunAt);
      }
    }
  }

  // ---- The stop ----

  /** This is repeated if the heap is too full for it. */
  private void supervise(double grace, long keepMillis) {
    double begunAt = stopRequested.join();
    LOG.log(INFO, "Conclave: the service drains, for up to " + grace + " s");
    leaders.close();
    synchronized (this) {
      // A worker that is not listed by now takes no task.
      workers.drain(keepMillis);
    }
    preparing.forEach(worker -> Threads.awaitUninterruptibly(worker.whenEnded(), begunAt + grace * HANDOVER_SHARE));
    preparing.forEach(Worker::stop);
    started.forEach(worker -> Threads.awaitUninterruptibly(worker.whenEnded(), begunAt + grace * DRAIN_SHARE));
    workers.close();
    if (!Threads.awaitUninterruptibly(CompletableFuture.allOf(workers.finished, leaders.finished), begunAt + grace)) {
      reportLateWork(grace);
    }
    double deadline = now() + LOG_TIMEOUT;
    Threads.uninterruptibly(() -> LOG.flush(deadline));
    ended.complete(null);
  }

  /** Says nothing if only the cluster is late, because the sessions then expire. */
  private void reportLateWork(double grace) {
    List<String> late = working.values().stream().distinct().sorted().toList();
    if (!late.isEmpty()) {
      String message = "the grace of " + grace + " s is over, and the work on " + late
          + " has not ended. What it holds is released when it ends, or expires after the process";
      failure.compareAndSet(null, new UnknownOutcomeException("STILL_WORKING", message));
      LOG.log(ERROR, "Conclave: " + message);
    }
  }
}
