package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.core.Operation;
import conclave.client.core.Operations;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Waker;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Builds a call that enqueues up to 128 tasks with 1 MiB of values, all or none. It is not thread-safe. */
public final class Batch {
  private static final AtomicLong CALLS = new AtomicLong(Integer.toUnsignedLong(ThisProcess.RANDOM.nextInt()));

  /** What holds for all tasks of one operation. The guard may be null. */
  record Conditions(boolean ifAbsent, long uniqueForMillis, Guard guard) {
    static final Conditions NONE = new Conditions(false, 0, null);

    Conditions withIfAbsent() {
      return new Conditions(true, uniqueForMillis, guard);
    }

    Conditions withUniqueFor(Duration duration) {
      return new Conditions(ifAbsent, Checks.millis("uniqueFor", duration, Limits.QUEUE_TIME_MAX), guard);
    }

    Conditions withGuard(Guard held) {
      return new Conditions(ifAbsent, uniqueForMillis, Objects.requireNonNull(held));
    }

    boolean isUnique() {
      return ifAbsent || uniqueForMillis > 0;
    }
  }

  private final Engine engine;
  private final String queue;
  private final List<NewTask> tasks = new ArrayList<>();
  /** A cluster that would refuse a parent must refuse its children too, so they are sent in the same way. */
  private final boolean isOfFamily;

  private Conditions conditions;

  Batch(Engine engine, String queue, Conditions conditions, boolean isOfFamily) {
    this.engine = engine;
    this.queue = Checks.name(queue);
    this.conditions = conditions;
    this.isOfFamily = isOfFamily;
  }

  /** Adds a task. Tasks with random names and one prefix start in the order in which they were added. */
  public Batch add(NewTask task) {
    tasks.add(task);
    return this;
  }

  /** Skips each task whose name is in the queue already. */
  public Batch ifAbsent() {
    conditions = conditions.withIfAbsent();
    return this;
  }

  /** Like {@link #ifAbsent}, and the name stays taken for this long after the task is done. */
  public Batch uniqueFor(Duration duration) {
    conditions = conditions.withUniqueFor(duration);
    return this;
  }

  /** Enqueues nothing, and throws {@link LostException}, unless this is still held. */
  public Batch guard(Guard held) {
    conditions = conditions.withGuard(held);
    return this;
  }

  /** Enqueues the tasks, and returns what has become of each. A retry inside the client never stores one twice. */
  public List<Enqueued> commit() {
    return prepare().awaitUninterruptibly();
  }

  /** Like {@link #commit}, without waiting. */
  public CompletableFuture<List<Enqueued>> commitAsync() {
    return engine.threads.inBackground(prepare());
  }

  static void checkNamedIfUnique(NewTask task, boolean isUnique) {
    if (isUnique && !task.isNamed) {
      throw new IllegalArgumentException("ifAbsent and uniqueFor need the task's name, because a random name is always new");
    }
  }

  static String randomName() {
    return randomName(CALLS.getAndIncrement());
  }

  /**
   * The tasks of one operation start in the order of their names, and several calls can share one. So a name begins with a count, which
   * also makes the tasks of one moment neighbours among the servers' keys.
   */
  private static String randomName(long call) {
    return HexFormat.of().toHexDigits((int) call) + HexFormat.of().formatHex(ThisProcess.randomBytes(9));
  }

  /** Later changes to this builder do not reach the result. */
  Steps<List<Enqueued>> prepare() {
    tasks.forEach(task -> checkNamedIfUnique(task, conditions.isUnique()));
    long size = tasks.stream().mapToLong(task -> task.value.size()).sum();
    if (tasks.size() > Limits.TASKS_PER_ENQUEUE_MAX || (tasks.size() > 1 && size > Limits.ENQUEUE_BYTES_MAX)) {
      throw new IllegalArgumentException(
          "one call enqueues at most " + Limits.TASKS_PER_ENQUEUE_MAX + " tasks with 1 MiB of values, not "
              + tasks.size() + " with " + size + " bytes");
    }
    long call = CALLS.getAndIncrement();
    String stem = randomName(call);
    List<Message> listed = new ArrayList<>();
    Map<String, String> injected = engine.headerHook.call();
    for (NewTask task : tasks) {
      String place = tasks.size() == 1 ? "" : HexFormat.of().toHexDigits((byte) listed.size());
      String name = task.isNamed ? task.name : task.name + stem + place;
      Message fields = Message.of("task", name, "payload", task.value.toArray(), "delay_ms", task.delayMillis);
      task.after.addTo(fields, queue);
      Map<String, String> headers = engine.headerHook.merge(injected, task.headers);
      listed.add(headers.isEmpty() ? fields : fields.set("headers", Headers.toWire(headers)));
    }
    Grant grant = conditions.guard() == null ? null : conditions.guard().grant;
    boolean needsAfter = isOfFamily || listed.stream().anyMatch(task -> task.has("after"));
    if (listed.size() == 1 && !tasks.get(0).isNamed && grant == null && !listed.get(0).has("headers") && !needsAfter) {
      Message body = listed.get(0).set("queue", queue);
      String series = tasks.get(0).name + " " + (call >>> Integer.SIZE);
      return new Enqueueing(all -> all.submitMergeable(body, series), listed, null, false);
    }
    Message body = Message.of("queue", queue, "tasks", listed, "if_absent", conditions.ifAbsent(),
        "unique_for_ms", conditions.uniqueForMillis(), "guards", grant == null ? List.of() : grant.keyGuards());
    String kind = needsAfter ? "enqueue_after" : "enqueue_many";
    return listed.isEmpty() ? waker -> List.of() : new Enqueueing(all -> all.submit(kind, body), listed, grant, needsAfter);
  }

  private final class Enqueueing implements Steps<List<Enqueued>> {
    private final Function<Operations, Operation> submit;
    private final List<Message> listed;
    private final Grant grant;
    private final boolean needsAfter;
    private double startedAt = Clock.NEVER;
    private Steps<Message> attempt;

    Enqueueing(Function<Operations, Operation> submit, List<Message> listed, Grant grant, boolean needsAfter) {
      this.needsAfter = needsAfter;
      this.submit = submit;
      this.listed = listed;
      this.grant = grant;
    }

    @Override
    public List<Enqueued> step(Waker waker) {
      while (true) {
        try {
          if (attempt == null) {
            startedAt = Math.min(startedAt, now());
            attempt = engine.monitor.get(() -> engine.session(0)).performing(submit);
          }
          Message answer = attempt.step(waker);
          return answer == null ? null : resultsOf(listed, answer);
        } catch (RejectedException refusal) {
          // On a stream, this is also how a server refuses an operation that it does not know.
          if (refusal.reason().equals("INVALID_REQUEST") && needsAfter) {
            throw new RejectedException("INVALID_REQUEST", refusal.detail() + "; if a server is still of version 0.7, upgrade it");
          }
          throw grant != null && refusal.reason().equals("GUARD_FAILED") ? grant.refusal() : refusal;
        } catch (LostException | NotAppliedException error) {
          // The session ended before the tasks were stored, so a new one can try again.
          if (now() >= startedAt + engine.settings.timeout()) {
            throw new NotAppliedException(error.reason(), error.detail());
          }
        }
        attempt = null;
      }
    }
  }

  private static List<Enqueued> resultsOf(List<Message> listed, Message answer) {
    List<String> results = answer.list("results", String.class);
    return IntStream.range(0, listed.size())
        .mapToObj(i -> new Enqueued(listed.get(i).text("task"), Enqueued.Result.valueOf(results.isEmpty() ? "ENQUEUED" : results.get(i))))
        .toList();
  }
}
