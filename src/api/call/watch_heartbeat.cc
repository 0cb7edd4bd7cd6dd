#include "api/call/watch_heartbeat.h"

#include <algorithm>
#include <charconv>
#include <memory>

#include "node/replica.h"

namespace conclave::api {
namespace {

constexpr Duration kWatchHeartbeatIntervalMin = std::chrono::milliseconds(100);

}  // namespace

void WatchHeartbeat::begin() {
  if (!std::exchange(may_begin_, false)) return;
  const std::string_view asked = wire_.header(net::kHeartbeatHeader);
  uint32_t milliseconds = 0;
  const char* const end = std::to_address(asked.end());
  if (std::from_chars(std::to_address(asked.begin()), end, milliseconds).ptr != end || milliseconds == 0) return;
  interval_ = std::max<Duration>(std::chrono::milliseconds(milliseconds), kWatchHeartbeatIntervalMin);
  context_.timers().set(*this, context_.now() + interval_);
}

void WatchHeartbeat::stop() {
  may_begin_ = false;
  context_.timers().stop(*this);
}

void WatchHeartbeat::on_timer(Instant now) {
  context_.timers().set(*this, now + interval_);
  // A server that is behind must not keep its watchers. Its silence sends them to another one.
  const bool is_current =
      context_.role().has_leader() && !context_.replica().is_lagging(now) && !context_.replica().is_removed();
  if (is_current && wire_.queued_bytes() == 0) send_();
}

}  // namespace conclave::api
