package conclave.client;

import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.util.Optional;
import java.util.function.Function;

/**
 * The settings of a queue. Those that were never set are absent. Limits hold across all workers, and zero removes one. It is immutable, so
 * each method that takes a value returns a changed copy.
 */
public final class QueueSettings {
  final Message fields;

  QueueSettings(Message fields) {
    this.fields = fields;
  }

  /** Returns settings that set nothing. */
  public static QueueSettings none() {
    return new QueueSettings(new Message());
  }

  /** Sets the number of failures that makes a task dead. */
  public QueueSettings attempts(int value) {
    return with("attempts", Checks.count("attempts", value, 1, Limits.TASK_ATTEMPTS_MAX));
  }

  /** Returns the number of failures that makes a task dead. */
  public Optional<Long> attempts() {
    return read("attempts", Long::valueOf);
  }

  /** Sets the delay after the first failure, which doubles with each further one. */
  public QueueSettings backoff(Duration value) {
    return with("backoff_ms", Checks.millis("backoff", value, Limits.QUEUE_TIME_MAX));
  }

  /** Returns the delay after the first failure, which doubles with each further one. */
  public Optional<Duration> backoff() {
    return read("backoff_ms", QueueSettings::millis);
  }

  /** Sets the longest delay between two attempts. */
  public QueueSettings backoffMax(Duration value) {
    return with("backoff_max_ms", Checks.millis("backoffMax", value, Limits.QUEUE_TIME_MAX));
  }

  /** Returns the longest delay between two attempts. */
  public Optional<Duration> backoffMax() {
    return read("backoff_max_ms", QueueSettings::millis);
  }

  /** Sets how many tasks may run at once. */
  public QueueSettings runningMax(int value) {
    return with("running_max", Checks.count("runningMax", value, 0, Integer.MAX_VALUE));
  }

  /** Returns how many tasks may run at once. */
  public Optional<Long> runningMax() {
    return read("running_max", Long::valueOf);
  }

  /** Sets how many tasks may run at once whose names agree up to the first colon. */
  public QueueSettings runningPerKeyMax(int value) {
    return with("running_per_key_max", Checks.count("runningPerKeyMax", value, 0, Integer.MAX_VALUE));
  }

  /** Returns how many tasks may run at once whose names agree up to the first colon. */
  public Optional<Long> runningPerKeyMax() {
    return read("running_per_key_max", Long::valueOf);
  }

  /** Sets how many tasks may start in a second. */
  public QueueSettings startsPerSecond(double value) {
    if (value != 0 && !(value >= 0.01 && value <= 1e6)) {
      throw new IllegalArgumentException("startsPerSecond must be from 0.01 to 1,000,000, or 0 for no limit, not " + value);
    }
    return with("starts_per_second", value);
  }

  /** Returns how many tasks may start in a second. */
  public Optional<Double> startsPerSecond() {
    return read("starts_per_second", Double::valueOf);
  }

  /** Sets how long the name of a task stays taken after it is done. */
  public QueueSettings uniqueFor(Duration value) {
    return with("unique_for_ms", Checks.millis("uniqueFor", value, Limits.QUEUE_TIME_MAX));
  }

  /** Returns how long the name of a task stays taken after it is done. */
  public Optional<Duration> uniqueFor() {
    return read("unique_for_ms", QueueSettings::millis);
  }

  /** Sets how long a task that is done is remembered with its result. By default it is not. */
  public QueueSettings keepResult(Duration value) {
    return with("keep_result_ms", Checks.millis("keepResult", value, Limits.QUEUE_TIME_MAX));
  }

  /** Returns how long a task that is done is remembered with its result. */
  public Optional<Duration> keepResult() {
    return read("keep_result_ms", QueueSettings::millis);
  }

  /** Sets whether any put directly below the queue's name is a task. A new queue is closed by default. */
  public QueueSettings open(boolean value) {
    return with("open", value);
  }

  /** Returns whether any put directly below the queue's name is a task. */
  public Optional<Boolean> open() {
    return read("open", Boolean::valueOf);
  }

  /**
   * Has each task that dies copied into that queue too. The copy has the task's value, and the headers {@code conclave-origin-queue},
   * {@code conclave-origin-task}, {@code conclave-attempts} and {@code conclave-error}. An empty name turns this off.
   */
  public QueueSettings onDead(String queue) {
    return with("on_dead", Checks.name(queue));
  }

  /** Returns the queue that gets a copy of each task that dies. */
  public Optional<String> onDead() {
    return read("on_dead", Function.identity());
  }

  boolean keepsResults() {
    return fields.number("keep_result_ms") > 0;
  }

  /** Sets whether no task is handed out. */
  public QueueSettings paused(boolean value) {
    return with("paused", value);
  }

  /** Returns whether no task is handed out. */
  public Optional<Boolean> paused() {
    return read("paused", Boolean::valueOf);
  }

  private QueueSettings with(String field, Object value) {
    return new QueueSettings(fields.with(Message.of(field, value)));
  }

  private <T> Optional<T> read(String field, Function<String, T> parse) {
    return Administration.optional(fields, field).map(parse);
  }

  private static Duration millis(String text) {
    return Duration.ofMillis(Long.parseLong(text));
  }

  @Override
  public String toString() {
    return fields.toString();
  }
}
