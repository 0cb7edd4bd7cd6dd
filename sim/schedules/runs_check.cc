#include "sim/schedules/runs_check.h"

#include <algorithm>
#include <optional>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/key_layout.h"
#include "coordination/work/queue_records.h"
#include "sim/schedules/check.h"

namespace conclave::sim {
namespace {

// Without faults, a command is committed and the clocks agree within this time.
constexpr int64_t kDeadlineSlackMs = 300;

std::optional<std::string> rest_after(std::string_view prefix, const std::string& key) {
  return key.starts_with(prefix) ? std::optional(key.substr(prefix.size())) : std::nullopt;
}
std::string schedule_of_task(const std::string& task) {
  return task.substr(0, task.find(':'));
}
std::string key_of_run(const std::string& task) {
  return fmt::format("{}/{}", kScheduledQueue, task);
}

// A skip reads "the run of ... (OVERLAP)" or "3 runs ... (MISSED)".
std::string gist_of(const v1::TimelineRecord& record) {
  const std::string& detail = record.detail();
  if (record.cause() != "skipped") return record.task().empty() ? record.cause() : record.cause() + ' ' + record.task();
  return fmt::format("skipped {} {}", detail.starts_with("the run") ? "1" : detail.substr(0, detail.find(' ')),
                     detail.substr(detail.rfind('(')));
}

}  // namespace

RunsCheck::RunsCheck(World& world, NodeCheck& check, bool is_fault_free, RunResult& result)
    : world_(world), check_(check), is_fault_free_(is_fault_free), result_(result) {
  check.add_observer(*this);
}

void RunsCheck::on_command_end() {
  const std::string owners = std::string(kOwnershipKeyPrefix) + key_of_run("");
  for (const NodeCheck::Event& event : events_) {
    if (const auto name = rest_after(kScheduleKeyPrefix, event.key)) on_definition(*name, event);
    if (const auto task = rest_after(owners, event.key); task && !event.is_put) running_.erase(*task);
  }
  bool is_assignment = false;
  for (const NodeCheck::RecordChange& record : command_.records) {
    if (const auto name = rest_after(coordination::kScheduleRecordPrefix, record.key); name && record.is_put)
      on_progress(*name, record.value);
    if (!record.is_put) on_record_erased(record.key);
    is_assignment = is_assignment || record.key == coordination::kQueueSequencerRecordKey;
  }
  for (const NodeCheck::Event& event : events_) {
    if (const auto task = rest_after(key_of_run(""), event.key)) on_task(*task, event.is_put);
    if (const auto task = rest_after(owners, event.key); task && event.is_put) on_start(*task);
  }
  for (auto& [name, schedule] : schedules_) {
    schedule.is_known_to_queues = schedule.is_known_to_queues || is_assignment;
    if (schedule.unseen_drops != 0)
      check_.report_violation(fmt::format("the schedule {} counted other runs than it dropped", name));
  }
  events_.clear();
  command_ = {};
}

void RunsCheck::on_definition(const std::string& name, const NodeCheck::Event& event) {
  if (!is_operators_schedule(name)) return;
  if (!event.is_put) {
    schedules_.erase(name);
    return expect_record(name, "deleted");
  }
  const auto [at, is_new] = schedules_.try_emplace(name);
  coordination::ScheduleDefinition& after = at->second.definition;
  coordination::ScheduleDefinition before = after;
  ASSERT(decode(event.value, after));
  if (is_new) return expect_record(name, "created");
  if (before == after) return;
  before.is_paused = after.is_paused;
  expect_record(name, before != after ? "changed" : after.is_paused ? "paused" : "resumed");
}

void RunsCheck::on_progress(const std::string& name, const std::string& value) {
  if (!is_operators_schedule(name)) return;
  Schedule& schedule = schedules_[name];
  const coordination::ScheduleProgress before = schedule.progress;
  ASSERT(decode(value, schedule.progress));
  if (schedule.progress.is_reset && !before.is_reset) expect_record(name, "reset");
  for (size_t cause = 1; cause < coordination::kSkipCauseCount; ++cause) {
    const uint64_t count = schedule.progress.skipped.at(cause) - before.skipped.at(cause);
    if (count == 0) continue;
    expect_record(name, fmt::format("skipped {} ({})", count,
                                    v1::SkippedRuns::Cause_Name(static_cast<coordination::SkipCause>(cause))));
    if (cause == v1::SkippedRuns::NOT_STARTED) schedule.unseen_drops += static_cast<int64_t>(count);
  }
}

// An operator's retry of a run that has failed, but is not dead, erases only its failures.
void RunsCheck::on_record_erased(const std::string& key) {
  if (!events_.empty() || command_.header.term != Term()) return;
  const auto task = rest_after(coordination::task_record_key(kScheduledQueue, ""), key);
  if (task && tasks_.contains(*task) && schedules_.contains(schedule_of_task(*task)))
    expect_record(schedule_of_task(*task), "retried " + key_of_run(*task));
}

void RunsCheck::on_start(const std::string& task) {
  const std::string name = schedule_of_task(task);
  const auto other = running_.lower_bound(name + ':');
  const std::string beside = other != running_.end() && schedule_of_task(*other) == name ? *other : "";
  running_.insert(task);
  ++result_.counts["runs started"];
  const auto found = schedules_.find(name);
  if (found == schedules_.end()) return;
  Schedule& schedule = found->second;
  if (schedule.is_known_to_queues && !schedule.definition.allows_overlap && !beside.empty())
    check_.report_violation(fmt::format("{} has started while {} runs", task, beside));
  if (schedule.unstarted.erase(task) > 0 && is_fault_free_ && ms_after_deadline(schedule, task) > kDeadlineSlackMs)
    check_.report_violation(fmt::format("{} has started too late", task));
}

void RunsCheck::on_task(const std::string& task, bool is_put) {
  if (is_put) {
    tasks_.insert(task);
  } else {
    tasks_.erase(task);
  }
  const std::string name = schedule_of_task(task);
  const auto found = schedules_.find(name);
  if (found == schedules_.end()) return;
  Schedule& schedule = found->second;
  const bool is_leaders = command_.header.term != Term();
  const bool has_dead_letter =
      std::ranges::count(events_, fmt::format("{}.dead/{}", kScheduledQueue, task), &NodeCheck::Event::key) > 0;
  if (is_put) {
    expect_record(name, (has_dead_letter ? "retried " : "put ") + key_of_run(task));
    if (has_dead_letter) ++result_.counts["dead runs retried"];
    schedule.own_runs.insert(task);
    if (is_leaders && schedule.definition.start_within_ms != 0) schedule.unstarted.insert(task);
    return;
  }
  if (has_dead_letter) {
    expect_record(name, "dead " + key_of_run(task));
    if (schedule.own_runs.contains(task)) check_failure(schedule, task, v1::LastRun::DEAD);
  } else if (is_leaders) {
    ++result_.counts["runs dropped"];
    --schedule.unseen_drops;
    check_failure(schedule, task, v1::LastRun::DROPPED);
    if (!schedule.unstarted.contains(task))
      check_.report_violation(fmt::format("{} was dropped, although it had started or had no limit", task));
    if (is_fault_free_ && std::abs(ms_after_deadline(schedule, task)) > kDeadlineSlackMs)
      check_.report_violation(fmt::format("{} was dropped at the wrong time", task));
  } else {
    expect_record(name, "done " + key_of_run(task));
  }
  schedule.own_runs.erase(task);
  schedule.unstarted.erase(task);
}

void RunsCheck::check_failure(const Schedule& schedule, const std::string& task, v1::LastRun::State end) {
  const coordination::RunTracking& tracking = schedule.progress.tracking;
  if (tracking.failed_in_a_row == 0 || (schedule.progress.last_task == key_of_run(task) && tracking.last_end != end))
    check_.report_violation(
        fmt::format("the schedule does not know that {} is {}", task, v1::LastRun::State_Name(end)));
}

int64_t RunsCheck::ms_after_deadline(const Schedule& schedule, const std::string& task) const {
  return world_.machine(0).clock.wall_milliseconds() - 1000 * instant_in_task_name(task.substr(task.find(':') + 1)) -
         static_cast<int64_t>(schedule.definition.start_within_ms);
}

void RunsCheck::expect_record(const std::string& name, const std::string& what) {
  records_.emplace(command_.index.value(), name + ": " + what);
}

std::string RunsCheck::compare_with(const TimelineCheck::Answer& timeline) const {
  auto missing = records_;
  for (const v1::TimelineRecord& record : timeline.records) {
    if (record.kind() != "schedule" || !is_operators_schedule(record.name())) continue;
    if (missing.erase({record.index(), record.name() + ": " + gist_of(record)}) == 0)
      return "the timeline has invented or repeated " + record.ShortDebugString();
    ++result_.counts["records of schedules checked"];
  }
  for (const auto& [index, what] : missing) {
    const auto hides_it = [at = index](const v1::TimelineGap& gap) {
      return (gap.only().empty() || gap.only() == "grants") && gap.after_index() < at && at <= gap.through_index();
    };
    if (index <= timeline.complete_through && std::ranges::none_of(timeline.gaps, hides_it))
      return fmt::format("the timeline has no gap at entry {}, but lacks '{}'", index, what);
  }
  return {};
}

}  // namespace conclave::sim
