#include "coordination/schedule/schedule_description.h"

#include <algorithm>

#include "base/key_layout.h"
#include "base/to_text.h"
#include "coordination/common/recipe.h"
#include "coordination/schedule/firing.h"
#include "coordination/schedule/runs.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

constexpr int64_t kOverdueSeconds = 60;

v1::ScheduleTime schedule_time(const Result<calendar::Recurrence>& recurrence, int64_t instant) {
  v1::ScheduleTime time;
  time.set_time_ms(1000 * instant);
  time.set_local(recurrence ? recurrence->zone().describe(instant) : calendar::format_utc(instant));
  return time;
}

void describe_settings(const ScheduleDefinition& definition, v1::ScheduleSettings& out) {
  out.set_expression(definition.expression);
  out.set_time_zone(definition.time_zone);
  out.set_queue(definition.queue);
  out.set_late_max_ms(definition.late_max_ms);
  out.set_start_within_ms(definition.start_within_ms);
  out.set_allow_overlap(definition.allows_overlap);
  out.set_paused(definition.is_paused);
}

// Returns the last run's task or, failing that, its dead letter.
std::optional<keyspace::KeyValue> find_last_run(const keyspace::View& view, const ScheduleProgress& progress) {
  const std::optional<PoolItemName> name = parse_item_key(progress.last_task);
  if (!name) return std::nullopt;
  std::optional<keyspace::KeyValue> task = view.get(progress.last_task);
  if (!is_task(task) && view.namespaces().owns_dead_letters(name->pool))
    task = view.get(item_key(dead_letter_queue_name(name->pool), name->item));
  return is_task(task) ? task : std::nullopt;
}

v1::LastRun::State state_of_last_run(const keyspace::View& view, const ScheduleProgress& progress) {
  if (progress.last_task.empty()) return v1::LastRun::NONE;
  const std::optional<keyspace::KeyValue> task = find_last_run(view, progress);
  if (!task) return progress.tracking.last_end == v1::LastRun::NONE ? v1::LastRun::ENDED : progress.tracking.last_end;
  if (task->key != progress.last_task) return v1::LastRun::DEAD;
  if (view.get(concat({kOwnershipKeyPrefix, task->key}))) return v1::LastRun::RUNNING;
  return task_record(view, name_of(task->key), *task).attempts > 0 ? v1::LastRun::RETRYING : v1::LastRun::WAITING;
}

void describe_past(const Result<calendar::Recurrence>& recurrence, const ScheduleProgress& progress,
                   v1::ScheduleDescription& out) {
  if (progress.last_run != 0) *out.mutable_last() = schedule_time(recurrence, progress.last_run);
  out.set_last_task(progress.last_task);
  const std::optional<PoolItemName> task = parse_item_key(progress.last_task);
  if (const std::optional<RunName> run = task ? parse_run_name(task->item) : std::nullopt) {
    v1::ScheduleTime& time = *out.mutable_last_run()->mutable_time() = schedule_time(recurrence, run->instant);
    if (run->is_manual) time.set_note("by hand");
  }
  out.set_runs(progress.runs);
  out.set_manual_runs(progress.manual_runs);
  out.set_failed_in_a_row(progress.tracking.failed_in_a_row);
  out.set_skipped_in_a_row(progress.tracking.skipped_in_a_row);
  for (size_t cause = 1; cause < kSkipCauseCount; ++cause) {
    if (progress.skipped.at(cause) == 0) continue;
    v1::SkippedRuns& skipped = *out.add_skipped();
    skipped.set_cause(static_cast<SkipCause>(cause));
    skipped.set_count(progress.skipped.at(cause));
  }
  if (progress.last_skipped == 0) return;
  *out.mutable_last_skipped() = schedule_time(recurrence, progress.last_skipped);
  out.set_last_skip_cause(progress.last_skip_cause);
}

void describe_future(const Result<calendar::Recurrence>& recurrence, const ScheduleProgress& progress, int64_t now,
                     size_t next_runs, v1::ScheduleDescription& out) {
  const bool is_ahead = progress.settled_until > now + kAheadSecondsMax;
  if (is_ahead && !progress.is_reset) *out.mutable_ahead_until() = schedule_time(recurrence, progress.settled_until);
  if (!recurrence) return out.set_fault(recurrence.error().message);
  if (out.settings().paused()) return;
  const int64_t settled = settled_under(*recurrence, progress);
  if (!progress.waits_for_leader() && !out.is_closed()) {
    const int64_t due = recurrence->next_after(settled).value_or(now);
    if (due < now - kOverdueSeconds) *out.mutable_overdue_since() = schedule_time(recurrence, due);
  }
  std::optional<int64_t> next = recurrence->next_after(is_ahead && progress.is_reset ? now : std::max(now, settled));
  for (; next && next_runs > 0; next = --next_runs > 0 ? recurrence->next_after(*next) : std::nullopt) {
    v1::ScheduleTime& time = *out.add_next() = schedule_time(recurrence, *next);
    time.set_note(recurrence->note_on(*next));
  }
}

}  // namespace

v1::ScheduleDescription describe_schedule(const SessionsBackend& backend, const std::string& name,
                                          const StoredSchedule& schedule, size_t next_runs) {
  const auto& [definition, progress, written_at] = schedule;
  const auto recurrence = calendar::Recurrence::parse(definition.expression, definition.time_zone);
  v1::ScheduleDescription out;
  out.set_name(name);
  describe_settings(definition, *out.mutable_settings());
  out.set_creator(definition.creator);
  out.set_needs_creator(needs_creator(backend.view(), name, definition));
  out.set_queue_setter(to_text(definition.setters.of_queue));
  out.set_is_suspended(is_suspended(backend, name, definition));
  out.set_is_unfinished(is_last_run_unfinished(backend.view(), progress));
  out.mutable_last_run()->set_state(state_of_last_run(backend.view(), progress));
  if (!definition.allows_overlap) {
    out.set_blocking_task(running_run_of(backend.view(), name, schedule));
    if (out.blocking_task().empty() && would_overlap(backend.view(), definition, progress))
      out.set_blocking_task(progress.last_task);
  }
  out.set_is_closed(is_in_closed_namespace(backend.view(), name));
  if (!out.is_closed()) out.set_obstacle(obstacle_of(backend, name, definition));
  describe_past(recurrence, progress, out);
  describe_future(recurrence, progress, schedule_time_of(backend.wall_milliseconds()), next_runs, out);
  return out;
}

std::string error_of_last_run(const keyspace::View& view, const ScheduleProgress& progress) {
  const std::optional<keyspace::KeyValue> task = find_last_run(view, progress);
  return task ? task_record(view, name_of(task->key), *task).error : "";
}

bool is_troubled(const v1::ScheduleDescription& schedule) {
  if (schedule.is_closed()) return false;
  return schedule.settings().paused() || schedule.obstacle() != v1::SkippedRuns::NONE || !schedule.fault().empty() ||
         schedule.has_ahead_until() || schedule.has_overdue_since() || schedule.failed_in_a_row() > 0 ||
         schedule.last_skipped().time_ms() > schedule.last().time_ms();
}

}  // namespace conclave::coordination
