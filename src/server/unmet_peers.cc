#include "server/unmet_peers.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::server {

bool is_refused_for_good(const net::PeerLinkState& link) {
  using net::PeerVerdict;
  if (link.connected || link.unmet) return false;
  return link.refusal == PeerVerdict::kWrongCluster || link.refusal == PeerVerdict::kWrongReceiver ||
         link.refusal == PeerVerdict::kUntrusted || link.refusal == PeerVerdict::kVersion ||
         link.refusal == PeerVerdict::kFeatures;
}

std::string why_unmet(const net::PeerLinkState& link, const net::PeerAddress& peer) {
  using net::PeerVerdict;
  if (link.connected) return link.is_heard ? "" : "it is reached, and does not reach this server";
  const std::string address = net::Address{.host = peer.host, .port = peer.port}.text();
  if (link.unmet) {
    if (*link.unmet == net::TcpEnd::kUnnamed) return fmt::format("the name {} is not known here", peer.host);
    if (*link.unmet == net::TcpEnd::kRefused) return fmt::format("nobody listens at {}", address);
    return fmt::format("{} does not answer", address);
  }
  switch (link.refusal) {
    case PeerVerdict::kWrongCluster:
      return "it runs, and was started with another --join or belongs to another cluster: the list must be the same on "
             "every server";
    case PeerVerdict::kWrongReceiver:
      return fmt::format("another server answers at {}", address);
    case PeerVerdict::kUntrusted:
      if (!link.untrusted_why.empty()) return fmt::format("TLS with {} failed: {}", address, link.untrusted_why);
      return "its certificate and this server's do not agree: both need one of the peers' CA that names the member";
    case PeerVerdict::kVersion:
    case PeerVerdict::kFeatures:
      return "its build and this server's cannot work together";
    case PeerVerdict::kStranger:
      return "it does not know this server as a member";
    default:
      return "";
  }
}

std::vector<net::PeerLinkState> UnmetPeers::look(Instant now, const std::vector<net::PeerLinkState>& links) {
  std::vector<net::PeerLinkState> due;
  std::map<NodeId, Unmet> unmet;
  for (const net::PeerLinkState& link : links) {
    if (link.connected) continue;
    const auto before = unmet_.find(link.id);
    Unmet& now_unmet = unmet[link.id] = before == unmet_.end() ? Unmet{.since = now} : before->second;
    if (now_unmet.is_told || now - now_unmet.since < kUnmetPatience) continue;
    now_unmet.is_told = true;
    due.push_back(link);
  }
  unmet_ = std::move(unmet);
  return due;
}

LostPeers::News LostPeers::look(Instant now, const std::vector<net::PeerLinkState>& links) {
  News news;
  std::erase_if(met_, [&](const auto& peer) {
    return std::ranges::find(links, peer.first, &net::PeerLinkState::id) == links.end();
  });
  for (const net::PeerLinkState& link : links) {
    // Skip peers that were never connected. `breaks` reveals a link that came and went between two polls.
    if (!link.connected && link.breaks == 0 && !met_.contains(link.id)) continue;
    std::optional<Lost>& lost = met_[link.id];
    if (link.connected) {
      if (lost && lost->is_told) news.back.emplace_back(link.id, now - lost->since);
      lost.reset();
    } else if (!lost) {
      lost = Lost{.since = now};
    } else if (!lost->is_told && now - lost->since >= kLostPatience) {
      lost->is_told = true;
      news.lost.push_back(link.id);
    }
  }
  return news;
}

}  // namespace conclave::server
