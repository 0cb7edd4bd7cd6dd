package conclave.client;

import conclave.client.wire.Limits;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;

/** A task to enqueue. It is immutable, so each method returns a changed copy. */
public final class NewTask {
  final Bytes value;
  /** The name, or the beginning of a random one. */
  final String name;

  final boolean isNamed;
  final long delayMillis;
  final Map<String, String> headers;

  private NewTask(Bytes value, String name, boolean isNamed, long delayMillis, Map<String, String> headers) {
    this.value = Objects.requireNonNull(value);
    this.name = name;
    this.isNamed = isNamed;
    this.delayMillis = delayMillis;
    this.headers = headers;
  }

  /** Returns a task with a random name, which is due at once. */
  public static NewTask of(Bytes value) {
    return new NewTask(value, "", false, 0, Map.of());
  }

  /** Returns a task whose value is text. */
  public static NewTask of(String value) {
    return of(Bytes.of(value));
  }

  /** Names the task. It replaces {@link #prefix}. */
  public NewTask named(String taskName) {
    return new NewTask(value, Checks.name(taskName), true, delayMillis, headers);
  }

  /** Begins the random name with this, such as the key {@code acme:}. It replaces {@link #named}. */
  public NewTask prefix(String beginning) {
    return new NewTask(value, Checks.name(beginning), false, delayMillis, headers);
  }

  /** Keeps the task from being handed out for up to 30 days. */
  public NewTask delay(Duration delay) {
    return new NewTask(value, name, isNamed, Checks.millis("the delay", delay, Limits.TASK_DELAY_MAX), headers);
  }

  /** Sets headers, whose names and values have up to 2 KiB together. */
  public NewTask headers(Map<String, String> namesAndValues) {
    return new NewTask(value, name, isNamed, delayMillis, Headers.checked(namesAndValues));
  }

  NewTask withValue(Bytes other) {
    return new NewTask(other, name, isNamed, delayMillis, headers);
  }
}
