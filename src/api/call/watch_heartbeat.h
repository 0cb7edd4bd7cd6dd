// Lets the client of a quiet watch tell a working server from a dead connection. A heartbeat is an empty message, which
// other clients would take for news, so it goes only to those that ask with net::kHeartbeatHeader.
#pragma once

#include <functional>
#include <utility>

#include "api/call/context.h"
#include "net/server.h"

namespace conclave::api {

class WatchHeartbeat final : public TimerTarget {
 public:
  // `send` sends one heartbeat, and may end the call.
  WatchHeartbeat(Context& context, net::ServerCall& wire, std::function<void()> send)
      : context_(context), wire_(wire), send_(std::move(send)) {}

  // Call this once the watch is being served. Further calls do nothing.
  void begin();
  void stop();
  void on_timer(Instant now) override;

 private:
  Context& context_;
  net::ServerCall& wire_;
  std::function<void()> send_;
  Duration interval_{};
  bool may_begin_ = true;
};

}  // namespace conclave::api
