package conclave.client;

import conclave.client.core.SessionCore;
import conclave.client.runtime.Clock;
import conclave.client.runtime.Threads;
import conclave.client.wire.Limits;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/**
 * Builds a {@link Task} for a unit test of a handler or a job, without a cluster. The task is held until {@link #tellToStop}, and as a
 * guard it lets every write pass.
 *
 * <pre>{@code
 * Task task = TestTask.of("ann").attempt(2).build();
 * mailer.send(task);
 * }</pre>
 */
public final class TestTask {
  /** A task must outlast any test, also one that stands still in a debugger. */
  private static final double SAFE_FOR_SECONDS = 86_400;

  private final Bytes value;
  private final List<AwaitedTask<Bytes>> awaited = new ArrayList<>();
  private String queue = "queue";
  private String name = "task";
  private int attempt = 1;
  private long token = 1;
  private Map<String, String> headers = Map.of();

  private TestTask(Bytes value) {
    this.value = Objects.requireNonNull(value);
  }

  /** Begins a task with this value. */
  public static TestTask of(Bytes value) {
    return new TestTask(value);
  }

  /** Begins a task whose value is text. A job's function gets its arguments apart, so any value will do for it. */
  public static TestTask of(String value) {
    return of(Bytes.of(value));
  }

  /** Sets the name of the queue. */
  public TestTask queue(String queueName) {
    queue = Checks.name(queueName);
    return this;
  }

  /** Sets the name of the task. */
  public TestTask named(String taskName) {
    name = Checks.name(taskName);
    return this;
  }

  /** Sets the number of the attempt. The first is 1. */
  public TestTask attempt(int number) {
    attempt = Checks.count("attempt", number, 1, Limits.TASK_ATTEMPTS_MAX);
    return this;
  }

  /** Sets the fencing token. */
  public TestTask token(long fencingToken) {
    token = fencingToken;
    return this;
  }

  /** Sets the headers. */
  public TestTask headers(Map<String, String> namesAndValues) {
    headers = Headers.checked(namesAndValues);
    return this;
  }

  /** Adds an awaited task of the job, which is done with this result. See {@link Job#awaited}. */
  public <R> TestTask awaited(Job<?, R> job, String taskName, R result) {
    try {
      return awaited(job.queue(), taskName, job.encodeResult(result));
    } catch (Exception error) {
      throw new IllegalArgumentException("cannot encode the result of the job '" + job.queue() + "': " + error.getMessage(), error);
    }
  }

  /** Adds an awaited plain task, which is done with this result. See {@link Task#awaited()}. */
  public TestTask awaited(String queueName, String taskName, Bytes result) {
    Objects.requireNonNull(result);
    awaited.add(new AwaitedTask<>(Checks.name(queueName), Checks.name(taskName), () -> result));
    return this;
  }

  /** Adds an awaited task whose {@link AwaitedTask#result} throws this, such as a {@link TaskDeadException}. */
  public TestTask awaitedFailure(String queueName, String taskName, RuntimeException failure) {
    Objects.requireNonNull(failure);
    awaited.add(new AwaitedTask<>(Checks.name(queueName), Checks.name(taskName), () -> {
      throw failure;
    }));
    return this;
  }

  /** Returns a new task. */
  public Task build() {
    Grant grant = new Grant(SessionCore.madeUp(Clock.now() + SAFE_FOR_SECONDS), name, token, "", null, false);
    // Nobody closes this task, so its threads must end as soon as they are idle.
    Threads threads = new Threads();
    threads.close();
    List<AwaitedTask<Bytes>> ended = List.copyOf(awaited);
    return new Task(grant, queue, value, attempt, headers, threads,
        only -> ended.stream().filter(each -> only.isEmpty() || each.queue().equals(only)));
  }

  /** Ends the task's waits and has its checks fail, as when its worker ends. It interrupts no thread. */
  public static void tellToStop(Task task) {
    task.grant.stop("CANCELLED", "the test has told it to stop");
  }
}
