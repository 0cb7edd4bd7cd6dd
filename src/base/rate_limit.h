// Measures a rate, and limits one.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "base/time.h"

namespace conclave {

// A counter that also knows its rate over the last two to four seconds.
class RateCounter {
 public:
  void add(Instant now, uint64_t amount) {
    if (const int64_t period = (now - Instant{}) / kPeriod; period != period_) {
      in_period_before_ = period == period_ + 1 ? in_period_ : 0;
      in_period_ = 0;
      period_ = period;
    }
    in_period_ += amount;
    total_ += amount;
  }
  [[nodiscard]] uint64_t total() const { return total_; }
  [[nodiscard]] double per_second(Instant now) const {
    RateCounter current = *this;
    current.add(now, 0);
    const std::chrono::duration<double> covered = kPeriod + (now - Instant{}) % kPeriod;
    return static_cast<double>(current.in_period_before_ + current.in_period_) / covered.count();
  }

 private:
  static constexpr Duration kPeriod = std::chrono::seconds(2);
  uint64_t total_ = 0;
  int64_t period_ = 0;
  uint64_t in_period_ = 0;
  uint64_t in_period_before_ = 0;
};

// Work is paid for after it has begun, so no request is too large for a rate. After a pause, a second's worth of work
// may begin at once.
class RateLimit {
 public:
  // Zero means no limit. A debt at the old rate is forgiven, because it would outlast a raised limit.
  void set(uint64_t bytes_per_second) {
    if (std::exchange(bytes_per_second_, bytes_per_second) != bytes_per_second) opens_at_ = Instant::min();
  }
  [[nodiscard]] uint64_t bytes_per_second() const { return bytes_per_second_; }
  [[nodiscard]] Instant opens_at() const { return opens_at_; }
  void pay(Instant now, uint64_t bytes) {
    if (bytes_per_second_ == 0) return;
    const Duration cost = kSecond * static_cast<int64_t>(bytes) / static_cast<int64_t>(bytes_per_second_);
    opens_at_ = std::max(opens_at_, now - kSecond) + cost;
  }

 private:
  static constexpr Duration kSecond = std::chrono::seconds(1);
  uint64_t bytes_per_second_ = 0;
  Instant opens_at_ = Instant::min();
};

}  // namespace conclave
