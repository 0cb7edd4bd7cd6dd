package conclave.client;

import conclave.client.wire.Limits;
import java.time.Duration;
import java.time.Instant;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;

/** How a {@link Job} is enqueued. It is immutable, so each method returns a changed copy. */
public final class EnqueueOptions {
  /** It lacks only the value. */
  final NewTask task;

  final Batch.Conditions conditions;

  /** This is null unless the task starts at a time of day. */
  private final Instant startAt;

  private EnqueueOptions(NewTask task, Instant startAt, Batch.Conditions conditions) {
    this.task = task;
    this.startAt = startAt;
    this.conditions = conditions;
  }

  /** Returns the options of a task with a random name, which is due at once. */
  public static EnqueueOptions defaults() {
    return of(NewTask.of(Bytes.EMPTY));
  }

  static EnqueueOptions of(NewTask task) {
    return new EnqueueOptions(task, null, Batch.Conditions.NONE);
  }

  /** See {@link NewTask#named}. */
  public EnqueueOptions named(String name) {
    return new EnqueueOptions(task.named(name), startAt, conditions);
  }

  /** See {@link NewTask#prefix}. */
  public EnqueueOptions prefix(String beginning) {
    return new EnqueueOptions(task.prefix(beginning), startAt, conditions);
  }

  /** See {@link NewTask#headers}. */
  public EnqueueOptions headers(Map<String, String> headers) {
    return new EnqueueOptions(task.headers(headers), startAt, conditions);
  }

  /** Keeps the task from starting for up to 400 days. It replaces {@link #at}. */
  public EnqueueOptions delay(Duration delay) {
    return new EnqueueOptions(task.delay(delay), null, conditions);
  }

  /** Keeps the task from starting before this time on this machine's clock, up to 400 days ahead. It replaces {@link #delay}. */
  public EnqueueOptions at(Instant time) {
    return new EnqueueOptions(task.delay(Duration.ZERO), Objects.requireNonNull(time), conditions);
  }

  /** See {@link NewTask#after}. */
  public EnqueueOptions after(List<String> keysAndPrefixes) {
    return new EnqueueOptions(task.after(keysAndPrefixes), startAt, conditions);
  }

  /** Has the task run even if a task that it awaits, such as one of its children, has died or was cancelled. */
  public EnqueueOptions afterFailures() {
    return new EnqueueOptions(task.afterFailures(), startAt, conditions);
  }

  /** See {@link Batch#ifAbsent}. */
  public EnqueueOptions ifAbsent() {
    return new EnqueueOptions(task, startAt, conditions.withIfAbsent());
  }

  /** See {@link Batch#uniqueFor}. */
  public EnqueueOptions uniqueFor(Duration duration) {
    return new EnqueueOptions(task, startAt, conditions.withUniqueFor(duration));
  }

  /** See {@link Batch#guard}. */
  public EnqueueOptions guard(Guard held) {
    return new EnqueueOptions(task, startAt, conditions.withGuard(held));
  }

  /** A time of day becomes a delay from now. */
  NewTask taskWith(Bytes value) {
    return (startAt == null ? task : task.delay(timeUntilStart())).withValue(value);
  }

  private Duration timeUntilStart() {
    Duration left = Duration.between(Instant.now(), startAt);
    if (left.compareTo(Limits.TASK_DELAY_MAX) > 0) {
      throw new IllegalArgumentException("a task may start up to 400 days ahead, and " + startAt + " is later");
    }
    return left.isNegative() ? Duration.ZERO : left;
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof EnqueueOptions that && task.equals(that.task) && Objects.equals(startAt, that.startAt)
        && conditions.equals(that.conditions);
  }

  @Override
  public int hashCode() {
    return Objects.hash(task, startAt, conditions);
  }

  /** Lists the options that are set. */
  @Override
  public String toString() {
    Map<String, Object> set = new LinkedHashMap<>();
    set.put(task.isNamed ? "named" : "prefix", task.name);
    set.put("delay", Duration.ofMillis(task.delayMillis));
    set.put("at", startAt);
    set.put("headers", task.headers);
    set.put("after", task.after.entries().stream().map(After.Entry::name).toList());
    set.put("afterFailures", task.after.runsAfterFailures());
    set.put("ifAbsent", conditions.ifAbsent());
    set.put("uniqueFor", Duration.ofMillis(conditions.uniqueForMillis()));
    set.put("guard", conditions.guard());
    List<Object> unset = List.of("", Duration.ZERO, Map.of(), List.of(), false);
    set.values().removeIf(value -> value == null || unset.contains(value));
    return "EnqueueOptions" + set;
  }
}
