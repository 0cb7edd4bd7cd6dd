#include "server/monitoring/cluster_view.h"

#include <algorithm>
#include <map>
#include <utility>

#include <fmt/format.h>

#include "api/cluster/members.h"
#include "base/cluster_name.h"
#include "server/monitoring/directory_findings.h"
#include "server/monitoring/findings.h"
#include "server/monitoring/reported_status.h"
#include "server/monitoring/upkeep_view.h"
#include "server/peers/unreachable_peers.h"
#include "server/recovery/empty_cluster.h"

namespace conclave::server {
namespace {

std::string other_cluster_remedy(std::string_view other, std::string_view self) {
  return fmt::format(
      "If the data of {0} is obsolete, move its directory away and restart it, and the leader re-admits it. But if {0} "
      "was "
      "restored or recovered to replace the cluster of {1}, stop the cluster of {1} now: once both serve, they can "
      "grant the same lock.",
      other, self);
}

class ViewBuilder {
 public:
  explicit ViewBuilder(const ViewInputs& inputs) : inputs_(inputs) {}

  v1::StatusResponse build() {
    view_.set_cluster_id(fmt::format("{:x}", inputs_.identity.cluster.value()));
    const ClusterName name{.id = inputs_.identity.cluster.value(), .generation = inputs_.generation.record().number};
    if (inputs_.replica != nullptr) view_.set_cluster_name(name.text());
    view_.set_seen_by(inputs_.identity.name);
    NodeId leader;
    if (inputs_.replica != nullptr) {
      leader = inputs_.replica->raft().status().leader;
      view_.set_election_timeout_ms(static_cast<uint32_t>(to_milliseconds(inputs_.replica->raft().leader_timeout())));
      view_.set_is_leaders_view(leader == inputs_.identity.node);
      for (const Member& member : inputs_.replica->raft().membership().members()) add(member, member.id == leader);
      describe_upkeep(inputs_.now, *inputs_.replica, view_);
    } else {
      add_join_list_servers();
    }
    std::ranges::sort(*view_.mutable_servers(), {}, [](const v1::ServerStatus& server) { return server.name(); });
    DiagnosisInputs known{.waits_for = inputs_.waits_for,
                          .has_leader = leader.is_set(),
                          .wall_seconds = inputs_.wall_seconds,
                          .alarms = inputs_.alarms,
                          .remedies = remedies_,
                          .memory = inputs_.memory};
    if (inputs_.replica != nullptr) {
      const keyspace::Keyspace& keyspace = inputs_.replica->keyspace();
      if (node::is_feature_level_held(keyspace)) known.pinned_feature_level = inputs_.replica->feature_level();
      known.replaces_voters = node::replace_after_setting(keyspace) > Duration::zero();
      known.has_used_up_spares = api::has_used_up_spares(*inputs_.replica);
      const raft::Raft& raft = inputs_.replica->raft();
      known.membership = &raft.membership();
      if (view_.is_leaders_view()) known.committed_membership = &raft.membership_at(raft.commit());
      known.takes_only_releases = inputs_.replica->takes_only_releases();
      known.has_log_holes = raft.status().has_gap;
      known.far_clocks = far_clocks_;
      for (const api::RoundTripMetrics& trips : inputs_.round_trips)
        known.round_trips[fmt::format("{:x}", trips.peer.value())] = trips.lasting;
      known.is_clock_outvoted = inputs_.replica->wall_clocks().is_outvoted(inputs_.now);
      known.live_bytes = api::live_bytes(keyspace);
      known.quota_bytes = api::quota_bytes(keyspace);
      known.has_unfinished_import = keyspace.store().live_version(kImportMarkerKey) != nullptr;
    }
    diagnose(known, view_);
    return std::move(view_);
  }

 private:
  v1::ServerStatus& add(NodeId id, const std::string& name) {
    v1::ServerStatus& server = *view_.add_servers();
    server.set_id(fmt::format("{:x}", id.value()));
    server.set_name(name);
    if (id == inputs_.identity.node) {
      *server.mutable_condition() = inputs_.own;
      return server;
    }
    const v1::ServerCondition* const condition = inputs_.status_exchange.condition_of(id);
    if (condition != nullptr) *server.mutable_condition() = *condition;
    const auto link = std::ranges::find(inputs_.links, id, &net::PeerLinkState::id);
    const auto last_contact_with = inputs_.status_exchange.last_contact_with(id);
    if (last_contact_with)
      server.set_heard_ms(
          static_cast<uint32_t>(std::min<int64_t>(to_milliseconds(inputs_.now - *last_contact_with), UINT32_MAX)));
    const bool is_silent =
        condition != nullptr && last_contact_with && inputs_.now - *last_contact_with > kPeerSilenceTimeout;
    const bool is_linked = link != inputs_.links.end() && (link->connected || link->has_incoming_link);
    server.set_is_down(!is_linked || is_silent);
    if (!is_linked && link != inputs_.links.end()) {
      const auto places = inputs_.peers.peers_to_link();
      const auto place = std::ranges::find(places, id, &net::PeerAddress::id);
      if (place != places.end()) server.set_why_down(describe_link_failure(*link, *place));
    }
    // An empty server would have taken this cluster's id. Before init, a different --join is the likely cause.
    const bool is_elsewhere = !is_linked && link != inputs_.links.end() && !link->connect_error &&
                              link->refusal == net::PeerVerdict::kWrongCluster;
    if (is_elsewhere && inputs_.replica != nullptr) {
      count_as_down(server, "it belongs to another cluster", other_cluster_remedy(name, view_.seen_by()));
    } else if (is_elsewhere && inputs_.waits_for == StartupWait::kPreparedMajority) {
      count_as_down(server, "it was not restored from the same source, with the same --join and --above",
                    "Restore it as this server was restored.");
    }
    if (is_linked && inputs_.generation.is_other_generation(id)) {
      count_as_down(server, "its data is of another cluster with the same id, such as an earlier restore",
                    other_cluster_remedy(name, view_.seen_by()));
    }
    return server;
  }

  void count_as_down(v1::ServerStatus& server, std::string why, std::string remedy) {
    server.set_is_down(true);
    server.set_why_down(std::move(why));
    remedies_[server.id()] = std::move(remedy);
  }

  // A connection proves little. A member helps the quorum only if it has its data and stores what the leader sends.
  void check_replication(const Member& member, v1::ServerStatus& server) {
    if (!server.condition().unreadable_data().empty()) return count_as_down(server, "it cannot read its data", "");
    const std::string& lost_file = server.condition().lost_file();
    if (!lost_file.empty() && lost_file != kLostSnapshot) return count_as_down(server, "it has lost its files", "");
    const raft::Raft& raft = inputs_.replica->raft();
    const node::MemberStatus status = inputs_.replica->status_of(inputs_.now, member.id);
    if (inputs_.generation.has_no_data(member.id) || status.replication == node::Replication::kDataLost) {
      return count_as_down(server,
                           inputs_.generation.has_no_data(member.id) ? "it has none of the cluster's data"
                                                                     : "its directory lacks what it has acknowledged",
                           raft.leader().is_set()
                               ? "The leader admits it automatically, and sends it the data."
                               : "Its volume is not mounted, or has been emptied or rolled back. Only a leader can "
                                 "admit it anew, and that needs a majority with data. If it has run without its "
                                 "volume, its newer directory may be hidden below the mount point.");
    }
    if (!view_.is_leaders_view()) return;
    const bool is_starting = member.role == MemberRole::kVoter && status.replication == node::Replication::kStarting;
    const node::MemberHealth& health = inputs_.replica->membership_controller().health();
    if (health.is_unhealthy(inputs_.now, member.id) && !(is_starting && status.is_responding())) {
      explain(status, health.is_falling_behind(member.id), server);
    } else if (is_starting) {
      count_as_down(server, "it has just started, and waits to hear from the other voters",
                    "That takes up to an election timeout. If it lasts, check its links to the others.");
    }
  }

  // What the server says of its disk only chooses the words.
  void explain(const node::MemberStatus& status, bool is_falling_behind, v1::ServerStatus& server) {
    if (status.is_responding() && status.replication == node::Replication::kForgetful) {
      count_as_down(server, "it has forgotten entries that it had acknowledged",
                    "Its machine was probably put back to a snapshot. Start any other server that is down. Then "
                    "restart this one, and the leader admits it anew.");
    } else if (server.condition().disk_us() >= 2 * kSlowDiskMicroseconds ||
               storage_state_of(server.condition()) == node::StorageState::kHanging) {
      count_as_down(server, "its disk hangs",
                    "Check its disk and the kernel's log. It catches up by itself once the write ends. If the disk is "
                    "broken and the others have a quorum without it, start it with an empty directory on another.");
    } else if (storage_state_of(server.condition()) >= node::StorageState::kNoSnapshotRoom) {
      count_as_down(server, "it cannot store entries", "Free some space on its disk.");
    } else if (is_falling_behind) {
      count_as_down(server, "it receives less than the cluster writes, so it cannot catch up",
                    "Its link is too narrow, unless its disk is slow. To catch up, it needs about twice the rate of "
                    "the writes. Widen the link, or write less for a while.");
    } else if (!status.is_responding()) {
      count_as_down(
          server, "it does not answer the leader",
          "Check the network between them: a link that drops large packets, as with a wrong MTU, still passes pings. "
          "Read its log too. If a copy of its directory has run elsewhere, stop that copy and restart the server.");
    } else {
      count_as_down(
          server, "it has not caught up",
          "It catches up by itself. If this lasts, check its disk and its links to the others, and read its log.");
    }
  }

  void add(const Member& member, bool leads) {
    const auto record = api::member_record(inputs_.replica->keyspace(), member.id);
    const bool is_self = member.id == inputs_.identity.node;
    std::string name = record ? record->name() : is_self ? inputs_.identity.name : std::string();
    // If the member has not published its name yet, take it from --join.
    if (name.empty()) {
      const auto places = inputs_.peers.peers_to_link();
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
    const node::Placement placement = node::placement_of(inputs_.replica->keyspace(), member.id);
    server.set_zone(placement.zone);
    server.set_leader_priority(placement.leader_priority);
    server.set_is_replica(inputs_.replica->is_serving_replica(member.id));
    const auto trips = std::ranges::find(inputs_.round_trips, member.id, &api::RoundTripMetrics::peer);
    if (trips != inputs_.round_trips.end() && trips->latest > Duration::zero())
      server.set_round_trip_us(static_cast<uint32_t>(std::min<int64_t>(trips->latest.count() / 1000, UINT32_MAX)));
    if (!server.is_down()) check_replication(member, server);
    if (!view_.is_leaders_view() || is_self) return;
    if (const auto offset = inputs_.replica->wall_clocks().far_offset_of(inputs_.now, member.id))
      far_clocks_[name] = std::chrono::round<std::chrono::seconds>(*offset).count();
    const raft::Raft& raft = inputs_.replica->raft();
    const raft::Peer* const peer = raft.peer(member.id);
    // The lag is unknown if the follower has not responded during this term.
    if (peer == nullptr || !peer->has_responded) return;
    server.set_entries_behind(raft.status().last.index.value() -
                              std::min(peer->match, raft.status().last.index).value());
  }

  // Adds the servers of --join. A server that may have either of two ids is listed once, under the id that is
  // connected.
  void add_join_list_servers() {
    add(inputs_.identity.node, inputs_.identity.name);
    for (const net::PeerAddress& peer : inputs_.peers.peers_to_link()) {
      const auto same = std::ranges::find(*view_.mutable_servers(), peer.name, &v1::ServerStatus::name);
      if (same == view_.servers().end()) {
        add(peer.id, peer.name);
      } else if (same->is_down()) {
        view_.mutable_servers()->erase(same);
        add(peer.id, peer.name);
      }
    }
  }

  const ViewInputs& inputs_;
  v1::StatusResponse view_;
  std::map<std::string, std::string> remedies_;
  std::map<std::string, int64_t> far_clocks_;
};

}  // namespace

v1::StatusResponse build_cluster_view(const ViewInputs& inputs) {
  return ViewBuilder(inputs).build();
}

}  // namespace conclave::server
