// Measures how long the cluster was able to let delays pass, so that the checkers can tell a late delay from an outage.
// A delay may be late by 2.1%, by the time without a leader, and by a second for its start and for each new leader.
//
// Commit latency is unbounded under faults. A term therefore counts only from the first to the last moment at which its
// leader had been committing promptly for half a second.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "base/time.h"
#include "base/types.h"

namespace conclave::sim {

class ServiceTime {
 public:
  static constexpr Duration kSampleInterval = std::chrono::milliseconds(50);
  // The state of a leader that runs and accepts proposals.
  struct Leader {
    Term term;
    LogIndex last;
    LogIndex applied;
    uint64_t failed_writes = 0;  // the writes that its replica has refused or given up on
  };
  // Call this every kSampleInterval.
  void add_sample(Instant now, const std::optional<Leader>& leader);

  // Returns whether a delay that began then must have ended by now.
  [[nodiscard]] bool is_overdue(Instant began, Duration delay) const;
  // Returns how much of the time that has counted since then was spent in stalls, which the leader outlasted.
  [[nodiscard]] Duration stalled_since(Instant began) const;
  // Returns whether any time before `at` has counted.
  [[nodiscard]] bool began_before(Instant at) const { return !terms_.empty() && terms_.front().from < at; }

 private:
  struct Span {
    Term term;
    Instant from;
    Instant to;
  };

  std::deque<Leader> recent_samples_;  // of one term, oldest first
  Instant prompt_since_ = kNever;
  std::vector<Span> terms_;
  std::vector<Span> stalls_;  // the parts of terms_ in which the leader was not prompt
};

}  // namespace conclave::sim
