#pragma once

#include <cstdint>

#include "base/time.h"

namespace conclave::env {

// A source of time. Implementations are thread-safe.
class Clock {
 public:
  virtual ~Clock() = default;
  // Returns monotonic time that keeps counting during suspend, so that a resumed server sees its leases as expired.
  [[nodiscard]] virtual Instant now() = 0;
  // Returns milliseconds since the Unix epoch. The wall clock can jump, so use it only for display.
  [[nodiscard]] virtual int64_t wall_milliseconds() = 0;
};

}  // namespace conclave::env
