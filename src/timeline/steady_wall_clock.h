// Tells whether the wall clock can be trusted with deleting old records. A machine may boot with a clock that is years
// ahead, so the clock must first have kept step with the monotonic one for a while.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <cstdlib>

#include "base/time.h"

namespace conclave::timeline {

class SteadyWallClock {
 public:
  explicit SteadyWallClock(Duration age_max) : time_needed_(std::min<Duration>(age_max, std::chrono::hours(1))) {}

  // Call this regularly, with readings of both clocks.
  [[nodiscard]] bool is_steady(Instant now, int64_t wall_ms) {
    const int64_t offset_ms = wall_ms - to_milliseconds(now - Instant());
    if (steady_since_ == kNever || std::abs(offset_ms - offset_ms_) > kJumpMs) steady_since_ = now;
    offset_ms_ = offset_ms;
    return now - steady_since_ >= time_needed_;
  }

 private:
  static constexpr int64_t kJumpMs = 60'000;

  Duration time_needed_;
  Instant steady_since_ = kNever;
  int64_t offset_ms_ = 0;
};

}  // namespace conclave::timeline
