// Time types. Deterministic code receives the current time as an argument and never reads a clock.
#pragma once

#include <chrono>
#include <cstdint>

namespace conclave {

// A clock type without now(). Instants come only from env::Clock or from the simulator.
struct MonotonicClock {
  using duration = std::chrono::nanoseconds;
  using rep = duration::rep;
  using period = duration::period;
  using time_point = std::chrono::time_point<MonotonicClock, duration>;
  static constexpr bool is_steady = true;
};

using Duration = MonotonicClock::duration;
using Instant = MonotonicClock::time_point;

// Means "no deadline". It compares later than every real instant.
inline constexpr Instant kNever = Instant::max();

[[nodiscard]] constexpr int64_t to_milliseconds(Duration d) {
  return std::chrono::duration_cast<std::chrono::milliseconds>(d).count();
}

// Returns the nanoseconds since the clock's epoch, for traces and digests.
[[nodiscard]] constexpr int64_t to_nanoseconds(Instant t) {
  return t.time_since_epoch().count();
}

}  // namespace conclave
