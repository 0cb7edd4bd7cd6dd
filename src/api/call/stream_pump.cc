#include "api/call/stream_pump.h"

#include <algorithm>

#include "api/limits.h"
#include "base/assert.h"

namespace conclave::api {

void StreamPump::remove(keyspace::WatchStream& stream) {
  const auto found = owners_.find(&stream);
  ASSERT(found != owners_.end());
  StreamOwner* owner = found->second;
  owners_.erase(found);
  if (!owner->is_scheduled_) return;
  owner->is_scheduled_ = false;
  std::erase(ready_owners_, owner);
}

void StreamPump::wake(StreamOwner& owner) {
  if (owner.is_scheduled_) return;
  owner.is_scheduled_ = true;
  ready_owners_.push_back(&owner);
}

bool StreamPump::wake(const keyspace::WatchStream& stream) {
  const auto found = owners_.find(&stream);
  if (found == owners_.end()) return false;
  wake(*found->second);
  return true;
}

void StreamPump::run(keyspace::WatchHub& hub, uint32_t units) {
  for (const keyspace::WatchStream* stream : hub.take_ready_streams()) (void)wake(*stream);
  while (units > 0 && !ready_owners_.empty()) {
    StreamOwner* owner = ready_owners_.front();
    ready_owners_.pop_front();
    owner->is_scheduled_ = false;
    const uint32_t share = std::min(units, kFairShareUnits);
    uint32_t left = share;
    const bool again = owner->pump(left);
    // Charge at least one unit, even if the stream sent nothing.
    units -= std::max<uint32_t>(1, share - left);
    if (again) wake(*owner);
  }
}

}  // namespace conclave::api
