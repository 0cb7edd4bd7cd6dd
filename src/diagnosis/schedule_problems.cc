#include "diagnosis/schedule_problems.h"

#include <string>

#include <fmt/format.h>

#include "text/quoting.h"

namespace conclave::diagnosis {
namespace {

Problem blocked_schedule_problem(const v1::ScheduleDescription& schedule) {
  const std::string& queue = schedule.settings().queue();
  const std::string name = quote_final_argument(schedule.name());
  std::string why(describe_skip_cause(schedule.obstacle()));
  std::string remedy;
  switch (schedule.obstacle()) {
    case v1::SkippedRuns::NO_PERMISSION:
      if (schedule.is_suspended()) {
        why = fmt::format("'{}', who chose that queue, may not read the schedule's value", schedule.queue_setter());
        remedy = fmt::format(
            "If the readers of that queue should get the value, run this as a user who may read below {} and write "
            "below {}: `conclave schedule set --take-over --queue={} {}`.",
            shell_quote(schedule.name() + '/'), shell_quote(queue + '/'), shell_quote(queue), name);
        break;
      }
      why = schedule.creator().empty() ? "it has no creator, and its queue is in another namespace"
                                       : fmt::format("its creator '{}' may not write there", schedule.creator());
      remedy = fmt::format(
          "If the readers of that queue should get the schedule's value, run this as a user who may write below {}: "
          "`conclave schedule set --take-over {}`.",
          shell_quote(queue + '/'), name);
      break;
    case v1::SkippedRuns::NO_SPACE:
      remedy = "Delete keys, or raise the quota. `conclave kv usage` shows what uses the space.";
      break;
    case v1::SkippedRuns::QUEUE_FULL:
      remedy = fmt::format("Start a worker: `conclave queue work {} -- COMMAND`.", shell_quote(queue));
      break;
    default:
      remedy = fmt::format("Give it a queue that exists: `conclave schedule set --queue QUEUE {}`.", name);
  }
  return make_problem(
      {.kind = "schedule", .name = schedule.name()}, kWarning, "schedule_blocked",
      fmt::format("the schedule '{}' cannot put its task into '{}', because {}", schedule.name(), queue, why), remedy);
}

}  // namespace

std::string_view describe_skip_cause(v1::SkippedRuns::Cause cause) {
  switch (cause) {
    case v1::SkippedRuns::MISSED:
      return "a later run was due too";
    case v1::SkippedRuns::TOO_LATE:
      return "--late-max had passed";
    case v1::SkippedRuns::OVERLAP:
      return "the run before was not finished";
    case v1::SkippedRuns::RESTORE:
      return "it may have run before the restore";
    case v1::SkippedRuns::NO_PERMISSION:
      return "a permission was missing";
    case v1::SkippedRuns::NO_SPACE:
      return "the quota was used up";
    case v1::SkippedRuns::QUEUE_FULL:
      return "the queue was full";
    case v1::SkippedRuns::NO_QUEUE:
      return "the queue was deleted and could not be declared again";
    case v1::SkippedRuns::NOT_STARTED:
      return "no worker started it in time";
    default:
      return "of a cause that only a newer version knows";
  }
}

Problems schedule_problems(const v1::ScheduleDescription& schedule) {
  if (schedule.is_closed()) return {};
  const Subject subject{.kind = "schedule", .name = schedule.name()};
  const std::string name = quote_final_argument(schedule.name());
  if (schedule.settings().paused()) {
    return {make_problem(subject, kNote, "schedule_paused", fmt::format("the schedule '{}' is paused", schedule.name()),
                         fmt::format("When it should run again: `conclave schedule resume {}`.", name))};
  }
  if (schedule.has_ahead_until()) {
    return {make_problem(
        subject, kWarning, "schedule_ahead",
        fmt::format("the schedule '{}' fires nothing until {}, because the clocks have shown that time already",
                    schedule.name(), schedule.ahead_until().local()),
        fmt::format("Once the clocks of all servers are right: `conclave schedule reset {}`.", name))};
  }
  if (!schedule.fault().empty()) {
    return {make_problem(subject, kWarning, "schedule_blocked",
                         fmt::format("the schedule '{}' cannot be read: {}", schedule.name(), schedule.fault()),
                         "Upgrade all servers to the build that created it.")};
  }
  if (schedule.obstacle() != v1::SkippedRuns::NONE) return {blocked_schedule_problem(schedule)};
  if (schedule.has_overdue_since()) {
    return {make_problem(
        subject, kWarning, "schedule_overdue",
        fmt::format("the schedule '{}' has been due since {}", schedule.name(), schedule.overdue_since().local()),
        "A run waits while the clocks disagree or the leader is short of memory, which `conclave status` shows, and "
        "for its namespace's write rate, which `conclave namespaces` shows.")};
  }
  if (keeps_failing(schedule)) {
    return {make_problem(
        subject, kWarning, "schedule_failing",
        fmt::format("the last {} runs of the schedule '{}' have died, or were dropped before a worker started them",
                    schedule.failed_in_a_row(), schedule.name()),
        fmt::format("`conclave history {0}` shows why. After the repair: `conclave schedule run {0}`.", name))};
  }
  if (keeps_skipping(schedule)) {
    return {make_problem(
        subject, kWarning, "schedule_skipped",
        fmt::format("the schedule '{}' has skipped {} runs in a row, the last because {}", schedule.name(),
                    schedule.skipped_in_a_row(), describe_skip_cause(schedule.last_skip_cause())),
        schedule.blocking_task().empty() ? fmt::format("`conclave history {}` shows them.", name)
                                         : fmt::format("`conclave history {}` shows the task that it waits for.",
                                                       quote_final_argument(schedule.blocking_task())))};
  }
  if (schedule.last_skipped().time_ms() <= schedule.last().time_ms()) return {};
  const bool is_blocked = schedule.is_unfinished() && !schedule.settings().allow_overlap();
  // The schedule may have got another queue since.
  const std::string last_queue = schedule.last_task().substr(0, schedule.last_task().rfind('/'));
  return {make_problem(subject, kNote, "schedule_skipped",
                       fmt::format("the schedule '{}' has skipped its run of {}, because {}", schedule.name(),
                                   schedule.last_skipped().local(), describe_skip_cause(schedule.last_skip_cause())),
                       is_blocked ? fmt::format("`conclave queues {}` shows the task of the run before.",
                                                quote_final_argument(last_queue))
                                  : fmt::format("To make up for it: `conclave schedule run {}`.", name))};
}

}  // namespace conclave::diagnosis
