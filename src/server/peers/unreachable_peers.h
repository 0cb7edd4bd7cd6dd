// Explains why a peer is unreachable, and decides when to log peers that stay unreachable, disconnect or come back.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "net/peer/peer_links.h"

namespace conclave::server {

inline constexpr std::string_view kBuildsApart =
    "the peer is more than one release away from this server. From 0.7 or earlier, upgrade all servers to 0.8 first, "
    "or stop them all and upgrade them together";

// Returns an empty string if the link is up or no attempt has finished yet. `peer` is the address being dialled.
[[nodiscard]] std::string describe_link_failure(const net::PeerLinkState& link, const net::PeerAddress& peer);
// Returns whether the peer's last refusal needs an operator to fix the configuration.
[[nodiscard]] bool is_permanently_refused(const net::PeerLinkState& link);

// This is long enough for a peer to restart.
inline constexpr Duration kUnreachableLogDelay = std::chrono::seconds(10);

class UnreachablePeerTracker {
 public:
  // Returns the peers that have been unreachable for kUnreachableLogDelay. Each outage is reported once.
  [[nodiscard]] std::vector<net::PeerLinkState> poll(Instant now, const std::vector<net::PeerLinkState>& links);

 private:
  struct Outage {
    Instant started_at;
    bool is_reported = false;
  };
  std::map<NodeId, Outage> outages_;
};

// An outage shorter than this is not logged.
inline constexpr Duration kDisconnectLogDelay = std::chrono::seconds(1);

class LostPeerTracker {
 public:
  struct Changes {
    std::vector<NodeId> lost;
    std::vector<std::pair<NodeId, Duration>> reconnected;  // reconnected peers, with the length of the outage
  };
  [[nodiscard]] Changes poll(Instant now, const std::vector<net::PeerLinkState>& links);

 private:
  struct Outage {
    Instant started_at;
    bool is_reported = false;
  };
  std::map<NodeId, std::optional<Outage>> outages_;  // every peer that was ever connected; nullopt while its link is up
};

}  // namespace conclave::server
