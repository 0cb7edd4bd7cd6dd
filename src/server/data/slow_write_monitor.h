// SlowWriteMonitor reports a log write that takes more than a second, and reports again when it finishes. The disk
// thread cannot log while it is blocked, so the event loop polls its gauge.
#pragma once

#include <optional>
#include <string>

#include "base/time.h"
#include "wal/gauges.h"

namespace conclave::server {

class SlowWriteMonitor {
 public:
  // A write is slow if it takes this long. That is at least ten heartbeat intervals, so other servers notice it.
  static constexpr Duration kSlowThreshold = std::chrono::seconds(1);

  // Returns a log line if there is something to report.
  [[nodiscard]] std::optional<std::string> poll(Instant now, const wal::WriteGauge& gauge);

 private:
  // The start time of the slow write that was last reported.
  std::optional<Instant> reported_write_start_;
};

}  // namespace conclave::server
