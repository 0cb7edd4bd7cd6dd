// Checks that the delay of a task, whether it was enqueued with one or waits for a retry, is never short by the
// leader's clock and ends within its bound (service_time.h). The lengths come from the clients' requests and the
// queue's settings.
#pragma once

#include <cstdint>
#include <map>

#include "sim/coordination/checks/blame_check.h"
#include "sim/coordination/checks/queue_history.h"
#include "sim/coordination/checks/service_time.h"

namespace conclave::sim {

class TaskDelayCheck {
 public:
  TaskDelayCheck(const QueueHistory& history, const BlameCheck& blame, bool unbounded_clock_drift)
      : history_(history), blame_(blame), unbounded_clock_drift_(unbounded_clock_drift) {}

  // BlameCheck must have seen the step.
  void on_step(const QueueHistory::Step& step);
  void check_delays_end(const ServiceTime& service) const;

  // Returns whether the task's current version has failed and has not been assigned or retried since.
  [[nodiscard]] bool waits_for_retry(const QueueHistory::Name& name) const;
  [[nodiscard]] uint64_t ended_count() const { return ended_count_; }
  [[nodiscard]] uint64_t converted_count() const { return converted_count_; }

 private:
  using Name = QueueHistory::Name;
  struct Delay {
    Instant began{};
    Duration least{};
    Duration most{};
    bool is_retry = false;
  };
  void begin(const Name& name, const Delay& delay);
  [[nodiscard]] Delay retry_delay(const QueueHistory::Step& step, const Name& name) const;

  const QueueHistory& history_;
  const BlameCheck& blame_;
  const bool unbounded_clock_drift_;
  std::map<Name, Delay> requested_;  // until the task is assigned, put again, retried or deleted
  std::map<Name, Delay> pending_;    // while the servers delay the task
  uint64_t ended_count_ = 0;
  uint64_t converted_count_ = 0;
};

}  // namespace conclave::sim
