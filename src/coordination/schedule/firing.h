// The rules by which a schedule's runs are fired or skipped. The leader and the operators' calls share them.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "calendar/recurrence.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/schedule/schedule_records.h"

namespace conclave::coordination {

// Returns a reading of a wall clock in seconds, within the range that the records can hold.
[[nodiscard]] int64_t schedule_time_of(int64_t wall_ms);

// Returns the instant up to which the runs are settled by these rules of the zone, which may differ from the last
// leader's.
[[nodiscard]] int64_t settled_under(const calendar::Recurrence& recurrence, const ScheduleProgress& progress);

struct Settlement {
  std::optional<int64_t> due;  // the one instant that is to fire; the caller records whether it did
  int64_t days = 0;            // the days that were counted through, as a measure of the work
};
// Moves the progress up to the present, and counts the runs that are past making up. It goes about a year at a time,
// so more may be due afterwards. `changed_ms` is when the progress was last written.
[[nodiscard]] Settlement settle(const calendar::Recurrence& recurrence, uint64_t late_max_ms, int64_t changed_ms,
                                int64_t now_ms, ScheduleProgress& progress);
void count_skipped(SkipCause cause, uint64_t count, int64_t last, ScheduleProgress& progress);

// Returns whether the namespace of the name is closed or moves. The leader writes nothing there.
[[nodiscard]] bool is_in_closed_namespace(const keyspace::View& view, ByteView name);
// Returns why the schedule could not put a task now, or NONE. The run before is not considered.
[[nodiscard]] SkipCause obstacle_of(const SessionsBackend& backend, ByteView name,
                                    const ScheduleDefinition& definition);
// A schedule from before access control has no creator. It needs none while its queue is in its own namespace.
[[nodiscard]] bool needs_creator(const keyspace::View& view, ByteView name, const ScheduleDefinition& definition);
// Returns whether the value is another user's, and the user who has chosen the queue may not read it.
[[nodiscard]] bool is_suspended(const SessionsBackend& backend, ByteView name, const ScheduleDefinition& definition);
// Returns whether access control lets the schedule put its tasks.
[[nodiscard]] bool may_fire(const SessionsBackend& backend, ByteView name, const ScheduleDefinition& definition);
// Returns an upper bound on what a run adds to the usage: its task, its queue's declaration and its progress.
[[nodiscard]] size_t bytes_of_run(const ScheduleDefinition& definition);
// Returns whether the last run keeps the next from being put.
[[nodiscard]] bool would_overlap(const keyspace::View& view, const ScheduleDefinition& definition,
                                 const ScheduleProgress& progress);
[[nodiscard]] bool is_last_run_unfinished(const keyspace::View& view, const ScheduleProgress& progress);

// Requires that the name is no pool's, and declares the queue if it is missing. Returns whether it was.
bool add_schedule_queue(const keyspace::View& view, const std::string& queue, CommandBuilder& command);
// Puts the task, which must not exist, and makes it the last one.
void add_scheduled_task(const ScheduleDefinition& definition, const std::string& key, ScheduleProgress& progress,
                        CommandBuilder& command);
// Writes the progress, and requires that the schedule is still as it was read. `written_at` is zero for a new one.
void add_schedule_progress(ByteView name, LogIndex written_at, const ScheduleProgress& progress,
                           CommandBuilder& command);

}  // namespace conclave::coordination
