package conclave.client;

import conclave.client.runtime.Threads;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;

/** A task of a queue. {@link TestTask} makes one for a unit test. */
public final class Task extends Guard {
  /** Gives the awaited tasks of a queue, or of all queues for an empty name. */
  final Function<String, Stream<AwaitedTask<Bytes>>> awaitedIn;

  private final String queue;
  private final Bytes value;
  private final int attempt;
  private final Map<String, String> headers;

  Task(Grant grant, String queue, Bytes value, int attempt, Map<String, String> headers, Threads threads,
      Function<String, Stream<AwaitedTask<Bytes>>> awaitedIn) {
    super(grant, threads);
    this.queue = queue;
    this.value = value;
    this.attempt = attempt;
    this.headers = headers;
    this.awaitedIn = awaitedIn;
  }

  /** Returns the name of the queue. */
  public String queue() {
    return queue;
  }

  /** Returns the task's key, {@code QUEUE/NAME}. A transaction that the task guards completes it by deleting this key. */
  public String key() {
    return queue + "/" + name();
  }

  /** Returns what was enqueued. */
  public Bytes value() {
    return value;
  }

  /** Returns the number of this attempt. The first is 1. */
  public int attempt() {
    return attempt;
  }

  /** Returns the headers that the task was enqueued with. The map cannot be changed. */
  public Map<String, String> headers() {
    return headers;
  }

  /** Returns the tasks that this one has awaited, of all queues. {@link Job#awaited} does the same for one job, with typed results. */
  public Iterable<AwaitedTask<Bytes>> awaited() {
    return () -> awaitedIn.apply("").iterator();
  }

  /**
   * Sets the result, which is stored when the work returns, if the queue has {@link QueueSettings#keepResult(java.time.Duration)}. With
   * more than 16 KiB the task is still done, and whoever asks for the result is told that it was too large.
   */
  public void setResult(Bytes result) {
    grant.result = Objects.requireNonNull(result);
  }

  /** Sets text as the result. See {@link #setResult(Bytes)}. */
  public void setResult(String result) {
    setResult(Bytes.of(result));
  }

  /** Returns the result that has been set. */
  public Optional<Bytes> result() {
    return Optional.ofNullable(grant.result);
  }
}
