// Compares a server's memory with its limit: what it should be given (docs/operate/running.md), and when it must refuse
// work.
#pragma once

#include <cstdint>
#include <optional>

#include "api/admission/memory_pressure.h"

namespace conclave::server {

// Returns the memory to plan for, without that of connections. Zero means that the quota or the history is unlimited.
[[nodiscard]] uint64_t memory_needed(uint64_t quota_bytes, uint64_t history_bytes);

class MemoryBudget {
 public:
  struct Sample {
    uint64_t limit = 0;  // zero if it is unknown
    uint64_t resident = 0;
    uint64_t store = 0;  // what the keyspace uses
  };
  [[nodiscard]] static bool is_near_limit(const Sample& sample);

  void update(const Sample& sample);
  [[nodiscard]] api::MemoryPressure pressure() const { return pressure_; }
  // Returns whether so much is free that some can be spent on speed.
  [[nodiscard]] bool is_ample() const { return is_ample_; }
  // Returns the size of the largest response that may be built as a whole.
  [[nodiscard]] uint64_t response_room() const { return response_room_; }

 private:
  uint64_t response_room_ = UINT64_MAX;
  bool is_ample_ = false;
  api::MemoryPressure pressure_ = api::MemoryPressure::kNone;
  std::optional<uint64_t> store_at_shortage_;  // set while the process is near its limit
};

}  // namespace conclave::server
