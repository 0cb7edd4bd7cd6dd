#pragma once

#include "env/clock.h"

namespace conclave::env {

// Uses CLOCK_BOOTTIME, which is monotonic and includes time spent in suspend.
class PosixClock final : public Clock {
 public:
  [[nodiscard]] Instant now() override;
  [[nodiscard]] int64_t wall_milliseconds() override;
};

}  // namespace conclave::env
