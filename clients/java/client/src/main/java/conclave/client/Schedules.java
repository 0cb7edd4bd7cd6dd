package conclave.client;

import conclave.client.wire.Message;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;

/** A schedule has the cluster put a task into a queue each time that a cron expression is due, whether or not this process runs. */
public final class Schedules {
  /**
   * A schedule.
   *
   * @param name its name
   * @param settings its settings
   * @param paused whether an operator has paused it
   * @param next the next three runs
   * @param last the last run that put a task
   * @param runs the number of runs that put a task
   * @param skipped the numbers of skipped runs by their cause, such as OVERLAP
   */
  public record Description(String name, ScheduleSettings settings, boolean paused, List<Instant> next, Optional<Instant> last, long runs,
      Map<String, Long> skipped) {}

  /**
   * A schedule with the state of its last run.
   *
   * @param description all else about it
   * @param lastState such as RUNNING, DONE or DEAD; empty if no run is known
   */
  public record Details(Description description, Optional<String> lastState) {}

  private final Administration calls;

  Schedules(Engine engine) {
    calls = new Administration(engine);
  }

  /** Declares a schedule, and returns whether it is new. It is rejected with SCHEDULE_DIFFERS if it exists with other settings. */
  public boolean create(String name, ScheduleSettings settings) {
    return declare(name, settings, false);
  }

  /** Like {@link #create}, but gives an existing schedule these settings. */
  public boolean replace(String name, ScheduleSettings settings) {
    return declare(name, settings, true);
  }

  /** Describes a schedule. It is rejected with NO_SCHEDULE if there is none. */
  public Description describe(String name) {
    return details(name).description();
  }

  /** Like {@link #describe}, but tells more. */
  public Details details(String name) {
    return detailsOf(calls.call("schedule/describe", Message.of("name", Checks.name(name))));
  }

  /** Returns those that have the prefix and that the caller may see, by name. They have no values, and one next run each. */
  public List<Details> list(String prefix) {
    Message request = Message.of("prefix", prefix.isEmpty() ? prefix : Checks.name(prefix));
    return calls.list("schedule/list", request, "schedules", "name", Integer.MAX_VALUE).stream().map(Schedules::detailsOf).toList();
  }

  /** Has the schedule put no more tasks. */
  public void pause(String name) {
    setPaused(name, true);
  }

  /** Ends a pause, whose runs are not made up. */
  public void resume(String name) {
    setPaused(name, false);
  }

  /** Puts a task now, and returns its name. It is rejected with IN_USE if that would overlap the run before. */
  public String run(String name) {
    return calls.callOnce("schedule/run", Message.of("name", Checks.name(name))).text("task");
  }

  /** Deletes a schedule. The tasks that it has put stay in their queue. */
  public void delete(String name) {
    calls.callOnce("schedule/delete", Message.of("name", Checks.name(name)));
  }

  private boolean declare(String name, ScheduleSettings settings, boolean replace) {
    Message request = Message.of("name", Checks.name(name), "settings", settings.timeZone(settings.timeZone()).fields, "replace", replace);
    return !calls.callIdempotent("schedule/create", request).flag("existed");
  }

  private void setPaused(String name, boolean paused) {
    calls.callIdempotent("schedule/update", Message.of("name", Checks.name(name), "settings", Message.of("paused", paused)));
  }

  private static Details detailsOf(Message schedule) {
    return new Details(descriptionOf(schedule), Administration.optional(schedule.message("last_run"), "state"));
  }

  private static Description descriptionOf(Message schedule) {
    String name = schedule.text("name");
    Message stored = schedule.message("settings");
    // The pause stays out of the settings, so that declaring them again neither pauses nor resumes.
    ScheduleSettings settings = ScheduleSettings.of(stored.text("expression"), stored.text("queue")).timeZone(stored.text("time_zone"))
        .value(Bytes.in(stored, "value")).lateMax(Administration.duration(stored, "late_max_ms"))
        .allowOverlap(stored.flag("allow_overlap")).startWithin(Administration.duration(stored, "start_within_ms"));
    return new Description(name, settings, stored.flag("paused"), schedule.messages("next").stream().map(Schedules::instantOf).toList(),
        schedule.has("last") ? Optional.of(instantOf(schedule.message("last"))) : Optional.empty(), schedule.number("runs"),
        schedule.messages("skipped").stream()
            .collect(Collectors.toUnmodifiableMap(each -> each.text("cause"), each -> each.number("count"))));
  }

  private static Instant instantOf(Message time) {
    return Instant.ofEpochMilli(time.number("time_ms"));
  }
}
