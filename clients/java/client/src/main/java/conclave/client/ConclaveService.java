package conclave.client;

import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;

/**
 * Runs work for queues, pools, elections and cron lines, through outages and deploys. Register the work, and then call {@link #run}, or
 * {@link #start} and {@link #stop}. A name can be registered once, and nothing can be changed while the service runs.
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

  private final ClientBuilder clients;
  // These are by subject, such as "the queue 'emails'".
  private final Map<String, ServiceRun.Step> declarations = new LinkedHashMap<>();
  private final Map<String, ServiceRun.Step> functions = new LinkedHashMap<>();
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

  // ---- Registration ----

  /** Registers the work for a queue's tasks, one at a time. */
  public ConclaveService work(String queue, Work<? super Task, Exception> work) {
    return work(queue, QueueOptions.defaults(), work);
  }

  /** Registers the work for a queue's tasks, as in {@link ConclaveClient#work(String, QueueOptions, Work)}. */
  public ConclaveService work(String queue, QueueOptions options, Work<? super Task, Exception> work) {
    require(options, work);
    return register(functions, "queue", queue, run -> run.await(client -> client.work(queue, options, run.wrap(queue, work))));
  }

  /** Registers the work for a pool's items, with the default options. */
  public ConclaveService serve(String pool, Work<? super Item, Exception> work) {
    return serve(pool, PoolOptions.defaults(), work);
  }

  /** Registers the work for a pool's items, as in {@link ConclaveClient#serve}. It creates the pool if that is missing at the start. */
  public ConclaveService serve(String pool, PoolOptions options, Work<? super Item, Exception> work) {
    require(options, work);
    return register(functions, "pool", pool, run -> {
      run.declarer.ensurePool(pool);
      run.await(client -> client.serve(pool, options, run.wrap(pool, work)));
    });
  }

  /** Registers the work for each term of an election, with the default options. */
  public ConclaveService lead(String election, Work<? super Term, Exception> work) {
    return lead(election, ElectionOptions.defaults(), work);
  }

  /** Registers the work for each term of an election. If it throws, the service logs that, resigns, pauses and campaigns again. */
  public ConclaveService lead(String election, ElectionOptions options, Work<? super Term, Exception> work) {
    require(options, work);
    return register(functions, "election", election, run -> run.lead(election, options, run.wrap(election, work)));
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
    work(line.queue(), options, work);
    return register(functions, "schedule", name, run -> run.declarer.keepSchedule(name, line));
  }

  /** Has the service create a queue before it works on it. One with other settings is logged, and used as it is. */
  public ConclaveService declareQueue(String queue, QueueSettings settings) {
    Objects.requireNonNull(settings);
    return register(declarations, "queue", queue, run -> run.declarer.declareQueue(queue, settings));
  }

  /** Like {@link #declareQueue}, with the arguments of {@link Pools#create(String, int, Pools.Settings)}. */
  public ConclaveService declarePool(String pool, int shards, Pools.Settings settings) {
    Objects.requireNonNull(settings);
    Checks.count("shards", shards, 0, Limits.SHARDS_MAX);
    return register(declarations, "pool", pool, run -> run.declarer.declarePool(pool, shards, settings));
  }

  private static void require(Object options, Work<?, ?> work) {
    Objects.requireNonNull(options, "options");
    Objects.requireNonNull(work, "work");
  }

  private ConclaveService register(Map<String, ServiceRun.Step> steps, String kind, String name, ServiceRun.Step step) {
    String subject = "the " + kind + " '" + Checks.name(name) + "'";
    return change(() -> {
      if (steps.putIfAbsent(subject, step) != null) {
        throw new IllegalArgumentException(subject + " is registered twice");
      }
    });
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
    if (functions.isEmpty()) {
      throw new IllegalStateException("the service has nothing to do: call work(), serve(), lead() or cron() first");
    }
    latest = new ServiceRun(clients.settings(), around, grace, keepMillis);
    return latest;
  }

  private synchronized void launch(ServiceRun run) {
    Map<String, ServiceRun.Step> steps = new LinkedHashMap<>(declarations);
    functions.forEach((subject, step) -> steps.merge(subject, step, ServiceRun.Step::andThen));
    steps.forEach(run::launch);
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

  /** Returns what has ended the service since its last start, such as a missing permission, or STILL_WORKING after the grace. */
  public Optional<RuntimeException> failure() {
    return Optional.ofNullable(latest).flatMap(ServiceRun::failure);
  }
}
