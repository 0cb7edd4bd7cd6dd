package conclave.client;

import conclave.client.wire.Limits;
import conclave.client.wire.Message;
import java.time.Duration;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.util.Base64;
import java.util.Objects;

/** When the cluster puts a task, and where. It is immutable, so each method that takes a value returns a changed copy. */
public final class ScheduleSettings {
  final Message fields;

  ScheduleSettings(Message fields) {
    this.fields = fields;
  }

  /** The expression is cron's five fields, a word such as {@code "@daily"}, or {@code "@every 90s"}. The zone is UTC. */
  public static ScheduleSettings of(String expression, String queue) {
    return new ScheduleSettings(Message.of("expression", Objects.requireNonNull(expression), "queue", Checks.name(queue)));
  }

  /**
   * Takes the queue and the value from a call.
   *
   * @throws IllegalArgumentException if the call has options
   */
  public static ScheduleSettings of(String expression, JobCall<?> call) {
    call.checkOptions(EnqueueOptions.defaults(), "a schedule names and times its runs itself, and takes no options");
    return of(expression, call.queue()).value(call.value());
  }

  /** Returns the expression. */
  public String expression() {
    return fields.text("expression");
  }

  /** Returns the queue that gets the tasks. */
  public String queue() {
    return fields.text("queue");
  }

  /** Sets the zone of the expression, such as "Europe/Berlin". */
  public ScheduleSettings timeZone(String name) {
    return with("time_zone", Objects.requireNonNull(name));
  }

  /** Sets the zone of the expression, which must be a region or UTC. */
  public ScheduleSettings timeZone(ZoneId zone) {
    return timeZone(zone.equals(ZoneOffset.UTC) ? "UTC" : zone.getId());
  }

  /** Returns the zone of the expression. */
  public String timeZone() {
    return fields.text("time_zone", "UTC");
  }

  /** Sets the value of each task. */
  public ScheduleSettings value(Bytes value) {
    return with("value", Base64.getEncoder().encodeToString(value.toArray()));
  }

  /** Sets the value of each task, as UTF-8. */
  public ScheduleSettings value(String value) {
    return value(Bytes.of(value));
  }

  /** Returns the value of each task. */
  public Bytes value() {
    return Bytes.in(fields, "value");
  }

  /** Has a run skipped that would be put later than this. Zero means no limit. */
  public ScheduleSettings lateMax(Duration value) {
    return with("late_max_ms", Checks.millis("lateMax", value, Limits.LATE_MAX));
  }

  /** Returns how late a run may be, or zero for no limit. */
  public Duration lateMax() {
    return Administration.duration(fields, "late_max_ms");
  }

  /** Has a run dropped that no worker has started this long after it was due. Zero means no limit. */
  public ScheduleSettings startWithin(Duration value) {
    return with("start_within_ms", Checks.millis("startWithin", value, Limits.LATE_MAX));
  }

  /** Returns how long a run may wait for its first start, or zero for no limit. */
  public Duration startWithin() {
    return Administration.duration(fields, "start_within_ms");
  }

  /** Sets whether a task is put even while that of the run before is in the queue. */
  public ScheduleSettings allowOverlap(boolean value) {
    return with("allow_overlap", value);
  }

  /** Returns whether a task is put even while that of the run before is in the queue. */
  public boolean allowOverlap() {
    return fields.flag("allow_overlap");
  }

  private ScheduleSettings with(String field, Object value) {
    return new ScheduleSettings(fields.with(Message.of(field, value)));
  }

  @Override
  public String toString() {
    return fields.toString();
  }
}
