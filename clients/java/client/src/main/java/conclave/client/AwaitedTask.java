package conclave.client;

import conclave.client.transport.ClusterPin;
import conclave.client.wire.Message;
import java.util.Objects;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * A task that has ended, and that the running task has awaited. See {@link Job#awaited} and {@link Task#awaited()}.
 *
 * @param <R> its result
 */
public final class AwaitedTask<R> {
  private final String queue;
  private final String name;
  private final Supplier<R> result;

  AwaitedTask(String queue, String name, Supplier<R> result) {
    this.queue = queue;
    this.name = name;
    this.result = result;
  }

  /** Returns the name of its queue. */
  public String queue() {
    return queue;
  }

  /** Returns its name. If it has left no record, this is the name or prefix that was awaited. */
  public String name() {
    return name;
  }

  /**
   * Returns its result, without a call to a server.
   *
   * @throws TaskDeadException if it has failed its last attempt
   * @throws RejectedException NO_TASK if it was cancelled or has left no record, RESULT_TOO_LARGE or RESULT_DROPPED
   * @throws IllegalStateException if its result does not fit the job's type
   */
  public R result() {
    return result.get();
  }

  /** Reads each page only when it is needed. An empty `awaitedQueue` stands for all. */
  static Stream<AwaitedTask<Bytes>> read(Engine engine, String queue, String task, String awaitedQueue) {
    String path = "/v1/queue/outcomes";
    Message request = Message.of("queue", queue, "task", task, "awaited_queue", awaitedQueue);
    ClusterPin pin = new ClusterPin();
    return Stream.iterate(engine.readPage(path, request, pin), Objects::nonNull,
            page -> page.text("cursor").isEmpty() ? null : engine.readPage(path, request.set("cursor", page.text("cursor")), pin))
        .flatMap(page -> page.messages("outcomes").stream())
        .map(outcome -> new AwaitedTask<>(outcome.text("queue"), outcome.text("task"), () -> resultIn(outcome)));
  }

  private static Bytes resultIn(Message outcome) {
    String key = outcome.text("queue") + "/" + outcome.text("task");
    return switch (outcome.text("ending", "DONE")) {
      case "DONE" -> ResultWait.resultOfDone(key, outcome);
      case "DEAD" -> throw new TaskDeadException(key, outcome.text("error"), "");
      default -> throw new RejectedException("NO_TASK", outcome.text("error"));
    };
  }

  @Override
  public String toString() {
    return "AwaitedTask[" + queue + "/" + name + "]";
  }
}
