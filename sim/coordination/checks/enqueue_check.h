// Checks Enqueue and EnqueueMany:
// - Their tasks are put only while their guards hold, and the caller learns which tasks were put.
// - A unique name is not enqueued again while it is there, or for its duration after it was done.
// - A task is skipped only for those reasons, and a name is forgotten within its bound (service_time.h).
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "sim/coordination/checks/queue_history.h"
#include "sim/coordination/checks/service_time.h"

namespace conclave::sim {

class EnqueueCheck {
 public:
  EnqueueCheck(const QueueHistory& history, bool unbounded_clock_drift)
      : history_(history), unbounded_clock_drift_(unbounded_clock_drift) {}

  void on_step(const QueueHistory::Step& step);
  void note_enqueued(int64_t session, const v1::SessionRequest& request, const v1::Enqueued& enqueued);
  void check_delays_end(const ServiceTime& service) const;

  [[nodiscard]] uint64_t skipped_count() const { return skipped_count_; }

 private:
  using Name = QueueHistory::Name;
  using Step = QueueHistory::Step;
  struct UniqueName {
    Duration least{};
    Duration most{};
    Instant gone_at = kNever;  // when the task was deleted
  };
  void check_enqueue(const Step& step);
  void check_guard(const Step& step, const v1::KeyGuard& guard) const;
  void follow_records(const Step& step);
  [[nodiscard]] bool is_remembered_by_servers(const Name& name) const;

  const QueueHistory& history_;
  const bool unbounded_clock_drift_;
  std::map<Name, UniqueName> unique_names_;
  std::set<std::string> records_;                                          // the servers' records of unique names
  std::map<std::pair<int64_t, uint64_t>, std::set<Name>> put_by_request_;  // keyed by session and sequence
  uint64_t skipped_count_ = 0;
};

}  // namespace conclave::sim
