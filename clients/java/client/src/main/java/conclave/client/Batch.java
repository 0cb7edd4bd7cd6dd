package conclave.client;

import static conclave.client.runtime.Clock.now;

import conclave.client.core.Operation;
import conclave.client.core.Operations;
import conclave.client.runtime.Steps;
import conclave.client.runtime.Waker;
import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.IntStream;

/** Builds a call that enqueues up to 128 tasks with 1 MiB of values, all or none. It is not thread-safe. */
public final class Batch {
  private static final AtomicLong CALLS = new AtomicLong(Integer.toUnsignedLong(ThisProcess.RANDOM.nextInt()));

  private final Engine engine;
  private final String queue;
  private final List<NewTask> tasks = new ArrayList<>();
  private boolean ifAbsent;
  private long uniqueForMillis;
  private Grant guard;

  Batch(Engine engine, String queue) {
    this.engine = engine;
    this.queue = Checks.name(queue);
  }

  /** Adds a task. Tasks with random names and one prefix start in the order in which they were added. */
  public Batch add(NewTask task) {
    tasks.add(task);
    return this;
  }

  /** Skips each task whose name is in the queue already. */
  public Batch ifAbsent() {
    ifAbsent = true;
    return this;
  }

  /** Like {@link #ifAbsent}, and the name stays taken for this long after the task is done. */
  public Batch uniqueFor(Duration duration) {
    uniqueForMillis = Checks.millis("uniqueFor", duration, Limits.TASK_DELAY_MAX);
    return this;
  }

  /** Enqueues nothing, and throws {@link LostException}, unless this is still held. */
  public Batch guard(Guard held) {
    guard = held.grant;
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

  /** Later changes to this builder do not reach the result. */
  private Steps<List<Enqueued>> prepare() {
    boolean isUnique = ifAbsent || uniqueForMillis > 0;
    if (isUnique && !tasks.stream().allMatch(task -> task.isNamed)) {
      throw new IllegalArgumentException("ifAbsent and uniqueFor need the task's name, because a random name is always new");
    }
    long size = tasks.stream().mapToLong(task -> task.value.size()).sum();
    if (tasks.size() > Limits.TASKS_PER_ENQUEUE_MAX || (tasks.size() > 1 && size > Limits.ENQUEUE_BYTES_MAX)) {
      throw new IllegalArgumentException(
          "one call enqueues at most " + Limits.TASKS_PER_ENQUEUE_MAX + " tasks with 1 MiB of values, not "
              + tasks.size() + " with " + size + " bytes");
    }
    // The tasks of one operation start in the order of their names, and several calls can share one. So a name begins with a count,
    // which also makes the tasks of one moment neighbours among the servers' keys.
    long call = CALLS.getAndIncrement();
    String stem = HexFormat.of().toHexDigits((int) call) + HexFormat.of().formatHex(ThisProcess.randomBytes(9));
    List<Message> listed = new ArrayList<>();
    Map<String, String> injected = engine.headerHook.call();
    for (NewTask task : tasks) {
      String place = tasks.size() == 1 ? "" : HexFormat.of().toHexDigits((byte) listed.size());
      String name = task.isNamed ? task.name : task.name + stem + place;
      Message fields = Message.of("task", name, "payload", task.value.toArray(), "delay_ms", task.delayMillis);
      Map<String, String> headers = engine.headerHook.merge(injected, task.headers);
      listed.add(headers.isEmpty() ? fields : fields.set("headers", Headers.toWire(headers)));
    }
    Grant grant = guard;
    if (listed.size() == 1 && !tasks.get(0).isNamed && grant == null && !listed.get(0).has("headers")) {
      Message body = listed.get(0).set("queue", queue);
      String series = tasks.get(0).name + " " + (call >>> Integer.SIZE);
      return new Enqueueing(all -> all.submitMergeable(body, series), listed, null);
    }
    Message body = Message.of("queue", queue, "tasks", listed, "if_absent", ifAbsent, "unique_for_ms", uniqueForMillis,
        "guards", grant == null ? List.of() : grant.keyGuards());
    return listed.isEmpty() ? waker -> List.of() : new Enqueueing(all -> all.submit("enqueue_many", body), listed, grant);
  }

  private final class Enqueueing implements Steps<List<Enqueued>> {
    private final Function<Operations, Operation> submit;
    private final List<Message> listed;
    private final Grant grant;
    private final double startedAt = now();
    private Steps<Message> attempt;

    Enqueueing(Function<Operations, Operation> submit, List<Message> listed, Grant grant) {
      this.submit = submit;
      this.listed = listed;
      this.grant = grant;
    }

    @Override
    public List<Enqueued> step(Waker waker) {
      while (true) {
        try {
          if (attempt == null) {
            attempt = engine.monitor.get(() -> engine.session(0)).performing(submit);
          }
          Message answer = attempt.step(waker);
          return answer == null ? null : resultsOf(listed, answer);
        } catch (RejectedException refusal) {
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
