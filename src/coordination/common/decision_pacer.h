// Paces a series of the leader's commands, of which one is in flight at a time. A command changes a batch of things,
// and fails as a whole if a user changed one of them meanwhile. The batches shrink while that happens, so that some
// get through.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include "base/time.h"
#include "coordination/common/proposal_outcome.h"

namespace conclave::coordination {

class DecisionPacer {
 public:
  explicit DecisionPacer(size_t batch_max) : batch_max_(batch_max), batch_size_(batch_max) {}

  [[nodiscard]] bool may_propose() const { return !is_in_flight_ && retry_at_ == kNever; }
  [[nodiscard]] size_t batch_size() const { return batch_size_; }
  // Call tick() when this has passed.
  [[nodiscard]] Instant next_deadline() const { return retry_at_; }
  void tick(Instant now) {
    if (now >= retry_at_) retry_at_ = kNever;
  }

  // Returns the number to pass to finish().
  [[nodiscard]] uint64_t begin() {
    is_in_flight_ = true;
    return ++number_;
  }
  // Returns false if forget() was called since the command began.
  bool finish(Instant now, uint64_t number, ProposalOutcome outcome) {
    if (number != number_) return false;
    is_in_flight_ = false;
    if (outcome == ProposalOutcome::kDone) {
      batch_size_ = std::min(2 * batch_size_, batch_max_);
    } else if (outcome == ProposalOutcome::kGuardFailed) {
      shrink();
    } else {
      retry_at_ = now + kRetryDelay;
    }
    return true;
  }
  void shrink() { batch_size_ = std::max<size_t>(1, batch_size_ / 2); }
  void forget() {
    is_in_flight_ = false;
    retry_at_ = kNever;
    ++number_;
  }

 private:
  static constexpr Duration kRetryDelay = std::chrono::milliseconds(100);

  size_t batch_max_;
  size_t batch_size_;
  bool is_in_flight_ = false;
  uint64_t number_ = 0;
  Instant retry_at_ = kNever;
};

}  // namespace conclave::coordination
