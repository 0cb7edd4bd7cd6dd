// Finds the task that kills its workers, without charging the tasks that run beside it.
//
// Only a task that was lost alone is charged an attempt. Tasks that are lost together just run again, six times: most
// workers die of something else, such as a deploy, and long tasks would otherwise keep a worker nearly idle for hours.
// After each further loss they run among half as many, so the culprit is soon alone and the others complete.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string_view>

#include "coordination/queue/backlog.h"
#include "coordination/work/queue_records.h"

namespace conclave::coordination {

inline constexpr std::string_view kWorkerLostError = "its worker was lost";

inline constexpr uint32_t kHarmlessLossesMax = 5;

// A task whose worker was lost. What follows from that is stored when the task is next assigned.
struct TaskLoss {
  Revision token;
  uint32_t tasks = 0;  // how many tasks the worker had, including this one
  [[nodiscard]] bool costs_attempt() const { return tasks == 1; }
};

[[nodiscard]] inline TaskRecord record_after_loss(TaskRecord record, const TaskLoss& loss) {
  record.is_postponed = false;
  if (loss.costs_attempt()) {
    ++record.attempts;
    record.error = kWorkerLostError;
    record.stack_trace = StackTrace::kNone;
  } else if (record.runs_among_max == 0 && record.shared_loss_count < kHarmlessLossesMax) {
    ++record.shared_loss_count;
  } else if (record.runs_among_max == 0) {
    record.runs_among_max = kTasksPerConsumerMax;
  } else {
    record.runs_among_max = std::max<uint32_t>(1, std::min(record.runs_among_max, loss.tasks) / 2);
  }
  return record;
}

// Returns zero if any worker may run the task.
[[nodiscard]] inline uint32_t enforced_runs_among_max(const TaskRecord& record) {
  return record.runs_among_max == kTasksPerConsumerMax ? 0 : record.runs_among_max;
}

[[nodiscard]] inline Backlog::Kind kind_of_task(const std::optional<TaskRecord>& record) {
  if (!record || (record->is_postponed && record->attempts == 0)) return Backlog::Kind::kFresh;
  return enforced_runs_among_max(*record) > 0 ? Backlog::Kind::kSuspect : Backlog::Kind::kRetry;
}

}  // namespace conclave::coordination
