// Watches this process's memory: returns what is free, reports the pressure, and logs when it changes or the quota does
// not fit.
#pragma once

#include <cstdint>

#include "base/time.h"
#include "server/memory/free_memory.h"
#include "server/memory/memory_budget.h"
#include "server/options.h"

namespace conclave::server {

class MemoryMonitor {
 public:
  // A server can grow by tens of MiB in this time.
  static constexpr Duration kPollInterval = std::chrono::milliseconds(100);

  explicit MemoryMonitor(const ServerOptions& options) : options_(options) {}

  void poll(Instant now, uint64_t quota_bytes, uint64_t store_bytes);
  [[nodiscard]] api::MemoryPressure pressure() const { return budget_.pressure(); }
  [[nodiscard]] bool is_ample() const { return budget_.is_ample(); }
  [[nodiscard]] uint64_t response_room() const { return budget_.response_room(); }
  [[nodiscard]] uint64_t limit() const { return limit_; }
  [[nodiscard]] uint64_t needed() const { return needed_; }

 private:
  void check_quota(Instant now, uint64_t quota_bytes);
  void log_pressure(Instant now, uint64_t resident);

  const ServerOptions& options_;
  MemoryBudget budget_;
  FreeMemory free_memory_;
  uint64_t limit_ = 0;
  uint64_t needed_ = 0;
  Instant read_limit_at_{};
  api::MemoryPressure logged_pressure_ = api::MemoryPressure::kNone;
  Instant log_not_before_{};
};

}  // namespace conclave::server
