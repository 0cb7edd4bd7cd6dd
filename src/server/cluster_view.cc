#include "server/cluster_view.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "api/members.h"
#include "server/findings.h"
#include "server/unmet_peers.h"

namespace conclave::server {
namespace {

class Viewer {
 public:
  explicit Viewer(const Seen& seen) : seen_(seen) {}

  v1::StatusResponse look() {
    view_.set_cluster_id(fmt::format("{:x}", seen_.identity.cluster.value()));
    view_.set_seen_by(seen_.identity.name);
    NodeId leader;
    if (seen_.replica != nullptr) {
      leader = seen_.replica->raft().status().leader;
      view_.set_is_leaders_view(leader == seen_.identity.node);
      for (const Member& member : seen_.replica->raft().membership().members()) add(member, member.id == leader);
    } else {
      add_unbegun();
    }
    std::ranges::sort(*view_.mutable_servers(), {}, [](const v1::ServerStatus& server) { return server.name(); });
    std::optional<uint64_t> held_level;
    if (seen_.replica != nullptr && node::is_feature_level_held(seen_.replica->keyspace())) {
      held_level = seen_.replica->feature_level();
    }
    judge({.waits_for = seen_.waits_for,
           .has_leader = leader.is_set(),
           .wall_seconds = seen_.wall_seconds,
           .alarms = seen_.alarms,
           .held_feature_level = held_level},
          view_);
    return std::move(view_);
  }

 private:
  v1::ServerStatus& add(NodeId id, const std::string& name) {
    v1::ServerStatus& server = *view_.add_servers();
    server.set_id(fmt::format("{:x}", id.value()));
    server.set_name(name);
    if (id == seen_.identity.node) {
      *server.mutable_condition() = seen_.own;
      return server;
    }
    const v1::ServerCondition* const condition = seen_.conditions.of(id);
    if (condition != nullptr) *server.mutable_condition() = *condition;
    const auto link = std::ranges::find(seen_.links, id, &net::PeerLinkState::id);
    const auto heard = seen_.conditions.heard(id);
    if (heard)
      server.set_heard_ms(static_cast<uint32_t>(std::min<int64_t>(to_milliseconds(seen_.now - *heard), UINT32_MAX)));
    const bool is_silent = condition != nullptr && heard && seen_.now - *heard > kSilenceMax;
    const bool is_linked = link != seen_.links.end() && (link->connected || link->is_heard);
    server.set_is_down(!is_linked || is_silent);
    if (!is_linked && link != seen_.links.end()) {
      const auto places = seen_.peers.wanted();
      const auto place = std::ranges::find(places, id, &net::PeerAddress::id);
      if (place != places.end()) server.set_why_down(why_unmet(*link, *place));
    }
    if (seen_.generation.is_other(id)) {
      server.set_is_down(true);
      server.set_why_down("its data is of another cluster, which began with the same --join");
    }
    return server;
  }

  void add(const Member& member, bool leads) {
    const auto record = api::member_record(seen_.replica->keyspace(), member.id);
    const bool is_self = member.id == seen_.identity.node;
    std::string name = record ? record->name() : is_self ? seen_.identity.name : std::string();
    // If the member has not published its name yet, take it from --join.
    if (name.empty()) {
      const auto places = seen_.peers.wanted();
      const auto place = std::ranges::find(places, member.id, &net::PeerAddress::id);
      if (place != places.end()) name = place->name;
    }
    if (name.empty()) name = fmt::format("{:x}", member.id.value());
    v1::ServerStatus& server = add(member.id, name);
    if (record) {
      *server.mutable_peer_urls() = record->peerurls();
      *server.mutable_client_urls() = record->clienturls();
    }
    server.set_role(leads ? "leader" : member.role == MemberRole::kVoter ? "follower" : "learner");
    if (!view_.is_leaders_view() || is_self) return;
    const raft::Raft& raft = seen_.replica->raft();
    const auto peer = std::ranges::find(raft.peers(), member.id, &raft::Peer::id);
    // The lag is unknown if the follower has not responded during this term.
    if (peer == raft.peers().end() || !peer->heard) return;
    server.set_entries_behind(raft.status().last.index.value() -
                              std::min(peer->match, raft.status().last.index).value());
  }

  // Adds the servers of --join. A server that may have either of two ids is listed once, under the id that is
  // connected.
  void add_unbegun() {
    add(seen_.identity.node, seen_.identity.name);
    for (const net::PeerAddress& peer : seen_.peers.wanted()) {
      const auto same = std::ranges::find(*view_.mutable_servers(), peer.name, &v1::ServerStatus::name);
      if (same == view_.servers().end()) {
        add(peer.id, peer.name);
      } else if (same->is_down()) {
        view_.mutable_servers()->erase(same);
        add(peer.id, peer.name);
      }
    }
  }

  const Seen& seen_;
  v1::StatusResponse view_;
};

}  // namespace

v1::StatusResponse view_of(const Seen& seen) {
  return Viewer(seen).look();
}

}  // namespace conclave::server
