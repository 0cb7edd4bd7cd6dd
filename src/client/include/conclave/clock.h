// The clock for session deadlines. It keeps running during system suspend, so a process that sleeps past its deadline
// notices that when it wakes.
#pragma once

#include <chrono>

namespace conclave::client {

// CLOCK_BOOTTIME, as a clock of the standard library.
struct BootClock {
  using duration = std::chrono::nanoseconds;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<BootClock, duration>;
  static constexpr bool is_steady = true;
  [[nodiscard]] static time_point now() noexcept;
};

}  // namespace conclave::client
