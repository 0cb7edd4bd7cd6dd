// Checks which task starts when, under the settings that are in force at that moment:
// - No task starts in a paused queue, or beyond the limits on running tasks, tasks per key and starts per second.
// - Older tasks start first. With a limit per key that holds within each key, and with a limit of 1 also across
// retries. Otherwise a worker that has failed twice may pass over retries.
// - In the end no task waits while it may start and a consumer has spare capacity.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "sim/coordination/checks/blame_check.h"
#include "sim/coordination/checks/queue_history.h"
#include "sim/coordination/checks/task_delay_check.h"

namespace conclave::sim {

class QueueLimitsCheck {
 public:
  QueueLimitsCheck(const QueueHistory& history, const BlameCheck& blame, const TaskDelayCheck& delays,
                   bool unbounded_clock_drift)
      : history_(history), blame_(blame), delays_(delays), unbounded_clock_drift_(unbounded_clock_drift) {}

  // The other checkers must have seen the step.
  void on_step(const QueueHistory::Step& step);
  // Describes a task that should start, or an assignment that should be gone. Returns "" if there is neither.
  [[nodiscard]] std::string describe_pending_assignment() const;
  [[nodiscard]] uint64_t limited_start_count() const { return limited_start_count_; }

 private:
  using Name = QueueHistory::Name;
  void check_running_limits(const Name& name) const;
  void check_rate(const Name& name, Instant now);
  void check_order(const Name& name, const QueueHistory::Task& task, LeaseId lease, LogIndex known_to_leader) const;
  [[nodiscard]] bool may_pass_over(LeaseId lease, const Name& name) const;
  void update_lines(const QueueHistory::Step& step);
  [[nodiscard]] bool is_held_back(const Name& name, const QueueHistory::Task& task) const;

  const QueueHistory& history_;
  const BlameCheck& blame_;
  const TaskDelayCheck& delays_;
  const bool unbounded_clock_drift_;
  std::map<std::string, std::vector<Instant>> starts_;  // of each queue, while it had a rate
  // The entry since which a task has been ready to start, and since which it has been ready, running or failed.
  std::map<Name, LogIndex> ready_since_;
  std::map<Name, LogIndex> in_line_since_;
  // By queue and the worker's name. Successes are left out, so this is at least the streak of any of its sessions.
  LogIndex last_assignment_at_;
  uint64_t limited_start_count_ = 0;
};

}  // namespace conclave::sim
