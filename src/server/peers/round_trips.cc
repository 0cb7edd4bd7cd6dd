#include "server/peers/round_trips.h"

#include <algorithm>

namespace conclave::server {

void RoundTripMonitor::send_frame(NodeId to, Kind kind, uint64_t ping_number) {
  std::string frame(1, kPingFrame);
  ByteWriter writer(frame);
  writer.fixed(static_cast<uint8_t>(kind));
  writer.fixed(ping_number);
  send_(to, std::move(frame));
}

void RoundTripMonitor::send_ping(Instant now, NodeId id, Peer& peer) {
  peer.pinged_at = now;
  peer.ping_number = ++last_ping_number_;
  send_frame(id, Kind::kPing, peer.ping_number);
}

void RoundTripMonitor::on_link_up(Instant now, NodeId peer) {
  send_ping(now, peer, peers_[peer]);
}

void RoundTripMonitor::on_frame(Instant now, NodeId from, ByteView frame) {
  ByteReader reader(frame);
  (void)reader.fixed<uint8_t>();
  const auto kind = static_cast<Kind>(reader.fixed<uint8_t>());
  const auto ping_number = reader.fixed<uint64_t>();
  if (!reader.finished() || ping_number == 0) return;
  if (kind == Kind::kPing) {
    send_frame(from, Kind::kPong, ping_number);
    return;
  }
  const auto found = peers_.find(from);
  if (kind != Kind::kPong || found == peers_.end() || found->second.ping_number != ping_number) return;
  Peer& peer = found->second;
  peer.ping_number = 0;
  peer.histogram.lasting = std::min(peer.histogram.latest, now - *peer.pinged_at);
  peer.histogram.latest = now - *peer.pinged_at;
  peer.histogram.count(now - *peer.pinged_at);
}

void RoundTripMonitor::poll(Instant now, std::span<const net::PeerLinkState> links) {
  std::erase_if(peers_, [&](const auto& entry) {
    return std::ranges::find(links, entry.first, &net::PeerLinkState::id) == links.end();
  });
  for (const net::PeerLinkState& link : links) {
    if (!link.connected) continue;
    Peer& peer = peers_[link.id];
    if (!peer.pinged_at || now - *peer.pinged_at >= kPingInterval) send_ping(now, link.id, peer);
  }
}

std::vector<api::RoundTripMetrics> RoundTripMonitor::metrics() const {
  std::vector<api::RoundTripMetrics> all;
  for (const auto& [id, peer] : peers_) {
    all.push_back(peer.histogram);
    all.back().peer = id;
  }
  return all;
}

}  // namespace conclave::server
