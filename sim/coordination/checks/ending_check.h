// Knows how each task has really ended, from the commands and the requests behind them, and checks what Outcome and
// Task report against that. A report must have been true at some time during its call.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "sim/coordination/checks/queue_history.h"

namespace conclave::sim {

class EndingCheck {
 public:
  using Name = QueueHistory::Name;

  explicit EndingCheck(const QueueHistory& history) : history_(history) {}

  void on_step(const QueueHistory::Step& step);
  // `task` is unset if the server knew no task of that name. The call must have seen the entry `asked_at`.
  void note_report(const Name& name, LogIndex asked_at, const std::optional<v1::TaskDescription>& task);

  [[nodiscard]] uint64_t reported_death_count() const { return reported_death_count_; }
  [[nodiscard]] uint64_t stop_count() const { return stop_count_; }

 private:
  enum class Phase : uint8_t { kAbsent, kLive, kStopping, kDone, kDead, kCancelled };
  // The real state of a name, from one entry on.
  struct Truth {
    LogIndex since;
    Phase phase = Phase::kAbsent;
    bool was_ever_done = false;          // the name may be remembered, whatever a plain put has done with it since
    bool has_users_dead_letter = false;  // which is no ending of any task
    bool has_unmarked_dead_letter = false;
  };

  [[nodiscard]] Truth& change(const Name& name, LogIndex index);
  [[nodiscard]] static bool allows(const Truth& truth, const std::optional<v1::TaskDescription>& task);

  const QueueHistory& history_;
  std::map<Name, std::vector<Truth>> truths_;
  bool can_mark_dead_letters_ = true;
  uint64_t reported_death_count_ = 0;
  uint64_t stop_count_ = 0;
};

}  // namespace conclave::sim
