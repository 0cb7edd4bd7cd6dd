#include "server/peers/unreachable_peers.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::server {

bool is_permanently_refused(const net::PeerLinkState& link) {
  using net::PeerVerdict;
  if (link.connected || link.connect_error) return false;
  return link.refusal == PeerVerdict::kWrongCluster || link.refusal == PeerVerdict::kWrongReceiver ||
         link.refusal == PeerVerdict::kUntrusted || link.refusal == PeerVerdict::kVersion ||
         link.refusal == PeerVerdict::kFeatures;
}

std::string describe_link_failure(const net::PeerLinkState& link, const net::PeerAddress& peer) {
  using net::PeerVerdict;
  if (link.connected) return link.has_incoming_link ? "" : "it is reached, and does not reach this server";
  const std::string address = net::Address{.host = peer.host, .port = peer.port}.text();
  if (link.connect_error) {
    if (*link.connect_error == net::CloseReason::kNameNotFound)
      return fmt::format("the name {} is not known here", peer.host);
    if (*link.connect_error == net::CloseReason::kRefused) return fmt::format("nobody listens at {}", address);
    return fmt::format("{} does not answer", address);
  }
  switch (link.refusal) {
    case PeerVerdict::kWrongCluster:
      return "it runs, and was started with another --join or belongs to another cluster: the list must be the same on "
             "every server";
    case PeerVerdict::kWrongReceiver:
      return fmt::format("another server answers at {}", address);
    case PeerVerdict::kUntrusted:
      if (!link.tls_error.empty()) return fmt::format("TLS with {} failed: {}", address, link.tls_error);
      return "its certificate and this server's do not agree: both need one of the peers' CA that names the member";
    case PeerVerdict::kVersion:
      return "its build and this server's cannot work together";
    case PeerVerdict::kFeatures:
      return std::string(kBuildsApart);
    case PeerVerdict::kUnknownMember:
      return "it does not know this server as a member";
    case PeerVerdict::kRemoved:
      return "it knows this server's id as that of a removed member";
    case PeerVerdict::kStaleBoot:
      return "it is connected to another process under this server's name; one of the two runs on a copy of the "
             "directory, and must be stopped";
    default:
      return "";
  }
}

std::vector<net::PeerLinkState> UnreachablePeerTracker::poll(Instant now,
                                                             const std::vector<net::PeerLinkState>& links) {
  std::vector<net::PeerLinkState> due;
  std::map<NodeId, Outage> connect_error;
  for (const net::PeerLinkState& link : links) {
    if (link.connected) continue;
    const auto before = outages_.find(link.id);
    Outage& now_unmet = connect_error[link.id] = before == outages_.end() ? Outage{.started_at = now} : before->second;
    if (now_unmet.is_reported || now - now_unmet.started_at < kUnreachableLogDelay) continue;
    now_unmet.is_reported = true;
    due.push_back(link);
  }
  outages_ = std::move(connect_error);
  return due;
}

LostPeerTracker::Changes LostPeerTracker::poll(Instant now, const std::vector<net::PeerLinkState>& links) {
  Changes changes;
  std::erase_if(outages_, [&](const auto& peer) {
    return std::ranges::find(links, peer.first, &net::PeerLinkState::id) == links.end();
  });
  for (const net::PeerLinkState& link : links) {
    // Skip peers that were never connected. `break_count` reveals a link that came and went between two polls.
    if (!link.connected && link.break_count == 0 && !outages_.contains(link.id)) continue;
    std::optional<Outage>& lost = outages_[link.id];
    if (link.connected) {
      if (lost && lost->is_reported) changes.reconnected.emplace_back(link.id, now - lost->started_at);
      lost.reset();
    } else if (!lost) {
      lost = Outage{.started_at = now};
    } else if (!lost->is_reported && now - lost->started_at >= kDisconnectLogDelay) {
      lost->is_reported = true;
      changes.lost.push_back(link.id);
    }
  }
  return changes;
}

}  // namespace conclave::server
