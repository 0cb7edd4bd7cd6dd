#include "server/monitoring/status_exchange.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

namespace conclave::server {

void StatusExchange::send_frame(NodeId to, Kind kind, uint64_t number, const std::string& body) {
  std::string frame(1, kConditionFrame);
  ByteWriter writer(frame);
  writer.fixed(static_cast<uint8_t>(kind));
  writer.fixed(number);
  writer.sized(body);
  callbacks_.send(to, std::move(frame));
}

void StatusExchange::on_frame(Instant now, NodeId from, ByteView frame) {
  ByteReader reader(frame);
  (void)reader.fixed<uint8_t>();
  const auto kind = static_cast<Kind>(reader.fixed<uint8_t>());
  const auto number = reader.fixed<uint64_t>();
  const ByteView body = reader.sized();
  if (!reader.finished()) return;
  const auto read = [body](auto& message) {
    return message.ParseFromArray(body.data(), static_cast<int>(body.size()));
  };
  if (kind == Kind::kCondition) {
    v1::ServerCondition condition;
    if (read(condition)) conditions_[from] = std::move(condition);
  } else if (kind == Kind::kViewRequest) {
    send_frame(from, Kind::kViewResponse, number, callbacks_.view().SerializeAsString());
  } else if (kind == Kind::kViewResponse) {
    const auto asked = pending_view_requests_.find(number);
    v1::StatusResponse view;
    if (asked == pending_view_requests_.end() || asked->second.leader != from || !read(view)) return;
    const ViewCallback done = std::move(asked->second.done);
    pending_view_requests_.erase(asked);
    done(std::move(view));
  }
  record_contact(now, from);
}

void StatusExchange::record_contact(Instant now, NodeId from) {
  const auto [contact, is_first] = last_contact_at_.try_emplace(from, now);
  // The last report called this peer unheard, which holds up `member may-stop`. The next poll corrects it.
  if (is_first ? known_since_.contains(from) : now - contact->second > kPeerSilenceTimeout)
    last_broadcast_at_ = Instant::min();
  contact->second = now;
}

void StatusExchange::poll(Instant now, std::span<const net::PeerLinkState> links) {
  if (last_broadcast_at_ == Instant::min() || now - last_broadcast_at_ >= kConditionInterval) {
    last_broadcast_at_ = now;
    for (const net::PeerLinkState& link : links) {
      if (link.connected) send_condition(link.id);
    }
  }
  const auto is_gone = [&](const auto& entry) {
    return std::ranges::find(links, entry.first, &net::PeerLinkState::id) == links.end();
  };
  for (const net::PeerLinkState& link : links) known_since_.try_emplace(link.id, now);
  std::erase_if(known_since_, is_gone);
  std::erase_if(last_contact_at_, is_gone);
  std::erase_if(conditions_, is_gone);
  while (!pending_view_requests_.empty() && pending_view_requests_.begin()->second.deadline <= now) {
    const ViewCallback done = std::move(pending_view_requests_.begin()->second.done);
    pending_view_requests_.erase(pending_view_requests_.begin());
    done(std::nullopt);
  }
}

void StatusExchange::request_leader_view(Instant now, NodeId leader, ViewCallback done) {
  if (pending_view_requests_.size() >= kPendingViewRequestsMax) return done(std::nullopt);
  send_frame(leader, Kind::kViewRequest, ++last_request_id_, {});
  pending_view_requests_.emplace(
      last_request_id_,
      PendingRequest{.leader = leader, .deadline = now + kLeaderViewTimeout, .done = std::move(done)});
}

const v1::ServerCondition* StatusExchange::condition_of(NodeId peer) const {
  const auto found = conditions_.find(peer);
  return found == conditions_.end() ? nullptr : &found->second;
}

std::optional<Instant> StatusExchange::last_contact_with(NodeId peer) const {
  const auto found = last_contact_at_.find(peer);
  return found == last_contact_at_.end() ? std::nullopt : std::optional(found->second);
}

void StatusExchange::describe_unheard(Instant now, v1::ServerCondition& condition) const {
  for (const auto& [peer, since] : known_since_) {
    const std::optional<Instant> contact = last_contact_with(peer);
    if (contact && now - *contact <= kPeerSilenceTimeout) continue;
    v1::UnheardMember& unheard = *condition.add_unheard();
    unheard.set_id(fmt::format("{:x}", peer.value()));
    unheard.set_silent_ms(to_milliseconds(now - contact.value_or(since)));
  }
}

}  // namespace conclave::server
