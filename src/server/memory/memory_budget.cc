#include "server/memory/memory_budget.h"

#include <algorithm>

namespace conclave::server {
namespace {

// The state exists twice while a snapshot is installed. Otherwise the second half is for the log since the older
// snapshot, and for the history that arrives while a snapshot is written.
constexpr uint64_t kStateCopies = 2;
// The log of a small state, the buffers of requests and responses, and the margin below.
constexpr uint64_t kFixedMemoryBytes = uint64_t{768} << 20;

// These are percentages of the limit. The rest is for writes that come through other servers, and for the kernel's
// buffers, which a cgroup counts too.
constexpr uint64_t kAmplePercent = 40;
constexpr uint64_t kRelievedPercent = 75;
constexpr uint64_t kShortPercent = 80;
constexpr uint64_t kCriticalPercent = 90;

// A response is copied while it grows and when it is sent.
constexpr uint64_t kResponseCopies = 4;
// A transaction that reads back a few of the largest values always gets its response.
constexpr uint64_t kResponseRoomMin = uint64_t{4} << 20;

bool uses_percent(const MemoryBudget::Sample& sample, uint64_t percent) {
  return sample.limit != 0 && sample.resident >= sample.limit / 100 * percent;
}

}  // namespace

uint64_t memory_needed(uint64_t quota_bytes, uint64_t history_bytes) {
  if (quota_bytes == 0 || history_bytes == UINT64_MAX) return 0;
  // An absurd quota must not overflow into one that fits.
  return kStateCopies * (std::min(quota_bytes, UINT64_MAX / 8) + history_bytes) + kFixedMemoryBytes;
}

bool MemoryBudget::is_near_limit(const Sample& sample) {
  return uses_percent(sample, kRelievedPercent);
}

void MemoryBudget::update(const Sample& sample) {
  const uint64_t free = sample.limit - std::min(sample.limit, sample.resident);
  response_room_ = sample.limit == 0 ? UINT64_MAX : std::max(free / kResponseCopies, kResponseRoomMin);
  is_ample_ = sample.limit != 0 && !uses_percent(sample, kAmplePercent);
  if (!is_near_limit(sample)) {
    store_at_shortage_.reset();
  } else if (!store_at_shortage_ && uses_percent(sample, kShortPercent)) {
    store_at_shortage_ = sample.store;
  }
  // The keyspace keeps the memory of small keys for new ones, so deleting them makes room in an equally large process.
  const bool is_short = store_at_shortage_ && sample.store >= *store_at_shortage_ - *store_at_shortage_ / 8;
  pressure_ = uses_percent(sample, kCriticalPercent) ? api::MemoryPressure::kCritical
              : is_short                             ? api::MemoryPressure::kShort
                                                     : api::MemoryPressure::kNone;
}

}  // namespace conclave::server
