// Says whether the event loop has had time to spare lately. It counts the time asleep and not the CPU time, because a
// server whose container is throttled uses little of that, and is overloaded all the same.
#pragma once

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/time.h"

namespace conclave::server {

class LoopLoad {
 public:
  // Call this several times a second, with net::Loop::time_asleep().
  void sample(Instant now, Duration time_asleep) {
    const std::chrono::duration<double> elapsed = now - std::exchange(sampled_at_, now);
    const std::chrono::duration<double> slept = time_asleep - std::exchange(time_asleep_, time_asleep);
    if (elapsed.count() <= 0) return;
    idle_share_ += (slept / elapsed - idle_share_) * std::min(1.0, elapsed / kMemory);
  }
  [[nodiscard]] bool has_time_to_spare() const { return idle_share_ >= kIdleShareMin; }

 private:
  static constexpr std::chrono::milliseconds kMemory{500};
  static constexpr double kIdleShareMin = 0.2;

  Instant sampled_at_;
  Duration time_asleep_{};
  double idle_share_ = 1;
};

}  // namespace conclave::server
