package conclave.client;

import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BiConsumer;

/**
 * Runs jobs, and work for queues, pools, elections and cron lines, through outages and deploys. Register them, and then call
 * {@link #run}, or {@link #start} and {@link #stop}. A name can be registered once, and nothing can be changed while the service runs.
 *
 * <pre>{@code
 * new ConclaveService()
 *     .work("emails", task -> send(task.value().text()))
 *     .cron("report", "0 3 * * *", task -> report())
 *     .run();
 * }</pre>
 */
public final class ConclaveService implements AutoCloseable {
  /** A hook for connections, traces and metrics. */
  @FunctionalInterface
  public interface Around {
    /** Is called in place of the work, on its thread, with its Task, Item or Term. It must run {@code next}. */
    void run(Guard guard, Next next) throws Exception;
  }

  /** The work inside a hook. */
  @FunctionalInterface
  public interface Next {
    /** Does the work, and throws what that throws. */
    void run() throws Exception;
  }

  /** A wait for readiness polls at this interval of seconds, so that it can begin before the start. */
  private static final double READY_INTERVAL = 0.01;

  private static final int JOBS_AT_ONCE = 8;

  private final ClientBuilder clients;
  // These are by subject, such as "the queue 'emails'".
  private final Map<String, ServiceRun.Step> declarations = new LinkedHashMap<>();
  private final Map<String, ServiceRun.Step> functions = new LinkedHashMap<>();
  /** The subjects of the functions' workers and candidates. */
  private final Set<String> registrations = new HashSet<>();

  /** These are by queue. */
  private final Map<String, JobRunner.Entry> jobs = new LinkedHashMap<>();

  private QueueOptions jobWorker = QueueOptions.defaults().atOnce(JOBS_AT_ONCE);
  private final Map<String, Integer> shardsByPool = new ConcurrentHashMap<>();
  /** Kubernetes kills a process 30 seconds after SIGTERM. */
  private Duration grace = Duration.ofSeconds(25);

  private long keepMillis;
  private Around around = (guard, next) -> next.run();
  private volatile ServiceRun latest;

  /** Makes a service for the cluster of {@link ConclaveClient#connect()}. */
  public ConclaveService() {
    this(ConclaveClient.builder());
  }

  /** Makes a service that connects anew with these options at each start. */
  public ConclaveService(ClientBuilder clients) {
    this.clients = Objects.requireNonNull(clients);
  }

  /** Sets the time for the whole stop, 25 seconds by default. Tasks may finish during four fifths of it, and are then interrupted. */
  public ConclaveService grace(Duration time) {
    return change(() -> grace = Checks.between("grace", time, Duration.ofMillis(1), Limits.TTL_MAX));
  }

  /** Has the items of a named worker reserved at a stop. See {@link Worker#drain(Duration)}. */
  public ConclaveService keep(Duration time) {
    return change(() -> keepMillis = Worker.keepMillis(time));
  }

  /** Sets the one hook around all work. */
  public ConclaveService around(Around hook) {
    return change(() -> around = Objects.requireNonNull(hook));
  }

  /** Sets the options of the one worker for all jobs without {@link Job#atOnce}. Without this call, it runs eight tasks at once. */
  public ConclaveService jobWorker(QueueOptions options) {
    return change(() -> jobWorker = Objects.requireNonNull(options));
  }

  // ---- Registration ----

  /**
   * Registers the function of a job, and declares the job's queue. All jobs share one session and the limit of {@link #jobWorker}, and take
   * turns, except those with {@link Job#atOnce}. A service takes and declares only the jobs that it has registered.
   */
  public <A, R> ConclaveService job(Job<A, R> job, Job.Function<? super A, ? extends R> function) {
    Objects.requireNonNull(function, "function");
    String subject = ServiceRun.subject("queue", job.queue());
    return change(() -> {
      if (jobs.containsKey(job.queue()) || functions.containsKey(subject) || declarations.containsKey(subject)) {
        throw registeredTwice(subject);
      }
      if (jobs.size() == Limits.QUEUES_IN_TURNS_MAX) {
        throw new IllegalArgumentException("a service has at most " + Limits.QUEUES_IN_TURNS_MAX + " jobs");
      }
      jobs.put(job.queue(), new JobRunner.Entry(job, task -> job.run(function, task)));
    });
  }

  /** Like {@link #job}, for a function that returns nothing. */
  public <A> ConclaveService voidJob(Job<A, Void> job, Job.VoidFunction<? super A> function) {
    Objects.requireNonNull(function, "function");
    return job(job, (arguments, task) -> {
      function.run(arguments, task);
      return null;
    });
  }

  /** Registers the work for a queue's tasks, one at a time. */
  public ConclaveService work(String queue, Work<? super Task, Exception> work) {
    return work(queue, QueueOptions.defaults(), work);
  }

  /** Registers the work for a queue's tasks, as in {@link ConclaveClient#work(String, QueueOptions, Work)}. */
  public ConclaveService work(String queue, QueueOptions options, Work<? super Task, Exception> work) {
    return work(List.of(queue), options, work);
  }

  /** Registers the work for several queues, which share {@code atOnce}. One is served only while those before it have nothing. */
  public ConclaveService work(List<String> queues, QueueOptions options, Work<? super Task, Exception> work) {
    require(options, work);
    List<String> names = queues.stream().map(Checks::name).toList();
    if (names.isEmpty()) {
      throw new IllegalArgumentException("the list of queues is empty");
    }
    return registerFunction("queue", names.get(0), run -> {
      for (String queue : names) {
        run.awaitDeclaration("queue", queue, same -> same.newDeclarer().declareQueue(queue, QueueSettings.none()));
      }
      run.await(client -> client.work(names, options, run.wrap(String.join(", ", names), work)));
    });
  }

  /** Registers the work for a pool's items, with the default options. */
  public ConclaveService serve(String pool, Work<? super Item, Exception> work) {
    return serve(pool, PoolOptions.defaults(), work);
  }

  /**
   * Registers the work for a pool's items, as in {@link ConclaveClient#serve}. It creates the pool if that is missing at the start. Unless
   * the options have a capacity or an executor, one copy can serve all shards of {@link #declarePool}, up to 4,000.
   */
  public ConclaveService serve(String pool, PoolOptions options, Work<? super Item, Exception> work) {
    return registerPool(pool, options, null, PoolRunner.withoutPreparing(work));
  }

  /**
   * Like {@link #serve(String, PoolOptions, Work)}, but an item is prepared first, if possible while its previous owner still serves it.
   * At a stop, each item is served until its next owner has prepared it, for up to half of the grace.
   */
  public <P> ConclaveService serve(String pool, PoolOptions options, Preparer<P> preparer, PreparedWork<? super P> work) {
    return registerPool(pool, options, Objects.requireNonNull(preparer, "preparer"), work);
  }

  private <P> ConclaveService registerPool(String pool, PoolOptions options, Preparer<P> preparer, PreparedWork<? super P> work) {
    require(options, work);
    return registerFunction("pool", pool, run -> {
      run.awaitDeclaration("pool", pool, same -> same.newDeclarer().declarePool(pool, 0, Pools.Settings.none()));
      run.serve(pool, shardsByPool.getOrDefault(pool, 0), options, preparer, work);
    });
  }

  /** Registers the work for each term of an election, with the default options. */
  public ConclaveService lead(String election, Work<? super Term, Exception> work) {
    return lead(election, ElectionOptions.defaults(), work);
  }

  /** Registers the work for each term of an election. If it throws, the service logs that, resigns, pauses and campaigns again. */
  public ConclaveService lead(String election, ElectionOptions options, Work<? super Term, Exception> work) {
    require(options, work);
    return registerFunction("election", election, run -> run.lead(election, options, run.wrap(election, work)));
  }

  /** Registers the work for a schedule's runs, which are the tasks of a queue with the same name. */
  public ConclaveService cron(String name, String expression, Work<? super Task, Exception> work) {
    return cron(name, ScheduleSettings.of(expression, name), QueueOptions.defaults(), work);
  }

  /**
   * Registers a schedule, and the work for its queue. The leader of the election {@code NAME.declarer} declares the line, so an edit takes
   * effect at the latest when the old release is gone. The schedule keeps its pause, and each setting that the line does not set.
   */
  public ConclaveService cron(String name, ScheduleSettings line, QueueOptions options, Work<? super Task, Exception> work) {
    return work(line.queue(), options, work).schedule(name, line);
  }

  /** Registers a schedule that enqueues this call, which must have no options. See {@link #schedule(String, ScheduleSettings)}. */
  public ConclaveService schedule(String name, String expression, JobCall<?> call) {
    return schedule(name, ScheduleSettings.of(expression, call));
  }

  /** Registers a schedule as {@link #cron(String, ScheduleSettings, QueueOptions, Work)} does, but no work. Any service may run that. */
  public ConclaveService schedule(String name, ScheduleSettings line) {
    Objects.requireNonNull(line);
    register(functions, "schedule", name, run -> run.newDeclarer().keepSchedule(name, line));
    return change(() -> registrations.add(ServiceRun.subject("election", name + ".declarer")));
  }

  /**
   * Has the service create a queue before it works on it. Whoever changed a setting last wins: an edit here takes effect at the latest when
   * the old release is gone, and an operator's change lasts until that value is edited.
   */
  public ConclaveService declareQueue(String queue, QueueSettings settings) {
    Objects.requireNonNull(settings);
    return register(declarations, "queue", queue, run -> run.newDeclarer().declareQueue(queue, settings));
  }

  /** Like {@link #declareQueue}, with the arguments of {@link Pools#create(String, int, Pools.Settings)}. */
  public ConclaveService declarePool(String pool, int shards, Pools.Settings settings) {
    Objects.requireNonNull(settings);
    Checks.count("shards", shards, 0, Limits.SHARDS_MAX);
    register(declarations, "pool", pool, run -> run.newDeclarer().declarePool(pool, shards, settings));
    return change(() -> shardsByPool.put(pool, shards));
  }

  private static void require(Object options, Object work) {
    Objects.requireNonNull(options, "options");
    Objects.requireNonNull(work, "work");
  }

  private ConclaveService registerFunction(String kind, String name, ServiceRun.Step step) {
    register(functions, kind, name, step);
    return change(() -> registrations.add(ServiceRun.subject(kind, name)));
  }

  private ConclaveService register(Map<String, ServiceRun.Step> steps, String kind, String name, ServiceRun.Step step) {
    String subject = ServiceRun.subject(kind, Checks.name(name));
    return change(() -> {
      if ((kind.equals("queue") && jobs.containsKey(name)) || steps.putIfAbsent(subject, step) != null) {
        throw registeredTwice(subject);
      }
    });
  }

  private static IllegalArgumentException registeredTwice(String subject) {
    return new IllegalArgumentException(subject + " is registered twice");
  }

  private synchronized ConclaveService change(Runnable change) {
    checkStopped();
    change.run();
    return this;
  }

  private void checkStopped() {
    if (latest != null && !latest.hasEnded()) {
      throw new IllegalStateException("the service is already running");
    }
  }

  // ---- Running ----

  /**
   * Runs until SIGTERM, SIGINT, {@link #stop} or an interrupt, whose status it keeps. A second signal ends the process.
   *
   * @throws ConclaveException the {@link #failure}, if there is one
   */
  public void run() {
    ServiceRun run = newRun();
    Signals signals = new Signals(run::requestStop, run::stop);
    try (signals) {
      launch(run);
      run.awaitEnd();
    }
    run.failure().ifPresent(failure -> {
      throw failure;
    });
  }

  /** Starts in the background, without waiting for the cluster. It leaves the signals alone, and keeps the JVM alive until it has ended. */
  public void start() {
    launch(newRun());
  }

  private synchronized ServiceRun newRun() {
    checkStopped();
    if (functions.isEmpty() && jobs.isEmpty()) {
      throw new IllegalStateException("the service has nothing to do: call job(), work(), serve(), lead() or cron() first");
    }
    latest = new ServiceRun(clients.settings(), around, grace, keepMillis);
    return latest;
  }

  private synchronized void launch(ServiceRun run) {
    Map<String, ServiceRun.Step> steps = new LinkedHashMap<>(functions);
    Set<String> expected = new HashSet<>(registrations);
    BiConsumer<Map<String, JobRunner.Entry>, QueueOptions> addWorker = (entries, options) -> {
      String first = entries.keySet().iterator().next();
      expected.add(ServiceRun.subject("queue", first));
      steps.put(entries.size() == 1 ? ServiceRun.subject("job", first) : "its " + entries.size() + " jobs",
          same -> same.runJobs(entries, options));
    };
    Map<String, JobRunner.Entry> sharing = new LinkedHashMap<>();
    jobs.forEach((queue, entry) -> {
      if (entry.job().atOnce == 0) {
        sharing.put(queue, entry);
      } else {
        addWorker.accept(Map.of(queue, entry), jobWorker.atOnce(entry.job().atOnce));
      }
    });
    if (!sharing.isEmpty()) {
      addWorker.accept(sharing, jobWorker);
    }
    run.launchAll(declarations, steps, expected);
  }

  /**
   * Resigns, hands over the items and lets the tasks finish, all within the grace. The service can then start again. Work that has not
   * ended keeps what it holds until it does. The service's own work may call this, and then does not wait.
   */
  public void stop() {
    ServiceRun run = latest;
    if (run != null) {
      run.stop();
    }
  }

  /** Calls {@link #stop}. */
  @Override
  public void close() {
    stop();
  }

  /** Returns true from the start until the service stops or fails. It stays true in an outage, which no restart would mend. */
  public boolean isHealthy() {
    ServiceRun run = latest;
    return run != null && !run.isStopping();
  }

  /**
   * Returns true once all parts are declared and registered, until the service stops or fails. It needs no term, item or task, and an
   * outage does not take it back. It is false while a pool's worker has failed three items, and has never kept one for 10 seconds.
   * It is also false while the worker owns items, and has yet to prepare its first one.
   */
  public boolean isReady() {
    ServiceRun run = latest;
    return run != null && run.isReady();
  }

  /**
   * Waits until {@link #isReady}, also for a first start on another thread.
   *
   * @throws ConclaveException TIMED_OUT after the limit, and the {@link #failure} or CLIENT_CLOSED if the service has ended
   */
  public void awaitReady(Duration limit) throws InterruptedException {
    double deadline = Clock.now() + Clock.seconds(limit);
    while (!isReady()) {
      ServiceRun run = latest;
      if (run != null && run.isStopping()) {
        throw run.failure().orElseGet(() -> new RejectedException("CLIENT_CLOSED", "the service has stopped"));
      }
      if (Clock.now() >= deadline) {
        String why = Optional.ofNullable(run).flatMap(ServiceRun::trouble).map(trouble -> ": " + trouble).orElse("");
        throw new NotAppliedException("TIMED_OUT", "the service is not ready after " + Clock.seconds(limit) + " s" + why);
      }
      Threads.sleep(READY_INTERVAL);
    }
  }

  /** Returns what has ended the service since its last start, such as a missing permission, or STILL_WORKING after the grace. */
  public Optional<RuntimeException> failure() {
    return Optional.ofNullable(latest).flatMap(ServiceRun::failure);
  }
}
