// StatusExchange sends this server's health to its peers every second, and fetches the leader's view of the cluster on
// request. The data is only for operators; no server decides by it. The class does no IO and reads no clock.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/cluster.pb.h"
#include "net/peer/peer_links.h"

namespace conclave::server {

// The first byte of a status frame.
inline constexpr char kConditionFrame = 0x44;

inline constexpr Duration kConditionInterval = std::chrono::seconds(1);
// Peers report every second, so a peer that is silent for this long is down or partitioned.
inline constexpr Duration kPeerSilenceTimeout = 3 * kConditionInterval;
// If the leader does not respond within this time, the server reports its own view.
inline constexpr Duration kLeaderViewTimeout = std::chrono::milliseconds(700);
// At most this many callers wait for the leader's view. Further callers get this server's own view.
inline constexpr size_t kPendingViewRequestsMax = 100;

class StatusExchange {
 public:
  struct Callbacks {
    std::function<void(NodeId to, std::string frame)> send;
    std::function<v1::ServerCondition()> own;
    std::function<v1::StatusResponse()> view;  // returns this server's view of the cluster
  };
  using ViewCallback = std::function<void(std::optional<v1::StatusResponse>)>;
  explicit StatusExchange(Callbacks callbacks) : callbacks_(std::move(callbacks)) {}

  void on_link_up(NodeId peer) { send_condition(peer); }
  void on_frame(Instant now, NodeId from, ByteView frame);
  // Records that a frame of any type has arrived from the peer.
  void record_contact(Instant now, NodeId from);
  // Called periodically to broadcast this server's health, time out pending requests and forget removed peers.
  void poll(Instant now, std::span<const net::PeerLinkState> links);

  // Requests the leader's view. Calls `done` once, with nullopt on a timeout.
  void request_leader_view(Instant now, NodeId leader, ViewCallback done);

  [[nodiscard]] const v1::ServerCondition* condition_of(NodeId peer) const;
  [[nodiscard]] std::optional<Instant> last_contact_with(NodeId peer) const;
  // Adds the peers that this server does not hear. The leader cannot see a broken link between two others.
  void describe_unheard(Instant now, v1::ServerCondition& condition) const;

 private:
  enum class Kind : uint8_t { kCondition = 1, kViewRequest = 2, kViewResponse = 3 };
  struct PendingRequest {
    NodeId leader;
    Instant deadline;
    ViewCallback done;
  };
  void send_frame(NodeId to, Kind kind, uint64_t number, const std::string& body);
  void send_condition(NodeId peer) { send_frame(peer, Kind::kCondition, 0, callbacks_.own().SerializeAsString()); }

  Callbacks callbacks_;
  Instant last_broadcast_at_ = Instant::min();
  std::map<NodeId, Instant> known_since_;
  std::map<NodeId, Instant> last_contact_at_;
  std::map<NodeId, v1::ServerCondition> conditions_;
  std::map<uint64_t, PendingRequest> pending_view_requests_;
  uint64_t last_request_id_ = 0;
};

}  // namespace conclave::server
