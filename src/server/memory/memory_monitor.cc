#include "server/memory/memory_monitor.h"

#include <string>
#include <utility>

#include "server/log/log.h"
#include "server/memory/memory_limit.h"
#include "server/monitoring/process.h"

namespace conclave::server {
namespace {

// The limit of a running container can be changed.
constexpr Duration kLimitReadInterval = std::chrono::seconds(10);
constexpr Duration kPressureLogInterval = std::chrono::seconds(5);

std::string in_mebibytes(uint64_t bytes) {
  return std::to_string(bytes >> 20);
}

}  // namespace

void MemoryMonitor::poll(Instant now, uint64_t quota_bytes, uint64_t store_bytes) {
  check_quota(now, quota_bytes);
  free_memory_.release_some(now);
  MemoryBudget::Sample sample{.limit = limit_, .resident = process_metrics().resident_bytes, .store = store_bytes};
  if (MemoryBudget::is_near_limit(sample)) {
    free_memory_.release_all();
    sample.resident = process_metrics().resident_bytes;
  }
  budget_.update(sample);
  log_pressure(now, sample.resident);
}

void MemoryMonitor::check_quota(Instant now, uint64_t quota_bytes) {
  const std::pair before(limit_, needed_);
  if (now >= read_limit_at_) {
    read_limit_at_ = now + kLimitReadInterval;
    limit_ = options_.memory_limit_bytes != 0 ? options_.memory_limit_bytes : read_memory_limit();
  }
  needed_ = memory_needed(quota_bytes, options_.history.bytes_max);
  if (before == std::pair(limit_, needed_) || limit_ == 0 || needed_ <= limit_) return;
  log_warning(
      "quota_exceeds_memory",
      "the quota does not fit into this server's memory, so writes may be refused before it is used up. Lower it "
      "with `conclave setting quota`, or give the server more memory",
      {{"quota_mib", in_mebibytes(quota_bytes)},
       {"needed_mib", in_mebibytes(needed_)},
       {"limit_mib", in_mebibytes(limit_)}});
}

void MemoryMonitor::log_pressure(Instant now, uint64_t resident) {
  if (pressure() == logged_pressure_ || now < log_not_before_) return;
  logged_pressure_ = pressure();
  log_not_before_ = now + kPressureLogInterval;
  const LogFields fields = {{"resident_mib", in_mebibytes(resident)}, {"limit_mib", in_mebibytes(limit_)}};
  if (pressure() == api::MemoryPressure::kNone)
    return log_info("memory_relieved", "there is enough memory again", fields);
  log_warning(
      "memory_short",
      pressure() == api::MemoryPressure::kShort
          ? "this server is short of memory, and refuses new data"
          : "this server is nearly out of memory, and refuses new data, sessions, claims, watches and large reads",
      fields);
}

}  // namespace conclave::server
