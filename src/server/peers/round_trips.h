// RoundTripMonitor measures the round-trip time to each peer, for operators only. A ping takes the same path as a
// heartbeat and its response, including both servers' event loops. The class does no IO and reads no clock.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "api/common/metrics.h"
#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "net/peer/peer_links.h"

namespace conclave::server {

// The first byte of a ping frame.
inline constexpr char kPingFrame = 0x42;

// This is etcd's interval. A ping that is still unanswered when the next one is sent is not counted.
inline constexpr Duration kPingInterval = std::chrono::seconds(5);

class RoundTripMonitor {
 public:
  using Send = std::function<void(NodeId to, std::string frame)>;
  // `nonce` must differ from the ping numbers of earlier runs.
  RoundTripMonitor(uint64_t nonce, Send send) : last_ping_number_(nonce), send_(std::move(send)) {}

  // Pings the peer immediately.
  void on_link_up(Instant now, NodeId peer);
  void on_frame(Instant now, NodeId from, ByteView frame);
  // Called periodically to send the pings that are due and to forget removed peers.
  void poll(Instant now, std::span<const net::PeerLinkState> links);
  [[nodiscard]] std::vector<api::RoundTripMetrics> metrics() const;

 private:
  enum class Kind : uint8_t { kPing = 1, kPong = 2 };
  struct Peer {
    std::optional<Instant> pinged_at;
    uint64_t ping_number = 0;  // the number of the outstanding ping
    api::RoundTripMetrics histogram;
  };
  void send_ping(Instant now, NodeId id, Peer& peer);
  void send_frame(NodeId to, Kind kind, uint64_t ping_number);

  uint64_t last_ping_number_;
  Send send_;
  std::map<NodeId, Peer> peers_;
};

}  // namespace conclave::server
