#include "coordination/schedule/firing.h"

#include <algorithm>
#include <utility>

#include "base/mark.h"
#include "coordination/common/namespace_room.h"
#include "coordination/common/recipe.h"
#include "coordination/names/name_owners.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {
namespace {

// Clocks that were never set can leave decades to count through, which must not stall the leader.
constexpr int64_t kSettledSecondsMax = 400 * calendar::kSecondsPerDay;

void begin_anew(int64_t changed, int64_t now, ScheduleProgress& progress) {
  if (std::exchange(progress.is_reset, false) && progress.settled_until > now + kAheadSecondsMax) {
    REACHED(schedule_reset);
    progress.settled_until = changed;
    progress.tracking.settled_local = 0;
    progress.tracking.unstarted_from = 0;
    if (progress.last_run > changed) progress.last_run = 0;
    if (progress.last_skipped > changed) progress.last_skipped = 0;
  }
  if (std::exchange(progress.begins_anew, false)) progress.settled_until = std::max(progress.settled_until, changed);
}

}  // namespace

int64_t schedule_time_of(int64_t wall_ms) {
  return std::clamp<int64_t>(wall_ms / 1000, 0, calendar::kEndOfTime);
}

int64_t settled_under(const calendar::Recurrence& recurrence, const ScheduleProgress& progress) {
  if (progress.tracking.settled_local == 0 || !recurrence.is_fixed_time()) return progress.settled_until;
  return std::max(progress.settled_until, recurrence.zone().occurrence_of(progress.tracking.settled_local).first);
}

void count_skipped(SkipCause cause, uint64_t count, int64_t last, ScheduleProgress& progress) {
  if (count == 0) return;
  progress.skipped.at(cause) += count;
  progress.last_skipped = last;
  progress.last_skip_cause = cause;
  // Each run that is put ends a series of skips, so dropped ones would never make a series of those.
  (cause == v1::SkippedRuns::NOT_STARTED ? progress.tracking.failed_in_a_row : progress.tracking.skipped_in_a_row) +=
      count;
}

Settlement settle(const calendar::Recurrence& recurrence, uint64_t late_max_ms, int64_t changed_ms, int64_t now_ms,
                  ScheduleProgress& progress) {
  const int64_t now = schedule_time_of(now_ms);
  begin_anew(schedule_time_of(changed_ms), now, progress);
  const std::optional<int64_t> first = recurrence.next_after(settled_under(recurrence, progress));
  if (!first || *first > now) {
    progress.is_restored = false;
    return {};
  }
  const calendar::Recurrence::Tally due = recurrence.tally(*first - 1, std::min(now, *first + kSettledSecondsMax));
  Settlement settlement{.days = (due.last - *first) / calendar::kSecondsPerDay};
  progress.settled_until = due.last;
  if (recurrence.is_fixed_time())
    progress.tracking.settled_local = schedule_time_of(1000 * recurrence.zone().local_time_at(due.last));
  const bool is_up_to_date = recurrence.next_after(due.last).value_or(INT64_MAX) > now;
  if (progress.is_restored || !is_up_to_date) {
    count_skipped(progress.is_restored ? v1::SkippedRuns::RESTORE : v1::SkippedRuns::MISSED, due.count, due.last,
                  progress);
    if (is_up_to_date) progress.is_restored = false;
    return settlement;
  }
  count_skipped(v1::SkippedRuns::MISSED, due.count - 1, due.before_last, progress);
  if (late_max_ms != 0 && std::cmp_greater(now_ms - 1000 * due.last, late_max_ms)) {
    count_skipped(v1::SkippedRuns::TOO_LATE, 1, due.last, progress);
  } else {
    settlement.due = due.last;
  }
  return settlement;
}

bool is_in_closed_namespace(const keyspace::View& view, ByteView name) {
  const keyspace::Namespace* const space = view.namespaces().of_name(name);
  return space != nullptr && (space->is_closed || space->move.blocks_writes());
}

size_t bytes_of_run(const ScheduleDefinition& definition) {
  // This covers the task's name twice, the overhead of two keys, and the counters.
  constexpr size_t kFixedBytes = 1280;
  return definition.value.size() + 3 * definition.queue.size() + kFixedBytes;
}

bool needs_creator(const keyspace::View& view, ByteView name, const ScheduleDefinition& definition) {
  return definition.creator.empty() && view.namespaces().of_name(name) != view.namespaces().of_name(definition.queue);
}

bool is_suspended(const SessionsBackend& backend, ByteView name, const ScheduleDefinition& definition) {
  const ScheduleSetters& setters = definition.setters;
  if (definition.value.empty() || setters.of_queue.empty() || setters.of_queue == setters.of_value) return false;
  return !backend.check_user(setters.of_queue).may_read_below(name);
}

bool may_fire(const SessionsBackend& backend, ByteView name, const ScheduleDefinition& definition) {
  if (is_suspended(backend, name, definition)) return false;
  return (definition.creator.empty() && !needs_creator(backend.view(), name, definition)) ||
         backend.may_put_tasks(definition.creator, definition.queue);
}

SkipCause obstacle_of(const SessionsBackend& backend, ByteView name, const ScheduleDefinition& definition) {
  const keyspace::View& view = backend.view();
  const std::string& queue = definition.queue;
  // The queue has another namespace than the schedule only if that was put around it later.
  if (is_in_closed_namespace(view, queue) || !may_fire(backend, name, definition))
    return v1::SkippedRuns::NO_PERMISSION;
  // Somebody has deleted the queue. A command that cannot declare it again would hold up the other schedules' runs.
  if (!is_queue(view, queue) && (refusal_of_queue(view, queue) || !is_free_of_plain_keys(view, queue) ||
                                 room_for(view, keyspace::Limit::kQueues, queue) <= 0))
    return v1::SkippedRuns::NO_QUEUE;
  if (!backend.has_room_below(queue, bytes_of_run(definition))) return v1::SkippedRuns::NO_SPACE;
  const std::string prefix = item_key(queue, {});
  const bool is_full = view.count(keyspace::KeyRange::of(prefix, claim_prefix_end(prefix))) >= kTasksPerQueueMax;
  return is_full ? v1::SkippedRuns::QUEUE_FULL : v1::SkippedRuns::NONE;
}

bool is_last_run_unfinished(const keyspace::View& view, const ScheduleProgress& progress) {
  return !progress.last_task.empty() && is_task(view.get(progress.last_task));
}

bool would_overlap(const keyspace::View& view, const ScheduleDefinition& definition, const ScheduleProgress& progress) {
  if (definition.allows_overlap || !is_last_run_unfinished(view, progress)) return false;
  // A run in an earlier queue is never dropped, and may have no worker. If it has one, the runs still take turns.
  return definition.start_within_ms == 0 || name_of(progress.last_task) == definition.queue;
}

bool add_schedule_queue(const keyspace::View& view, const std::string& queue, CommandBuilder& command) {
  const bool is_new = !is_queue(view, queue);
  is_new ? add_new_queue(view, queue, kNoQueueSettings, false, command) : require_tasks(view, queue, command);
  return is_new;
}

void add_scheduled_task(const ScheduleDefinition& definition, const std::string& key, ScheduleProgress& progress,
                        CommandBuilder& command) {
  command.if_create_revision(key, Revision()).put(key, definition.value, {});
  progress.last_task = key;
  progress.tracking.last_end = v1::LastRun::DONE;
}

void add_schedule_progress(ByteView name, LogIndex written_at, const ScheduleProgress& progress,
                           CommandBuilder& command) {
  const std::string key = schedule_record_key(name);
  command.if_record_written_at(key, written_at);
  command.put_record(key, encode(progress), {});
}

}  // namespace conclave::coordination
