#include "sim/schedules/check.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/key_layout.h"
#include "sim/raft/membership_changes.h"

namespace conclave::sim {
namespace {

// The leader may be ahead by the tolerance, and trusts a reading for five seconds after that clock was set back.
constexpr int64_t kEarlySecondsMax = 20;

const PeriodicExpression& periodic(const std::string& expression) {
  const auto* const found =
      std::ranges::find_if(kPeriodicExpressions, [&](const auto& each) { return each.text == expression; });
  ASSERT(found != std::end(kPeriodicExpressions));
  return *found;
}

}  // namespace

int64_t instant_in_task_name(const std::string& text) {
  const auto number = [&text](size_t at, size_t size) { return std::stoi(text.substr(at, size)); };
  const std::chrono::sys_days day = std::chrono::year(number(0, 4)) / number(5, 2) / number(8, 2);
  return int64_t{86'400} * day.time_since_epoch().count() + int64_t{3600} * number(11, 2) +
         int64_t{60} * number(14, 2) + number(17, 2);
}

SchedulesCheck::SchedulesCheck(World& world, NodeCluster& cluster, bool is_fault_free, RunResult& result)
    : world_(world),
      cluster_(cluster),
      check_(cluster.check()),
      is_fault_free_(is_fault_free),
      result_(result),
      highest_wall_seconds_(world.size()) {
  check_.add_observer(*this);
}

void SchedulesCheck::read_clocks() {
  for (size_t node = 0; node < world_.size(); ++node) {
    highest_wall_seconds_[node] =
        std::max(highest_wall_seconds_[node], world_.machine(node).clock.wall_milliseconds() / 1000);
  }
}

uint64_t SchedulesCheck::runs_of(const std::string& name) const {
  const auto found = schedules_.find(name);
  return found == schedules_.end() ? 0 : found->second.runs;
}

void SchedulesCheck::on_command(const NodeCheck::AppliedCommand& command) {
  is_leaders_command_ = command.header.term != Term();
  if (is_leaders_command_) proposer_ = machine_of(command.header.origin);
  for (const NodeCheck::RecordChange& record : command.records) {
    if (!record.key.starts_with(coordination::kScheduleRecordPrefix)) continue;
    const std::string name = record.key.substr(coordination::kScheduleRecordPrefix.size());
    if (!is_operators_schedule(name)) continue;
    Schedule& schedule = schedules_[name];
    if (!record.is_put) {
      schedule = {.runs = schedule.runs};
      continue;
    }
    coordination::ScheduleProgress& after = written_[name];
    ASSERT(decode(record.value, after));
    if (is_leaders_command_ && schedule.progress.is_reset && after.settled_until < schedule.progress.settled_until) {
      ++result_.counts["schedules reset"];
      schedule.last_fired = schedule.last_fired_local = 0;
    }
  }
}

void SchedulesCheck::on_event(int64_t /*revision*/, const NodeCheck::Event& event) {
  if (event.is_put && event.key.starts_with(kScheduleKeyPrefix)) {
    Schedule& schedule = schedules_[event.key.substr(kScheduleKeyPrefix.size())];
    ASSERT(decode(event.value, schedule.definition));
  }
  if (!event.key.starts_with(fmt::format("{}/", kScheduledQueue))) return;
  if (!event.is_put) {
    tasks_.erase(event.key);
    return;
  }
  const size_t colon = event.key.find(':');
  const std::string name = event.key.substr(0, colon).substr(kScheduledQueue.size() + 1);
  // An operator has retried a dead run. It may be put beside any other, and RunsCheck sees that it waits its turn.
  if (!is_leaders_command_ && !written_.contains(name)) return;
  Schedule& schedule = schedules_[name];
  if (!schedule.definition.allows_overlap && tasks_.contains(schedule.last_task))
    check_.report_violation(fmt::format("{} was put beside {}", event.key, schedule.last_task));
  tasks_.insert(event.key);
  schedule.last_task = event.key;
  if (!event.key.contains("manual")) check_run(name, instant_in_task_name(event.key.substr(colon + 1)), schedule);
}

int64_t SchedulesCheck::offset_for_proposer(const Schedule& schedule) const {
  if (schedule.definition.time_zone != kDisputedZone) return 0;
  return is_fault_free_ || proposer_ % 2 == 0 ? 3600 : 7200;
}

void SchedulesCheck::check_run(const std::string& name, int64_t instant, Schedule& schedule) {
  const auto report = [&](const std::string& what) {
    check_.report_violation(fmt::format("the schedule {} fired {} {}", name, instant, what));
  };
  if (instant <= schedule.last_fired) report(fmt::format("again, after it had fired {}", schedule.last_fired));
  if (instant % periodic(schedule.definition.expression).seconds != 0) report("although that is none of its instants");
  if (periodic(schedule.definition.expression).is_fixed_time) {
    const int64_t local = instant + offset_for_proposer(schedule);
    if (local <= std::exchange(schedule.last_fired_local, local))
      report("for a local time that had passed by other rules");
    ++result_.counts["runs at fixed times"];
  }
  if (schedule.definition.is_paused) report("while it was paused");
  read_clocks();
  const auto has_come_near = [instant](int64_t highest) { return highest + kEarlySecondsMax >= instant; };
  if (2 * static_cast<size_t>(std::ranges::count_if(highest_wall_seconds_, has_come_near)) <= cluster_.fewest_voters())
    report("before a majority of the clocks had come near it");
  schedule.last_fired = instant;
  ++schedule.runs;
  ++schedule.runs_in_command;
  ++result_.counts["runs fired"];
}

void SchedulesCheck::on_command_end() {
  for (auto& [name, after] : std::exchange(written_, {})) {
    Schedule& schedule = schedules_.at(name);
    if (is_leaders_command_) check_accounts(name, schedule, after);
    schedule.progress = std::move(after);
    schedule.runs_in_command = 0;
  }
}

void SchedulesCheck::check_accounts(const std::string& name, const Schedule& schedule,
                                    const coordination::ScheduleProgress& after) {
  const coordination::ScheduleProgress& before = schedule.progress;
  uint64_t skipped = 0;
  for (size_t cause = 0; cause < coordination::kSkipCauseCount; ++cause) {
    const uint64_t count = after.skipped.at(cause) - before.skipped.at(cause);
    // A dropped run has fired, and RunsCheck counts it.
    if (count == 0 || cause == v1::SkippedRuns::NOT_STARTED) continue;
    skipped += count;
    const std::string why = v1::SkippedRuns::Cause_Name(static_cast<coordination::SkipCause>(cause));
    ++result_.counts["skips: " + why];
    const bool may_predate_access_control = cause == v1::SkippedRuns::NO_PERMISSION && cluster_.has_own_clients();
    if (is_fault_free_ && cause != v1::SkippedRuns::OVERLAP && !may_predate_access_control)
      check_.report_violation(fmt::format("the schedule {} skipped a run as {} without any fault", name, why));
  }
  if (after.runs - before.runs != schedule.runs_in_command)
    check_.report_violation(fmt::format("the schedule {} counted other runs than it fired", name));
  // The instants before a change or a reset are not owed.
  if (before.begins_anew || after.settled_until < before.settled_until) return;
  const int64_t period = periodic(schedule.definition.expression).seconds;
  int64_t from = before.settled_until;
  // Nor are those whose local times a leader with other rules has settled.
  if (periodic(schedule.definition.expression).is_fixed_time && after.settled_until > from)
    from = std::max(from, before.tracking.settled_local - offset_for_proposer(schedule));
  const int64_t passed = after.settled_until / period - from / period;
  if (std::cmp_not_equal(passed, schedule.runs_in_command + skipped)) {
    check_.report_violation(fmt::format("the schedule {} passed {} instants, of which {} fired and {} were counted",
                                        name, passed, schedule.runs_in_command, skipped));
  }
}

}  // namespace conclave::sim
