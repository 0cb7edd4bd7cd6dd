package conclave.client;

import static java.nio.charset.StandardCharsets.UTF_8;

import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** A task to enqueue. It is immutable, so each method returns a changed copy. */
public final class NewTask {
  /** This exceeds what a random name and the framing add to a task on the wire. */
  private static final int OVERHEAD_BYTES = 48;

  final Bytes value;
  /** The name, or the beginning of a random one. */
  final String name;

  final boolean isNamed;
  final long delayMillis;
  final Map<String, String> headers;
  final After after;

  private NewTask(Bytes value, String name, boolean isNamed, long delayMillis, Map<String, String> headers, After after) {
    this.value = Objects.requireNonNull(value);
    this.name = name;
    this.isNamed = isNamed;
    this.delayMillis = delayMillis;
    this.headers = headers;
    this.after = after;
  }

  /** Returns a task with a random name, which is due at once. */
  public static NewTask of(Bytes value) {
    return new NewTask(value, "", false, 0, Map.of(), new After(List.of(), false));
  }

  /** Returns a task whose value is text. */
  public static NewTask of(String value) {
    return of(Bytes.of(value));
  }

  /** Names the task. It replaces {@link #prefix}. */
  public NewTask named(String taskName) {
    return new NewTask(value, Checks.name(taskName), true, delayMillis, headers, after);
  }

  /** Begins the random name with this, such as the key {@code acme:}. It replaces {@link #named}. */
  public NewTask prefix(String beginning) {
    return new NewTask(value, Checks.name(beginning), false, delayMillis, headers, after);
  }

  /** Keeps the task from being handed out for up to 400 days. */
  public NewTask delay(Duration delay) {
    return new NewTask(value, name, isNamed, Checks.millis("the delay", delay, Limits.TASK_DELAY_MAX), headers, after);
  }

  /** Sets headers, whose names and values have up to 2 KiB together. */
  public NewTask headers(Map<String, String> namesAndValues) {
    return new NewTask(value, name, isNamed, delayMillis, Headers.checked(namesAndValues), after);
  }

  /**
   * Keeps the task from starting until others have ended. Each of up to 16 entries is {@code QUEUE/TASK}, or {@code QUEUE/PREFIX:} with a
   * final colon for all tasks whose names begin so. Enqueue those first, in queues that keep results. If one of them dies or is cancelled,
   * this task dies too. {@link Task#awaited()} has their results.
   */
  public NewTask after(List<String> keysAndPrefixes) {
    return withAfter(new After(keysAndPrefixes.stream().map(each -> new After.Entry(each, 0, false)).toList(), after.runsAfterFailures()));
  }

  /** Has the task run even if one that it awaits has died or was cancelled. */
  public NewTask afterFailures() {
    return withAfter(new After(after.entries(), true));
  }

  /** Returns this task together with its queue, as {@link ConclaveClient#enqueueAll(List)} takes it. */
  public JobCall<Bytes> in(String queue) {
    return new JobCall<>(Job.plain(queue), value, EnqueueOptions.of(withValue(Bytes.EMPTY)));
  }

  NewTask withValue(Bytes other) {
    return new NewTask(other, name, isNamed, delayMillis, headers, after);
  }

  NewTask withAfter(After other) {
    return new NewTask(value, name, isNamed, delayMillis, headers, other);
  }

  /** Returns about how many bytes the task adds to a request. */
  long size() {
    long size = OVERHEAD_BYTES + (long) value.size() + name.getBytes(UTF_8).length;
    for (Map.Entry<String, String> header : headers.entrySet()) {
      size += OVERHEAD_BYTES + (header.getKey() + header.getValue()).getBytes(UTF_8).length;
    }
    return size + after.entries().stream().mapToLong(entry -> OVERHEAD_BYTES + entry.name().getBytes(UTF_8).length).sum();
  }

  private List<Object> fields() {
    return List.of(value, name, isNamed, delayMillis, headers, after);
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof NewTask that && fields().equals(that.fields());
  }

  @Override
  public int hashCode() {
    return fields().hashCode();
  }
}
