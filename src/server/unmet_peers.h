// Explains why a peer is unreachable, and decides when to log peers that stay unreachable, disconnect or come back.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "net/peer_links.h"

namespace conclave::server {

// Returns an empty string if the link is up or no attempt has finished yet. `peer` is the address being dialled.
[[nodiscard]] std::string why_unmet(const net::PeerLinkState& link, const net::PeerAddress& peer);
// Returns whether the peer's last refusal needs an operator to fix the configuration.
[[nodiscard]] bool is_refused_for_good(const net::PeerLinkState& link);

// This is long enough for a peer to restart.
inline constexpr Duration kUnmetPatience = std::chrono::seconds(10);

class UnmetPeers {
 public:
  // Returns the peers that have been unreachable for kUnmetPatience. Each outage is reported once.
  [[nodiscard]] std::vector<net::PeerLinkState> look(Instant now, const std::vector<net::PeerLinkState>& links);

 private:
  struct Unmet {
    Instant since;
    bool is_told = false;
  };
  std::map<NodeId, Unmet> unmet_;
};

// An outage shorter than this is not logged.
inline constexpr Duration kLostPatience = std::chrono::seconds(1);

class LostPeers {
 public:
  struct News {
    std::vector<NodeId> lost;
    std::vector<std::pair<NodeId, Duration>> back;  // reconnected peers, with the length of the outage
  };
  [[nodiscard]] News look(Instant now, const std::vector<net::PeerLinkState>& links);

 private:
  struct Lost {
    Instant since;
    bool is_told = false;
  };
  std::map<NodeId, std::optional<Lost>> met_;  // every peer that was ever connected; nullopt while its link is up
};

}  // namespace conclave::server
