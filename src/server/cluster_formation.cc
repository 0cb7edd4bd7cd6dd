#include "server/cluster_formation.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "api/members.h"
#include "server/log.h"
#include "server/recover.h"

namespace conclave::server {
namespace {

// An empty server that hears from a leader waits this long before it concludes that its disk was lost. If an init is in
// progress, the request to bootstrap arrives within this time.
constexpr Duration kJoinDelay = std::chrono::seconds(1);

Membership initial_membership(const StartupPlan& plan) {
  std::vector<NodeId> voters;
  voters.reserve(plan.servers.size());
  for (const JoinEntry& server : plan.servers) voters.push_back(node_id_of(server.name));
  std::ranges::sort(voters);
  return Membership::of_voters(voters);
}

}  // namespace

ClusterFormation::ClusterFormation(Dependencies dependencies, const GenerationRecord& generation, bool data_lost)
    : options_(dependencies.options),
      plan_(dependencies.plan),
      loop_(dependencies.loop),
      random_(dependencies.random),
      storage_(dependencies.storage),
      peers_(dependencies.peers),
      start_replica_(std::move(dependencies.start_replica)),
      recovered_replica_(storage_.take_recovered()),
      recovered_with_peers_(recovered_replica_ && membership_of(recovered_replica_->recovered).members().size() > 1),
      was_added_to_cluster_(identity_.node != node_id_of(options_.name)),
      has_lost_data_(data_lost),
      has_no_state_(!recovered_replica_),
      bootstrap_(make_bootstrap()),
      generation_(make_generation(generation)) {
  if (was_added_to_cluster_ || has_lost_data_) peers_.directory().expect_added_members();
}

Bootstrap ClusterFormation::make_bootstrap() {
  std::vector<std::pair<NodeId, std::string>> names;
  for (const JoinEntry& server : plan_.servers) {
    const NodeId id = node_id_of(server.name);
    if (id != identity_.node && server.name != options_.name) names.emplace_back(id, server.name);
  }
  return Bootstrap(identity_.node, std::move(names), identity_.boot.value() << 16,
                   {.send = std::bind_front(&PeerNetwork::send_control_frame, &peers_),
                    .state = [this] { return bootstrap_state(); },
                    .begin = [this](NodeId coordinator) { create_cluster(coordinator); },
                    .link_problem = [this](NodeId peer) { return peers_.link_problem(peer); }});
}

Generation ClusterFormation::make_generation(const GenerationRecord& on_disk) {
  const auto peer_ids = [this] {
    std::vector<NodeId> peers;
    for (const net::PeerLinkState& link : peers_.links().states()) peers.push_back(link.id);
    return peers;
  };
  return Generation({.number = recovered_replica_ ? on_disk.number : 0, .has_data = on_disk.has_data},
                    {.send = std::bind_front(&PeerNetwork::send_control_frame, &peers_),
                     .peers = peer_ids,
                     .state = [this] { return replica_ == nullptr ? BootstrapState::kEmpty : bootstrap_state(); },
                     .persist = std::bind_front(&LocalStorage::save_generation, &storage_)});
}

void ClusterFormation::start() {
  if (recovered_replica_) {
    generation_.mark_has_data();
    start_replica(*std::exchange(recovered_replica_, std::nullopt));
    if (is_standalone_despite_join()) {
      log_warning(
          "alone_beside_join",
          "this server is a cluster of its own, which was created without --join, so the other servers in --join are "
          "not members. Add them with `conclave member add`, or start this server with an empty directory");
    }
  } else if (was_added_to_cluster_) {
    log_info("waits_to_join", "waiting for the leader; this server must have been added with `conclave member add`",
             {{"cluster", fmt::format("{:016x}", identity_.cluster.value())}});
  } else if (options_.join.empty() && !has_lost_data_) {
    create_cluster(NodeId());
  } else if (has_lost_data_) {
    log_info("waits_for_readmission", "waiting for a leader to re-admit this server");
  } else {
    log_info("waits_for_init", "waiting for `conclave init`; run it once against any server");
  }
}

void ClusterFormation::start_replica(node::RecoveredReplica state) {
  has_no_state_ = false;
  replica_ = &start_replica_(std::move(state));
}

void ClusterFormation::create_cluster(NodeId coordinator) {
  if (!has_no_state_ || is_creating_cluster_) return;
  is_creating_cluster_ = true;
  // The generation is persisted before the first entry, so a server with data always knows its generation.
  generation_.begin(coordinator, random_.next());
  storage_.add(
      node::PersistJob{.group = kRaftGroup,
                       .sequence = WriteSequence(1),
                       .batch = node::Storage::bootstrap_batch(kRaftGroup, identity_.node, initial_membership(plan_))});
}

void ClusterFormation::on_storage_result(const node::StorageResult& result) {
  if (!is_creating_cluster_ || !std::holds_alternative<node::WritePersisted>(result)) return;
  log_info("cluster_begun", options_.join.empty() ? "created a single-server cluster" : "created a new cluster");
  generation_.mark_has_data();
  start_replica({.recovered = node::Storage::bootstrap_state(kRaftGroup, identity_.node, initial_membership(plan_)),
                 .keyspace = std::make_unique<keyspace::Keyspace>()});
  generation_.poll();
  bootstrap_.on_initialized();
}

// A leader treats this empty server as a member. Either the server was just added, or it has lost its disk.
void ClusterFormation::on_leader_contact(NodeId leader) {
  if (is_joining_cluster_ || is_creating_cluster_) return;
  is_joining_cluster_ = true;
  loop_.call_at(was_added_to_cluster_ ? loop_.now() : loop_.now() + kJoinDelay, [this, leader] {
    if (replica_ != nullptr || is_creating_cluster_) return;
    if (was_added_to_cluster_) {
      log_info("joined", "contacted by the leader; joining the cluster");
    } else {
      log_warning("disk_lost",
                  "the leader knows this server as a member, but its directory is empty; requesting re-admission");
      has_lost_data_ = true;
    }
    peers_.directory().expect_added_members();
    generation_.adopt_from_leader(leader);
    node::RecoveredReplica found{.recovered = {.group = kRaftGroup},
                                 .keyspace = std::make_unique<keyspace::Keyspace>()};
    start_replica(std::move(found));
  });
}

StartupWait ClusterFormation::waits_for() const {
  if (replica_ != nullptr) return StartupWait::kNothing;
  if (was_added_to_cluster_) return StartupWait::kAddition;
  return has_lost_data_ ? StartupWait::kReadmission : StartupWait::kInit;
}

BootstrapState ClusterFormation::bootstrap_state() const {
  if (has_lost_data_ || was_added_to_cluster_) return BootstrapState::kElectionSeen;
  if (replica_ == nullptr) return BootstrapState::kEmpty;
  return replica_->raft().status().term > Term(1) ? BootstrapState::kElectionSeen : BootstrapState::kInitialized;
}

bool ClusterFormation::is_complete() const {
  if (replica_ == nullptr || !replica_->raft().status().leader.is_set()) return false;
  return std::ranges::all_of(replica_->raft().membership().members(), [this](const Member& member) {
    return replica_->keyspace().system_record(api::member_record_key(member.id)) != nullptr;
  });
}

bool ClusterFormation::is_standalone_despite_join() const {
  return replica_ != nullptr && !was_added_to_cluster_ && plan_.servers.size() > 1 &&
         replica_->raft().membership().members().size() == 1 && identity_.cluster != cluster_id_of(plan_.servers);
}

void ClusterFormation::init(Instant deadline, std::function<void(const Bootstrap::Outcome&)> done) {
  // Reconnect first, so that an error describes the links as they are now.
  peers_.links().reconnect_now();
  bootstrap_.init(loop_.now(), deadline, std::move(done));
}

std::optional<std::string> ClusterFormation::init_failure(const Bootstrap::Outcome& outcome) const {
  // The server that reported an existing cluster may only have lost its data. If that cluster were running, its leader
  // would have contacted this server by now.
  if (replica_ == nullptr && !is_joining_cluster_) {
    if (was_added_to_cluster_)
      return "this server waits for the leader of a running cluster: add it with `conclave member add`";
    return fmt::format(
        "no cluster has begun, and none can be created: {} has or has lost the data of an earlier cluster, and there "
        "is no leader. `conclave recover plan` shows what its directory holds. If that data is not needed, start it "
        "with an empty directory and try again",
        outcome.reported_by.empty() ? options_.name : outcome.reported_by);
  }
  if (!is_standalone_despite_join()) return std::nullopt;
  return fmt::format(
      "{0} is a cluster of its own, which began without --join, and the other servers are waiting. Add them with "
      "`conclave member add`, or start {0} with an empty directory and try again",
      options_.name);
}

}  // namespace conclave::server
