// Follows a schedule's runs after they were put: when one may start, when it is dropped, and how it ended. A run is a
// task that has the name of one, in a queue of its schedule. So it is still a run when it is retried or restored.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "coordination/common/command_builder.h"
#include "coordination/schedule/schedule_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_endings.h"

namespace conclave::coordination {

// Returns the schedule's queue, and the earlier ones that may still have its runs.
[[nodiscard]] std::set<std::string, std::less<>> queues_of(const StoredSchedule& schedule);
// Call this when `schedule` has got another queue than it had `before`.
void remember_earlier_queues(const keyspace::View& view, ByteView name, const StoredSchedule& before,
                             StoredSchedule& schedule);
// Returns the key of a run that a worker has, or an empty string.
[[nodiscard]] std::string running_run_of(const keyspace::View& view, ByteView name, const StoredSchedule& schedule);

// Returns the first second in which the run of that instant may no longer start. The schedule must have such a limit.
[[nodiscard]] int64_t start_deadline_of(const ScheduleDefinition& definition, int64_t instant);
// Deletes and counts the oldest run that has never started, if its time is up. Returns whether there was one. Either
// way, the caller must write the progress.
[[nodiscard]] bool drop_unstarted_run(const keyspace::View& view, ByteView name, int64_t now, StoredSchedule& schedule,
                                      CommandBuilder& command);

// Collects what one command does to runs, so that it writes the progress of each schedule once. Other tasks are
// ignored.
class RunChanges {
 public:
  explicit RunChanges(const keyspace::View& view) : view_(view) {}

  // `now` is in Unix seconds, and unset if the leader cannot trust its clock.
  [[nodiscard]] bool may_start(const TaskName& task, std::optional<int64_t> now);
  void on_start(const TaskName& task);
  // The task is done, dead or cancelled.
  void on_end(const TaskName& task, Ending ending);
  // The task was deleted while it ran, by the transaction that completed it. Below feature level 13, a cancelled task
  // leaves its ownership key too.
  void on_deleted_under_worker(const TaskName& task);
  // Returns whether the task is a run that must not overlap the others of its schedule.
  [[nodiscard]] bool runs_alone(const TaskName& task);
  [[nodiscard]] bool has_changes() const;
  void add_to(CommandBuilder& command) const;

 private:
  struct Schedule {
    StoredSchedule stored;
    bool has_start = false;
    bool is_changed = false;
  };
  struct Run {
    RunName name;
    Schedule* schedule = nullptr;  // null if the task is no run
    bool has_deadline = false;
    bool is_last = false;
  };
  [[nodiscard]] Run find(const TaskName& task);

  const keyspace::View& view_;
  std::map<std::string, Schedule> schedules_;
};

}  // namespace conclave::coordination
