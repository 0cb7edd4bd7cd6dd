package conclave.tests;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.Batch;
import conclave.client.Bytes;
import conclave.client.ConclaveClient;
import conclave.client.ConclaveException;
import conclave.client.DoNotRetryException;
import conclave.client.ElectionOptions;
import conclave.client.GroupWatch;
import conclave.client.Guard;
import conclave.client.Held;
import conclave.client.Leader;
import conclave.client.LockOptions;
import conclave.client.LostException;
import conclave.client.Membership;
import conclave.client.NewTask;
import conclave.client.NotAcquiredException;
import conclave.client.NotAppliedException;
import conclave.client.PoolOptions;
import conclave.client.QueueOptions;
import conclave.client.RejectedException;
import conclave.client.RetryAfterException;
import conclave.client.Task;
import conclave.client.View;
import conclave.client.wire.Json;
import conclave.client.wire.Message;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;

/** The driver for clients/conformance/runner.py: Driver ENDPOINTS TTL_MS TIMEOUT_MS. */
final class Driver {
  private static final Duration STEP = Duration.ofMillis(1);

  private final ConclaveClient client;
  private final AtomicInteger unlocks = new AtomicInteger();

  private Driver(ConclaveClient client) {
    this.client = client;
  }

  public static void main(String[] arguments) throws IOException {
    try (ConclaveClient client = ConclaveClient.builder().endpoints(arguments[0]).ttl(Duration.ofMillis(Long.parseLong(arguments[1])))
        .timeout(Duration.ofMillis(Long.parseLong(arguments[2]))).build()) {
      Driver driver = new Driver(client);
      new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines().map(Json::parse).forEach(driver::start);
      driver.unlocks.incrementAndGet();
    }
  }

  private void start(Message command) {
    BooleanSupplier isUnlocked = untilUnlock();
    switch (command.text("do")) {
      case "unlock" -> unlocks.incrementAndGet();
      case "drain" -> client.drain();
      default -> new Thread(() -> {
        try {
          run(command, command.text("name"), isUnlocked);
        } catch (ConclaveException error) {
          tellFailure(command.text("name"), error);
        } catch (InterruptedException interrupt) {
          throw new AssertionError("an interrupt has outlived its cause", interrupt);
        }
      }).start();
    }
  }

  private BooleanSupplier untilUnlock() {
    int before = unlocks.get();
    return () -> unlocks.get() > before;
  }

  private void run(Message command, String name, BooleanSupplier isUnlocked) throws InterruptedException {
    String value = command.text("value");
    switch (command.text("do")) {
      case "lock" -> lock(command, name, isUnlocked);
      case "elect" -> elect(name, ElectionOptions.defaults().value(value).priority((int) command.number("priority")), isUnlocked);
      case "leader" -> {
        Leader leader = client.leader(name).orElse(new Leader(0, Bytes.EMPTY));
        tell("leader", name, "token", leader.token(), "value", leader.value().text());
      }
      case "join" -> join(name, client.join(name, command.text("member"), value), isUnlocked);
      case "watch" -> watch(name);
      case "serve" -> {
        PoolOptions options = command.has("worker") ? PoolOptions.defaults().name(command.text("worker")) : PoolOptions.defaults();
        client.serve(name, options, item -> hold(item.key(), item, () -> false, 0)).await();
        tell("returned", name);
      }
      case "work" -> {
        client.work(name, QueueOptions.defaults().atOnce((int) Math.max(1, command.number("at_once"))), this::runTask).await();
        tell("returned", name);
      }
      case "enqueue" -> {
        Batch batch = client.batch(name).add(NewTask.of(value).named(command.text("task")));
        tell("enqueued", name, "result", (command.flag("if_absent") ? batch.ifAbsent() : batch).commit().get(0).result().name());
      }
      case "put" -> {
        client.put(name, value);
        tell("stored", name);
      }
      default -> throw new IllegalArgumentException("unknown command " + command);
    }
  }

  private void lock(Message command, String name, BooleanSupplier isUnlocked) throws InterruptedException {
    LockOptions options = LockOptions.defaults().atOnce((int) Math.max(1, command.number("at_once")));
    options = command.flag("shared") ? options.shared() : options;
    options = command.has("wait_ms") ? options.waitAtMost(Duration.ofMillis(command.number("wait_ms"))) : options;
    for (long round = 0; round < Math.max(1, command.number("times")); round++) {
      try (Held held = client.lock(name, options)) {
        hold(name, held, command.has("times") ? () -> true : isUnlocked, 0);
        if (command.has("then_put")) {
          putUnder(held, command.text("then_put"));
        }
      } catch (LostException reportedByHold) {
        // The hold has told why it ended.
      }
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
        if (hold(name, term, isUnlocked, 0)) {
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

  private void runTask(Task task) throws InterruptedException {
    String value = task.value().text();
    if (hold(task.key(), task, value.equals("hold") ? untilUnlock() : () -> true, task.attempt())) {
      switch (value) {
        case "fail" -> throw new IllegalStateException("as told");
        case "later" -> throw new RetryAfterException(Duration.ofHours(1), "as told");
        case "never" -> throw new DoNotRetryException("as told");
        case "commit" -> client.txn().delete(task.key()).put(task.queue() + ".results/" + task.name(), "").guard(task).commit();
        default -> {}
      }
    }
  }

  /** Returns false if the work had to stop. */
  private static boolean hold(String name, Guard guard, BooleanSupplier isOver, int attempt) throws InterruptedException {
    double grantedAt = monotonic();
    double believedUntil = grantedAt;
    String reason = "";
    tell("granted", name, "token", guard.token(), "attempt", attempt);
    try {
      for (boolean isFirst = true; isFirst || !isOver.getAsBoolean(); isFirst = false) {
        guard.sleep(isFirst ? Duration.ZERO : STEP);
        double askedAt = monotonic();
        guard.check();
        believedUntil = askedAt;
      }
    } catch (LostException lost) {
      reason = lost.reason();
    }
    tell("ended", name, "token", guard.token(), "reason", reason, "granted_at", grantedAt, "believed_until", believedUntil);
    return reason.isEmpty();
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
    tell("failed", name, "reason", error.reason(), "kind", kind);
  }

  private static void tell(String event, String name, Object... fields) {
    System.out.writeBytes((Message.of(fields).set("event", event).set("name", name) + "\n").getBytes(UTF_8));
  }
}
