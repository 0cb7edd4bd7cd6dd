package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import conclave.client.Batch;
import conclave.client.Bytes;
import conclave.client.Change;
import conclave.client.ClientBuilder;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.ConclaveService;
import conclave.client.DoNotRetryException;
import conclave.client.ElectionOptions;
import conclave.client.GroupWatch;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.Job;
import conclave.client.KeyWatch;
import conclave.client.Keys;
import conclave.client.Leader;
import conclave.client.LeaderWatch;
import conclave.client.Leadership;
import conclave.client.LockOptions;
import conclave.client.LostException;
import conclave.client.Membership;
import conclave.client.NewTask;
import conclave.client.NotAcquiredException;
import conclave.client.NotAppliedException;
import conclave.client.Offer;
import conclave.client.PoolOptions;
import conclave.client.Preparer;
import conclave.client.QueueOptions;
import conclave.client.RejectedException;
import conclave.client.RetryAfterException;
import conclave.client.Router;
import conclave.client.ScheduleSettings;
import conclave.client.Schedules;
import conclave.client.Task;
import conclave.client.TaskDeadException;
import conclave.client.View;
import conclave.client.Worker;
import conclave.client.wire.Json;
import conclave.client.wire.Message;
import conclave.jackson.JacksonCodec;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.stream.LongStream;

/** The driver for clients/conformance/runner.py: Driver ENDPOINTS TTL_MS TIMEOUT_MS. */
final class Driver {
  private static final long STEP_NANOS = 1_000_000;
  /** After a failed check, a hold waits this many seconds for its interrupt. */
  private static final double INTERRUPT_TIMEOUT = 2;

  /** How a hold has ended. */
  private enum End {
    UNLOCKED,
    STOPPED,
    /** Something else than the library has interrupted it. */
    INTERRUPTED
  }

  record Addends(long a, Long b) {
    Addends {
      b = b == null ? 1 : b;
    }
  }

  record Sum(long sum) {}

  private final ClientBuilder settings;
  private final ConclaveClient client;
  private final CompletableFuture<Void> draining = new CompletableFuture<>();
  private final FaultInjector faults = new FaultInjector();
  private final Map<String, Router> routers = new ConcurrentHashMap<>();
  private final Set<String> innerLocks = ConcurrentHashMap.newKeySet();
  private volatile ConclaveService preparing;
  private volatile boolean isSick;
  private volatile CompletableFuture<Void> nextUnlock = new CompletableFuture<>();

  private Driver(ClientBuilder settings) {
    this.settings = settings;
    client = settings.build();
  }

  public static void main(String[] arguments) throws IOException {
    Driver driver = new Driver(ConclaveClient.builder().endpoints(arguments[0]).ttl(Duration.ofMillis(Long.parseLong(arguments[1])))
        .timeout(Duration.ofMillis(Long.parseLong(arguments[2]))));
    try (driver.client) {
      new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().map(Json::parse).forEach(driver::start);
      driver.faults.heal();
      driver.unlock();
      driver.draining.complete(null);
    } finally {
      driver.faults.executor().shutdown();
    }
  }

  private void start(Message command) {
    CompletableFuture<Void> unlocked = nextUnlock;
    String name = command.text("name");
    switch (command.text("do")) {
      case "unlock" -> unlock();
      case "drain" -> {
        client.drain();
        draining.complete(null);
      }
      default -> new Thread(() -> {
        try {
          run(command, name, unlocked);
        } catch (ConclaveException error) {
          tellFailure(name, error);
        } catch (IllegalArgumentException error) {
          tell("failed", name, "reason", "INVALID_OPTIONS", "kind", "rejected");
        } catch (InterruptedException interrupt) {
          throw new AssertionError("an interrupt has outlived its cause", interrupt);
        }
      }).start();
    }
  }

  private void unlock() {
    CompletableFuture<Void> unlocked = nextUnlock;
    nextUnlock = new CompletableFuture<>();
    unlocked.complete(null);
  }

  private void run(Message command, String name, CompletableFuture<Void> unlocked) throws InterruptedException {
    String value = command.text("value");
    BooleanSupplier isUnlocked = unlocked::isDone;
    switch (command.text("do") + (command.has("many") ? " many" : "")) {
      case "lock" -> lock(command, name, isUnlocked);
      case "lock many" -> lockMany(command, name, unlocked);
      case "enqueue many" -> tellMany(name, LongStream.range(0, command.number("many"))
          .mapToObj(i -> client.batch(name).add(NewTask.of(value).named(command.text("task") + i)).commitAsync()).toList());
      case "sicken" -> sicken(command, name);
      case "heal" -> {
        faults.heal();
        isSick = false;
        tell("healed", name);
      }
      case "elect" -> elect(name, ElectionOptions.defaults().value(value).priority((int) command.number("priority")), isUnlocked);
      case "leader" -> tellLeader(name, client.leader(name));
      case "join" -> join(name, client.join(name, command.text("member"), value), isUnlocked);
      case "watch" -> watch(name);
      case "watch_keys" -> watchKeys(command, name);
      case "observe" -> observe(name);
      case "get_prefix" -> {
        Keys found = client.getPrefix(name);
        Message keys = new Message();
        found.keyValues().forEach(each -> keys.set(each.key().text(), each.value().text()));
        tell("keys", name, "keys", keys, "revision", found.revision());
      }
      case "delete_prefix" -> tell("deleted", name, "count", client.deletePrefix(name));
      case "serve" -> {
        PoolOptions options = command.has("worker") ? PoolOptions.defaults().name(command.text("worker")) : PoolOptions.defaults();
        client.serve(name, options.executor(faults.executor()), item -> hold(item.key(), item, () -> false, 0)).await();
        tell("returned", name);
      }
      case "serve_prepared" -> servePrepared(command, name);
      case "ready" -> tell("ready", name, "is_ready", preparing.isReady());
      case "route" -> route(command, name);
      case "work" -> {
        QueueOptions options = QueueOptions.defaults().atOnce((int) Math.max(1, command.number("at_once"))).executor(faults.executor());
        CompletableFuture<Worker> worker = new CompletableFuture<>();
        worker.complete(client.work(name, options, task -> runTask(task, worker.join())));
        worker.join().await();
        tell("returned", name);
      }
      case "enqueue" -> {
        Map<String, String> headers = new LinkedHashMap<>();
        command.message("headers").fields().forEach((header, text) -> headers.put(header, text.toString()));
        NewTask task = NewTask.of(value).headers(headers);
        Batch batch = client.batch(name).add(task.named(command.text("task")));
        for (int number = 1; number < command.number("together"); number++) {
          batch.add(task.named(command.text("task") + number));
        }
        tell("enqueued", name, "result", (command.flag("if_absent") ? batch.ifAbsent() : batch).commit().get(0).result().name());
      }
      case "outcome" -> tellOutcome(name, command.text("task"), Duration.ofMillis(command.number("wait_ms")));
      case "work_add" -> {
        try (ConclaveService service = new ConclaveService(settings)) {
          service.job(addOn(name), (addends, task) -> new Sum(addends.a() + addends.b())).start();
          draining.join();
        }
        tell("returned", name);
      }
      case "call_add" -> tell("sum", name, "sum",
          client.enqueue(addOn(name), new Addends(command.number("a"), command.number("b"))).result(Duration.ofMinutes(1)).sum());
      case "work_values" -> {
        try (ConclaveService service = new ConclaveService(settings)) {
          ValueJobs.handle(service, name);
          service.start();
          draining.join();
        }
        tell("returned", name);
      }
      case "call_value" -> {
        try {
          tell("value", name, "text", ValueJobs.call(client, command.text("queue"), command.text("how"), command.text("value")));
        } catch (RuntimeException error) {
          tell("value", name, "error", error.toString());
        }
      }
      case "work_family" -> {
        try (ConclaveService service = new ConclaveService(settings)) {
          new FamilyJobs(client, name).handle(service, command.list("only", String.class));
          service.start();
          draining.join();
        }
        tell("returned", name);
      }
      case "call_family" -> tellEnqueued(name, new FamilyJobs(client, name).callFamily(command));
      case "call_job" -> tellEnqueued(name, new FamilyJobs(client, name).callJob(command));
      case "create_schedule" -> createSchedule(command, name);
      case "describe_schedule" -> describeSchedule(name);
      case "list_schedules" -> listSchedules(name);
      case "run_schedule" -> tell("schedule", name, "task", client.schedules().run(name));
      case "pause_schedule" -> changeSchedule(name, () -> client.schedules().pause(name));
      case "resume_schedule" -> changeSchedule(name, () -> client.schedules().resume(name));
      case "delete_schedule" -> changeSchedule(name, () -> client.schedules().delete(name));
      case "put" -> {
        put(name, value, command.number("timeout_ms"));
      }
      default -> throw new UnsupportedOperationException("unknown command " + command);
    }
  }

  private void servePrepared(Message command, String pool) {
    Preparer<String> preparer = new Preparer<>() {
      @Override
      public String prepare(Offer offer) throws InterruptedException {
        tell("preparing", offer.key());
        if (command.flag("fails") || (command.has("fails_until") && !exists(command.text("fails_until")))) {
          throw new IllegalStateException("as told");
        }
        try {
          awaitKey(command.text("gate", ""));
        } catch (InterruptedException interrupt) {
          tell("cancelled", offer.key());
          throw interrupt;
        }
        tell("prepared", offer.key());
        return offer.name();
      }

      @Override
      public void discard(String unused) {
        tell("freed", pool + "/" + unused);
      }
    };
    PoolOptions options = PoolOptions.defaults().name(command.text("worker")).address(command.text("address", ""));
    try (ConclaveService service = new ConclaveService(settings)) {
      preparing = service;
      service.serve(pool, options, preparer, (item, prepared) -> {
        hold(item.key(), item, () -> false, Message.of("prepared", prepared));
        awaitKey(command.text("stop_gate", ""));
      }).start();
      draining.join();
    }
    tell("returned", pool);
  }

  private void awaitKey(String key) throws InterruptedException {
    while (!key.isEmpty() && !exists(key)) {
      Thread.sleep(20);
    }
  }

  private boolean exists(String key) {
    try {
      return client.get(key).isPresent();
    } catch (ConclaveException unknown) {
      return false;
    }
  }

  private void route(Message command, String pool) throws InterruptedException {
    Router router = routers.computeIfAbsent(pool, client::route);
    Duration limit = Duration.ofMillis(command.number("wait_ms"));
    Optional<Router.Owner> found = command.has("item") ? router.owner(command.text("item"), limit, command.number("after"))
        : router.ownerOfShard((int) command.number("shard"), limit, command.number("after"));
    Router.Owner owner = found.orElse(new Router.Owner("", Bytes.EMPTY, 0));
    tell("owner", pool, "worker", owner.worker(), "address", owner.address().text(), "token", owner.token());
  }

  private static Job<Addends, Sum> addOn(String queue) {
    return Job.of(queue, Addends.class, new JacksonCodec()).returning(Sum.class, Duration.ofHours(1));
  }

  private static void tellEnqueued(String name, boolean isNew) {
    tell("enqueued", name, "result", isNew ? "ENQUEUED" : "ALREADY_THERE");
  }

  private void tellOutcome(String queue, String task, Duration limit) throws InterruptedException {
    try {
      tell("outcome", queue, "task", task, "reason", "", "result", client.taskResult(queue, task, limit).text());
    } catch (TaskDeadException dead) {
      tell("outcome", queue, "task", task, "reason", dead.reason(), "error", dead.error(), "stack_trace", dead.taskStackTrace());
    } catch (ConclaveException error) {
      tell("outcome", queue, "task", task, "reason", error.reason());
    }
  }

  private void createSchedule(Message command, String name) {
    ScheduleSettings settings = ScheduleSettings.of(command.text("expression"), command.text("queue")).value(command.text("value", ""))
        .timeZone(command.text("time_zone", "UTC")).lateMax(Duration.ofMillis(command.number("late_max_ms")))
        .allowOverlap(command.flag("allow_overlap")).startWithin(Duration.ofMillis(command.number("start_within_ms")));
    Schedules schedules = client.schedules();
    tell("schedule", name, "is_new", command.flag("replace") ? schedules.replace(name, settings) : schedules.create(name, settings));
  }

  private void changeSchedule(String name, Runnable change) {
    change.run();
    tell("schedule", name);
  }

  private void listSchedules(String prefix) {
    tell("schedule", prefix, "found", client.schedules().list(prefix).stream().map(each -> each.description().name() + " "
        + each.description().settings().startWithin().toMillis() + " " + each.lastState().orElse("")).toList());
  }

  private void describeSchedule(String name) {
    Schedules.Description schedule = client.schedules().describe(name);
    ScheduleSettings settings = schedule.settings();
    Message skipped = new Message();
    schedule.skipped().forEach(skipped::set);
    tell("schedule", name, "expression", settings.expression(), "time_zone", settings.timeZone(), "queue", settings.queue(),
        "value", settings.value().text(), "late_max_ms", settings.lateMax().toMillis(), "allow_overlap", settings.allowOverlap(),
        "paused", schedule.paused(), "next", schedule.next().stream().map(Instant::getEpochSecond).toList(),
        "last", schedule.last().orElse(Instant.EPOCH).getEpochSecond(), "runs", schedule.runs(), "skipped", skipped);
  }

  private void sicken(Message command, String name) {
    isSick = true;
    switch (command.text("how")) {
      case "log" -> faults.infectLog(faults.blocking());
      case "callback" -> FaultInjector.infectCallbacks(client, name, faults.blocking());
      case "throwing" -> {
        faults.infectLog(FaultInjector::throwAnError);
        FaultInjector.infectCallbacks(client, name, FaultInjector::throwAnError);
      }
      case "heap" -> faults.fillHeap(command.number("ms"));
      case "executor" -> faults.executor().shutdownNow();
      default -> throw new UnsupportedOperationException("unknown sickness " + command);
    }
    tell("sick", name);
  }

  /** A caller with a deadline of its own stops waiting for the future. */
  private void put(String name, String value, long timeoutMillis) {
    if (timeoutMillis == 0) {
      client.put(name, value);
      tell("stored", name);
      return;
    }
    Throwable failure = failureOf(client.txn().put(name, value).commitAsync().orTimeout(timeoutMillis, MILLISECONDS));
    if (failure == null) {
      tell("stored", name);
    } else if (failure instanceof ConclaveException error) {
      tellFailure(name, error);
    } else {
      tell("failed", name, "reason", "TIMED_OUT", "kind", "unknown");
    }
  }

  private void lockMany(Message command, String name, CompletableFuture<Void> unlocked) {
    LockOptions options = LockOptions.defaults().atOnce((int) Math.max(1, command.number("at_once")));
    List<CompletableFuture<Held>> locks =
        LongStream.range(0, command.number("many")).mapToObj(i -> client.lockAsync(name + "/" + i, options)).toList();
    unlocked.thenRun(() -> locks.forEach(lock -> lock.cancel(false)));
    tellMany(name, locks);
    unlocked.join();
    ExecutorService releasers = Executors.newFixedThreadPool(32);
    locks.stream().map(lock -> lock.thenAcceptAsync(Held::close, releasers)).toList().forEach(Driver::failureOf);
    releasers.shutdown();
    tell("released", name);
  }

  private static void tellMany(String name, List<? extends CompletableFuture<?>> calls) {
    Message errors = new Message();
    int granted = 0;
    for (CompletableFuture<?> call : calls) {
      Throwable failure = failureOf(call);
      if (failure == null) {
        granted++;
      } else {
        String reason =
            failure instanceof ConclaveException error ? error.reason() : call.isCancelled() ? "CANCELLED" : failure.toString();
        errors.set(reason, errors.number(reason) + 1);
      }
    }
    tell("many", name, "granted", granted, "errors", errors);
  }

  /** Waits for the call, and returns null if it has succeeded. */
  private static Throwable failureOf(CompletableFuture<?> call) {
    return call.handle((result, failure) -> failure instanceof CompletionException ? failure.getCause() : failure).join();
  }

  private void lock(Message command, String name, BooleanSupplier isUnlocked) throws InterruptedException {
    LockOptions options = LockOptions.defaults().atOnce((int) Math.max(1, command.number("at_once")));
    options = command.flag("shared") ? options.shared() : options;
    options = command.has("wait_ms") ? options.waitAtMost(Duration.ofMillis(command.number("wait_ms"))) : options;
    for (long round = 0; round < Math.max(1, command.number("times")); round++) {
      try (Held held = client.lock(name, options)) {
        hold(name, held, command.has("times") ? () -> true : isUnlocked, 0);
        if (command.has("then_delete_prefix")) {
          deletePrefixUnder(held, command.text("then_delete_prefix"));
        }
        if (command.has("then_put")) {
          putUnder(held, command.text("then_put"));
        }
      } catch (LostException reportedByHold) {
        // The hold has told why it ended.
      }
    }
  }

  private void deletePrefixUnder(Held held, String prefix) {
    try {
      tell("deleted", prefix, "count", client.deletePrefix(prefix, held));
    } catch (ConclaveException error) {
      tellFailure(prefix, error);
    }
  }

  private void putUnder(Held held, String key) {
    try {
      client.put(key, "", held);
      tell("stored", key);
    } catch (ConclaveException error) {
      tellFailure(key, error);
    }
  }

  private void elect(String name, ElectionOptions options, BooleanSupplier isUnlocked) throws InterruptedException {
    try {
      client.elect(name, options, term -> {
        if (hold(name, term, isUnlocked, 0) == End.UNLOCKED) {
          throw new CancellationException();
        }
      });
    } catch (CancellationException resigned) {
      // This is how a leader ends its campaign.
    }
  }

  private static void join(String name, Membership membership, BooleanSupplier isUnlocked) throws InterruptedException {
    try (membership) {
      tell("joined", name);
      while (!isUnlocked.getAsBoolean()) {
        Thread.sleep(1);
      }
    }
    tell("left", name);
  }

  private void watch(String name) throws InterruptedException {
    try (GroupWatch watch = client.watchGroup(name)) {
      for (Optional<View> view = watch.next(); view.isPresent(); view = watch.next()) {
        Message members = new Message();
        view.get().members().forEach(member -> members.set(member.name(), member.value().text()));
        tell("view", name, "members", members);
      }
    }
  }

  private void watchKeys(Message command, String name) throws InterruptedException {
    KeyWatch watch;
    if (command.has("after")) {
      watch = command.flag("prefix") ? client.watchPrefix(name, command.number("after")) : client.watch(name, command.number("after"));
    } else {
      watch = command.flag("prefix") ? client.watchPrefix(name) : client.watch(name);
    }
    try (watch) {
      tell("watching", name);
      for (Optional<Change> next = watch.next(); next.isPresent(); next = watch.next()) {
        Change change = next.get();
        tell("change", name, "key", change.key().text(), "value", change.value().text(), "deleted", change.isDeleted(),
            "revision", change.revision());
      }
    }
  }

  private void observe(String name) throws InterruptedException {
    try (LeaderWatch watch = client.observe(name)) {
      for (Optional<Leadership> next = watch.next(); next.isPresent(); next = watch.next()) {
        tellLeader(name, next.get().leader());
      }
    }
  }

  private static void tellLeader(String name, Optional<Leader> found) {
    Leader leader = found.orElse(new Leader(0, Bytes.EMPTY));
    tell("leader", name, "token", leader.token(), "value", leader.value().text());
  }

  private void swallowLoss(String lock) throws InterruptedException {
    try (Held held = client.lock(lock)) {
      hold(lock, held, () -> false, 0);
    } catch (LostException _) {
      // The task returns as if it had finished.
    }
  }

  private void runTask(Task task, Worker worker) throws InterruptedException, ExecutionException {
    String value = task.value().text();
    String lock = value.substring(value.indexOf(':') + 1);
    if (value.startsWith("always_lock:") || (value.startsWith("lock:") && innerLocks.add(lock))) {
      swallowLoss(lock);
      return;
    } else if (value.startsWith("detached_lock:") && innerLocks.add(lock)) {
      try (ExecutorService executor = Executors.newSingleThreadExecutor()) {
        executor.submit(() -> {
          swallowLoss(lock);
          return null;
        }).get();
      }
      return;
    }
    BooleanSupplier isOver = value.equals("hold") ? nextUnlock::isDone : () -> !value.equals("swallow");
    End end = hold(task.key(), task, isOver, task.attempt());
    if (end == End.INTERRUPTED && !value.equals("swallow")) {
      throw new InterruptedException();
    }
    if (end == End.UNLOCKED) {
      if (value.startsWith("result:")) {
        task.setResult(value.substring("result:".length()));
      }
      switch (value) {
        case "exit" -> exit(worker);
        case "fail" -> throw new IllegalStateException("as told");
        case "later" -> throw new RetryAfterException(Duration.ofHours(1), "as told");
        case "never" -> throw new DoNotRetryException("as told");
        case "commit" -> client.txn().delete(task.key()).put(task.queue() + ".results/" + task.name(), "").guard(task).commit();
        default -> {}
      }
    }
  }

  /** This is the shutdown hook of the manual. */
  private void exit(Worker worker) {
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      client.drain();
      worker.whenEnded().join();
      client.close();
    }));
    System.exit(0);
  }

  private End hold(String name, Guard guard, BooleanSupplier isOver, int attempt) {
    return hold(name, guard, isOver, Message.of("attempt", attempt));
  }

  /** It clears the interrupt status, and gets through a full heap. */
  private End hold(String name, Guard guard, BooleanSupplier isOver, Message more) {
    double grantedAt = monotonic();
    double believedUntil = grantedAt;
    boolean isHeld = true;
    boolean isTold = false;
    Message headers = new Message();
    if (guard instanceof Task task) {
      task.headers().forEach(headers::set);
    }
    tell("granted", name, "token", guard.token(), "attempt", more.number("attempt"), "prepared", more.text("prepared", ""),
        "headers", headers);
    for (boolean isFirst = true; isHeld && !isTold && (isFirst || !isOver.getAsBoolean()); isFirst = false) {
      LockSupport.parkNanos(isFirst ? 0 : STEP_NANOS);
      isTold = Thread.interrupted();
      // A check that fails interrupts the thread by itself, which would hide that the library's clock has stopped.
      if (isSick && !isFirst) {
        continue;
      }
      double askedAt = monotonic();
      try {
        isHeld = guard.isHeld();
        believedUntil = isHeld ? askedAt : believedUntil;
      } catch (OutOfMemoryError full) {
        // The check has said nothing.
      }
    }
    for (double until = monotonic() + INTERRUPT_TIMEOUT; !isHeld && !isTold && monotonic() < until; ) {
      LockSupport.parkNanos(STEP_NANOS);
      isTold = Thread.interrupted();
    }
    while (true) {
      try {
        String reason = isHeld && !isTold ? "" : reasonToStop(guard);
        End end = reason.isEmpty() ? End.UNLOCKED : reason.equals("INTERRUPTED") ? End.INTERRUPTED : End.STOPPED;
        tell("ended", name, "token", guard.token(), "reason", reason, "granted_at", grantedAt, "believed_until", believedUntil,
            "told", isTold);
        return end;
      } catch (OutOfMemoryError full) {
        LockSupport.parkNanos(100 * STEP_NANOS);
      }
    }
  }

  private static String reasonToStop(Guard guard) {
    try {
      guard.check();
      return "INTERRUPTED";
    } catch (LostException lost) {
      return lost.reason();
    }
  }

  /** On Linux this is CLOCK_MONOTONIC. */
  private static double monotonic() {
    return System.nanoTime() / 1e9;
  }

  private static void tellFailure(String name, ConclaveException error) {
    if (error instanceof NotAcquiredException) {
      tell("not_acquired", name, "reason", error.reason());
      return;
    }
    String kind = error instanceof RejectedException ? "rejected"
        : error instanceof NotAppliedException ? "not_applied" : error instanceof LostException ? "lost" : "unknown";
    tell("failed", name, "reason", error.reason(), "kind", kind, "message", error.getMessage());
  }

  private static void tell(String event, String name, Object... fields) {
    System.out.writeBytes((Message.of(fields).set("event", event).set("name", name) + "\n").getBytes(UTF_8));
  }
}
