package conclave.client;

import static conclave.client.Administration.duration;

import conclave.client.wire.Message;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** The operators' calls for queues. The dead tasks of a queue are in the queue {@code QUEUE.dead}. */
public final class Queues {
  /** Where a task stands. */
  public enum TaskState {
    /** It is due, and has no worker. */
    WAITING,
    /** A worker has it. */
    RUNNING,
    /** It is delayed, waits for other tasks, or backs off after a failure. */
    LATER,
    /** It has failed for good. */
    DEAD,
    /** It is done, and its result is still kept or its name still taken. */
    DONE
  }

  /**
   * A queue.
   *
   * @param name its name
   * @param waiting the number of tasks that are due
   * @param running the number of tasks that workers have
   * @param later the number of tasks that are not due yet
   * @param dead the number of tasks that have failed for good
   * @param workers the number of workers
   * @param oldest how long the oldest waiting task has waited
   * @param longest the task that has been running longest
   * @param settings its settings
   * @param blocked the number of those in {@code later} that wait for other tasks
   */
  public record Description(String name, long waiting, long running, long later, long dead, long workers, Duration oldest,
      Optional<TaskDescription> longest, QueueSettings settings, long blocked) {}

  /**
   * A queue with its workers in trouble.
   *
   * @param description all else about it
   * @param setAside the workers that have failed three times in a row, and so are the last choice
   */
  public record Details(Description description, List<WorkerTrouble> setAside) {}

  /**
   * A task.
   *
   * @param name its name
   * @param state where it stands
   * @param worker who runs it
   * @param token that worker's token, or zero
   * @param runsFor how long it has been running
   * @param attempts the number of failed attempts
   * @param error the last failure, or an empty string
   * @param dueIn the time until it is due or, if it is done, until its name is free
   * @param runsAmongMax unless it is zero, the task was lost with others, and its worker runs at most this many tasks
   * @param value only {@link Queues#describeTask} gives this, and only up to 64 KiB
   * @param blocked whether it is LATER because a task that it awaits has not ended
   * @param awaited what it awaits
   */
  public record TaskDescription(String name, TaskState state, Optional<String> worker, long token, Duration runsFor, long attempts,
      String error, Duration dueIn, long runsAmongMax, Optional<Bytes> value, boolean blocked, List<Awaited> awaited) {}

  /**
   * A name or prefix that a task awaits.
   *
   * @param name {@code QUEUE/TASK}, or {@code QUEUE/PREFIX:}
   * @param unfinished the number of its tasks that have not ended
   * @param firstUnfinished the key of the first of them, if the caller may see its queue
   */
  public record Awaited(String name, long unfinished, Optional<String> firstUnfinished) {}

  /**
   * A task with all that it carries. The servers leave these out for a user who may not read the queue's values.
   *
   * @param description all else about it
   * @param headers its headers
   * @param stackTrace that of the last failed attempt, or an empty string
   * @param stackTraceDropped the stack trace was dropped to protect a quota or a write rate
   * @param result the result, if the task is done and that was kept. {@link ConclaveClient#taskResult} says why there is none
   */
  public record TaskDetails(TaskDescription description, Map<String, String> headers, String stackTrace, boolean stackTraceDropped,
      Optional<Bytes> result) {}

  /**
   * The result of a retry.
   *
   * @param tasks the number of tasks that are due again
   * @param skipped these stay dead, because a worker has them or the queue has a task of the same name
   */
  public record Retried(long tasks, long skipped) {}

  /**
   * The result of a purge.
   *
   * @param tasks the number of tasks that were deleted
   * @param running these were left alone
   */
  public record Purged(long tasks, long running) {}

  /**
   * Why tasks wait although a worker has a free place.
   *
   * @param reason such as PAUSED, RUNNING_MAX or RATE; more may be added
   * @param message the same, for people
   */
  public record WaitReason(String reason, String message) {}

  private final Administration calls;

  Queues(Engine engine) {
    calls = new Administration(engine);
  }

  /** Declares a queue, and returns whether it is new. It is rejected with QUEUE_DIFFERS if it exists with other settings. */
  public boolean create(String queue, QueueSettings settings) {
    return !calls.callIdempotent("queue/create", Message.of("name", Checks.name(queue), "settings", settings.fields)).flag("existed");
  }

  /** Changes the settings that are given, and returns all of them. */
  public QueueSettings update(String queue, QueueSettings settings) {
    return new QueueSettings(calls.callIdempotent("queue/update", Message.of("name", Checks.name(queue), "settings", settings.fields))
        .message("settings"));
  }

  /** Describes a queue. */
  public Description describe(String queue) {
    return queueOf(calls.call("queue/describe", Message.of("name", Checks.name(queue))));
  }

  /** Describes a queue with its workers in trouble. */
  public Details details(String queue) {
    Message answer = calls.call("queue/describe", Message.of("name", Checks.name(queue)));
    return new Details(queueOf(answer), Administration.troubles(answer, "set_aside"));
  }

  /** Returns why tasks wait although a worker has a free place, or nothing if none does. */
  public Optional<WaitReason> waitReason(String queue) {
    Message answer = calls.call("queue/describe", Message.of("name", Checks.name(queue)));
    return Administration.optional(answer, "wait_reason").map(reason -> new WaitReason(reason, answer.text("wait_message")));
  }

  /** Describes all queues. */
  public List<Description> list() {
    return calls.list("queue/list", new Message(), "queues", "name", Integer.MAX_VALUE).stream().map(Queues::queueOf).toList();
  }

  /** Lists all tasks by name, without their values. */
  public List<TaskDescription> tasks(String queue) {
    return tasks(queue, Integer.MAX_VALUE);
  }

  /** Lists the first tasks by name, without their values. */
  public List<TaskDescription> tasks(String queue, int limit) {
    return calls.list("queue/tasks", Message.of("queue", Checks.name(queue)), "tasks", "task",
        Checks.count("limit", limit, 1, Integer.MAX_VALUE))
        .stream().map(task -> taskOf(task, false)).toList();
  }

  /** Describes a task in any state. It is rejected with NO_TASK if there is none. */
  public TaskDescription describeTask(String queue, String task) {
    return taskDetails(queue, task).description();
  }

  /** Like {@link #describeTask}, with the task's headers, stack trace and result. */
  public TaskDetails taskDetails(String queue, String task) {
    Message answer = calls.call("queue/task", Message.of("queue", Checks.name(queue), "task", Checks.name(task)));
    return new TaskDetails(taskOf(answer, true), Headers.in(answer), answer.text("stack_trace"), answer.flag("stack_trace_dropped"),
        ResultWait.resultIn(answer));
  }

  /** Makes a failed or dead task due at once, and resets its attempts. */
  public Retried retry(String queue, String task) {
    return retried(Message.of("queue", Checks.name(queue), "task", Administration.nameOfOne(task)));
  }

  /** Makes all failed and dead tasks due at once, and resets their attempts. */
  public Retried retryAll(String queue) {
    return retried(Message.of("queue", Checks.name(queue)));
  }

  private Retried retried(Message request) {
    return calls.runPass("queue/retry", "queue/retry_more", request, "skipped", Retried::new);
  }

  /** Deletes a task, or else its dead letter, and returns the state that it was in. A worker that runs it loses it. */
  public TaskState cancel(String queue, String task) {
    return stateOf(calls.callOnce("queue/cancel", Message.of("queue", Checks.name(queue), "task", Checks.name(task))));
  }

  /** Deletes the tasks that are not running, and keeps the names and results of those that are done. */
  public Purged purge(String queue) {
    return purged(Message.of("queue", Checks.name(queue), "keep_done", true));
  }

  /** Like {@link #purge}, but also deletes the names and results of the tasks that are done, so that a unique task can run again. */
  public Purged purgeAndForgetDone(String queue) {
    return purged(Message.of("queue", Checks.name(queue), "forget_done", true));
  }

  private Purged purged(Message request) {
    return calls.runPass("queue/purge_some", "queue/purge_some", request, "running", Purged::new);
  }

  /** Deletes a queue that has no workers. The tasks' keys stay. */
  public void delete(String queue) {
    calls.callOnce("queue/delete", Message.of("name", Checks.name(queue)));
  }

  private static TaskState stateOf(Message task) {
    return TaskState.valueOf(task.text("state", "WAITING"));
  }

  private static TaskDescription taskOf(Message task, boolean mayHaveValue) {
    Bytes value = Bytes.in(task, "payload");
    boolean hasValue = mayHaveValue && stateOf(task) != TaskState.DONE && value.size() == task.number("payload_bytes");
    return new TaskDescription(task.text("task"), stateOf(task), Administration.optional(task, "worker"), task.number("token"),
        duration(task, "for_ms"), task.number("attempts"), task.text("error"), duration(task, "due_in_ms"), task.number("runs_among_max"),
        hasValue ? Optional.of(value) : Optional.empty(), task.flag("blocked"),
        task.messages("awaited").stream().map(Queues::awaitedOf).toList());
  }

  private static Awaited awaitedOf(Message entry) {
    return new Awaited(entry.text("name"), entry.number("unfinished"), Administration.optional(entry, "first_unfinished"));
  }

  private static Description queueOf(Message queue) {
    Optional<TaskDescription> longest = queue.has("longest") ? Optional.of(taskOf(queue.message("longest"), false)) : Optional.empty();
    return new Description(queue.text("name"), queue.number("waiting"), queue.number("running"), queue.number("later"),
        queue.number("dead"), queue.number("workers"), duration(queue, "oldest_ms"), longest, new QueueSettings(queue.message("settings")),
        queue.number("blocked"));
  }
}
