#include "server/data/slow_write_monitor.h"

#include <fmt/format.h>

namespace conclave::server {
namespace {

double seconds(Duration duration) {
  return std::chrono::duration<double>(duration).count();
}

}  // namespace

std::optional<std::string> SlowWriteMonitor::poll(Instant now, const wal::WriteGauge& gauge) {
  const Duration running = gauge.running_for(now);
  if (reported_write_start_) {
    // The gauge and the clock are not read atomically, so the computed start time needs some tolerance.
    const bool still = running > Duration(0) && now - running <= *reported_write_start_ + std::chrono::milliseconds(1);
    if (still) return std::nullopt;
    reported_write_start_.reset();
    return fmt::format("the log's slow write has ended, the last one took {:.3f} s", seconds(gauge.last()));
  }
  if (running <= kSlowThreshold) return std::nullopt;
  reported_write_start_ = now - running;
  return fmt::format(
      "a write of the log has been running for {:.3f} s: the disk is slow or hangs, and nothing is "
      "acknowledged meanwhile",
      seconds(running));
}

}  // namespace conclave::server
