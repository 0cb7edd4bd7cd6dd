#include "server/cluster_formation.h"

#include <algorithm>
#include <cstdlib>
#include <utility>
#include <vector>

#include "api/cluster/members.h"
#include "node/membership/removals.h"
#include "server/log/log.h"

namespace conclave::server {
namespace {

// EX_IOERR, as when a start finds that the directory must not be used.
constexpr int kSupersededExitCode = 74;

Membership initial_membership(const StartupPlan& plan) {
  std::vector<NodeId> voters;
  voters.reserve(plan.servers.size());
  for (const JoinEntry& server : plan.servers) voters.push_back(node_id_of(server.name));
  std::ranges::sort(voters);
  return Membership::of_voters(voters);
}

}  // namespace

ClusterFormation::ClusterFormation(Dependencies dependencies, const DirectoryContents& directory)
    : options_(dependencies.options),
      plan_(dependencies.plan),
      loop_(dependencies.loop),
      clock_(dependencies.clock),
      random_(dependencies.random),
      storage_(dependencies.storage),
      peers_(dependencies.peers),
      start_replica_(std::move(dependencies.start_replica)),
      with_client_port_(std::move(dependencies.with_client_port)),
      stop_removed_(std::move(dependencies.stop_removed)),
      start_again_above_(std::move(dependencies.start_again_above)),
      requested_identity_(std::move(dependencies.requested_identity)),
      recovered_replica_(storage_.take_recovered()),
      is_prepared_with_peers_(directory.voters.size() > 1),
      is_prepared_alone_(directory.voters.size() == 1),
      has_recorded_peers_(does_directory_name_peers()),
      core_(core_options(), directory, *this) {
  // A prepared server may come so late that the cluster has other members by then.
  if (core_.awaits_leader() || core_.was_added() || is_prepared_with_peers_ || core_.doubt())
    peers_.directory().expect_added_members();
  if (core_.doubt() || directory.has_lost_data) peers_.directory().expect_unlisted_members();
}

bool ClusterFormation::does_directory_name_peers() const {
  return identity_.node != node_id_of(options_.name) ||
         (recovered_replica_ && node::membership_of(recovered_replica_->recovered).members().size() > 1);
}

Formation::Options ClusterFormation::core_options() const {
  Formation::Options core{.name = options_.name,
                          .id_by_name = node_id_of(options_.name),
                          .id_by_address = node_id_from_address(plan_.self),
                          .has_join = !options_.join.empty(),
                          .is_cluster_pinned = plan_.cluster.has_value(),
                          .has_peer_tls = options_.peer_tls != net::TlsFiles(),
                          .nonce = identity_.boot.value() << 16};
  for (const JoinEntry& server : plan_.servers) {
    if (server.name != options_.name) core.listed_peers.emplace_back(node_id_of(server.name), server.name);
  }
  // No cluster can know a port that the kernel has only just chosen.
  if (plan_.peer_listen.port == 0) core.listen_time = Duration::zero();
  return core;
}

void ClusterFormation::start() {
  core_.start(loop_.now());
  log_wait();
  if (is_standalone_despite_join()) {
    log_warning(
        "alone_beside_join",
        "this server is a cluster of its own, which was created without --join, so the other servers in --join are "
        "not members. Add them with `conclave member add`, or move this server's directory away and restart it");
  }
}

void ClusterFormation::log_wait() {
  const StartupWait wait = waits_for();
  if (core_.is_reopening()) return;
  if (core_.is_listening() && wait == StartupWait::kPreparedMajority) return;
  if (wait == StartupWait::kInit && (options_.join.empty() || is_writing_first_entry_)) return;
  const std::string doubt = core_.doubt() ? core_.doubt()->error : "";
  const std::pair state(wait, doubt);
  if (state == std::exchange(logged_wait_, state) || wait == StartupWait::kNothing) return;
  const Advice advice = advice_for(wait, options_.name);
  const bool needs_operator = wait == StartupWait::kAgreeingClocks || wait == StartupWait::kEmptyDirectory ||
                              wait == StartupWait::kSecondCluster || wait == StartupWait::kOtherClusterFlag ||
                              wait == StartupWait::kOldClusterStop || wait == StartupWait::kReadableData ||
                              wait == StartupWait::kOpenPeerPort;
  LogFields fields = {{"cluster", fmt::format("{:016x}", identity_.cluster.value())}};
  if (!doubt.empty()) fields.push_back({"error", doubt});
  (needs_operator ? log_error : log_info)(advice.event, fmt::format("{}. {}", advice.problem, advice.remedy), fields);
}

bool ClusterFormation::is_waiting() const {
  if (replica_ != nullptr) return false;
  if (waits_for() == StartupWait::kOldClusterStop || core_.doubt()) return true;
  return is_prepared_with_peers_ || (!recovered_replica_ && (core_.awaits_leader() || !options_.join.empty()));
}

bool ClusterFormation::is_preparing_directory() const {
  return is_writing_first_entry_ || core_.is_reopening() || (is_prepared_alone_ && !is_waiting());
}

// ---- FormationHost ----

std::vector<NodeId> ClusterFormation::peers() {
  std::vector<NodeId> ids;
  for (const net::PeerLinkState& link : peers_.links().states()) ids.push_back(link.id);
  return ids;
}

void ClusterFormation::reopen(ClusterId cluster, NodeId node) {
  const bool is_adopting = cluster != identity_.cluster || node != identity_.node;
  recovered_replica_.reset();
  repair_evidence_.reset();
  is_prepared_alone_ = false;
  const RequestedIdentity claim{.identity = {.cluster = cluster, .node = node, .name = options_.name},
                                .cluster = cluster};
  const auto on_reopened = [this, is_adopting](DirectoryContents contents) {
    recovered_replica_ = storage_.take_recovered();
    if (!is_adopting)
      return with_client_port_([this, contents = std::move(contents)] { core_.on_reopened(loop_.now(), contents); });
    has_recorded_peers_ = true;
    peers_.on_identity_adopted();
    core_.on_reopened(loop_.now(), std::move(contents));
  };
  storage_.reopen(options_.data, clock_, claim, {.segment_bytes = options_.segment_bytes}, on_reopened);
}

void ClusterFormation::read_again(bool may_give_up_data) {
  const auto on_read = [this, before = identity_](DirectoryContents contents) {
    recovered_replica_ = storage_.take_recovered();
    has_recorded_peers_ = does_directory_name_peers();
    if (identity_.boot != before.boot) repair_evidence_.reset();
    if (identity_.cluster != before.cluster || identity_.node != before.node) peers_.on_identity_adopted();
    core_.on_read_again(loop_.now(), std::move(contents));
  };
  const DirectoryOptions options{
      .segment_bytes = options_.segment_bytes, .doubtful_boot = identity_.boot, .may_give_up_data = may_give_up_data};
  storage_.reopen(options_.data, clock_, requested_identity_, options, on_read);
}

void ClusterFormation::on_replica_frame(NodeId from, ByteView frame) {
  const Instant now = loop_.now();
  if (!core_.may_be_repaired_by(from)) return;
  // The replica will run under this boot number or a later one, so the one before is free.
  if (!repair_evidence_)
    repair_evidence_.emplace(core_.doubt() ? now + node::kRepairDelay : now, identity_.node, identity_.boot.prev());
  node::RepairEvidence::Reaction reaction = repair_evidence_->on_frame(now, from, frame);
  if (reaction.boot_to_exceed != BootNumber()) return start_again_above_(reaction.boot_to_exceed);
  if (reaction.is_proven) core_.on_repair_evidence(now, from);
  if (!reaction.reply.empty()) peers_.links().send(from, env::Lane::kForward, std::move(reaction.reply));
}

void ClusterFormation::write_first_entry() {
  is_writing_first_entry_ = true;
  storage_.add(node::PersistJob{.sequence = WriteSequence(1),
                                .batch = node::Storage::bootstrap_batch(identity_.node, initial_membership(plan_))});
}

void ClusterFormation::on_storage_result(const node::StorageResult& result) {
  if (!is_writing_first_entry_ || !std::holds_alternative<node::WritePersisted>(result)) return;
  log_info("cluster_begun", options_.join.empty() ? "created a single-server cluster" : "created a new cluster");
  recovered_replica_ = {.recovered = node::Storage::bootstrap_state(identity_.node, initial_membership(plan_)),
                        .keyspace = std::make_unique<keyspace::Keyspace>()};
  core_.on_first_entry_written();
}

void ClusterFormation::start_replica(Duration sole_voter_wait) {
  if (!recovered_replica_) {
    peers_.directory().expect_added_members();
    recovered_replica_ = {.recovered = {.group = node::kRaftGroup}, .keyspace = std::make_unique<keyspace::Keyspace>()};
  }
  replica_ = &start_replica_(*std::exchange(recovered_replica_, std::nullopt), sole_voter_wait);
  // Members that have refused a link may be waiting for the greeting, which exists only now.
  peers_.links().reconnect_now();
}

ReplicaFacts ClusterFormation::replica() {
  const raft::Raft& raft = replica_->raft();
  return {.has_seen_election = raft.term() > Term(1),
          .leader = raft.leader(),
          .membership = raft.membership(),
          .configured_at = raft.configured_at(),
          .is_proven = raft.status().identity_proven};
}

std::optional<LogIndex> ClusterFormation::no_member_since(NodeId id) {
  const keyspace::Keyspace& state = replica_->keyspace();
  // A snapshot that is still being loaded may record removals that the log no longer shows.
  if (state.applied() < replica_->raft().snapshot().last.index) return std::nullopt;
  if (replica_->raft().was_member_since_snapshot(id) || node::is_recorded_as_removed(state, id)) return std::nullopt;
  return node::removals_recorded_since(state);
}

// Every moment more could grant a lock that is held in the real cluster, so no request is finished.
void ClusterFormation::stop_superseded(ClusterId cluster) {
  log_error("superseded", superseded_text(options_.data, cluster));
  storage_.wait_for_files();
  log_flush();
  std::_Exit(kSupersededExitCode);
}

void ClusterFormation::report(Event event, NodeId peer) {
  const LogFields ids = {{"cluster", fmt::format("{:016x}", identity_.cluster.value())},
                         {"generation", fmt::format("{:016x}", core_.generation().record().number)}};
  switch (event) {
    case Event::kJoined:
      return log_info("joined", "contacted by the leader; joining the cluster");
    case Event::kDiskLost:
      return log_warning("disk_lost",
                         "the leader knows this server as a member, but its directory is empty; requesting "
                         "re-admission. Its old volume then has no vote: put such volumes back on one server at a "
                         "time, and wait until `conclave status` tolerates a failure");
    case Event::kAdopted:
      return log_warning("cluster_found", "a running cluster counts this empty server as a member; taking its id", ids);
    case Event::kGenerationBegun:
      return log_info("restore_begun", "began the restored cluster with a majority of its servers", ids);
    case Event::kRestoreDropped:
      return log_warning("restore_dropped",
                         "the restored cluster already runs, so this server has deleted its own copy of the state and "
                         "takes the leader's. To restore anew, stop all of the cluster's servers first",
                         ids);
    case Event::kOtherGeneration:
      return log_error(
          "data_of_another_cluster",
          "this server and a peer have data from different clusters with the same id, such as two restores "
          "of one snapshot, so they ignore each other. Move away the directory with the older data, and restart its "
          "server",
          {{"member", fmt::format("{:x}", peer.value())}, {"name", peers_.address_of(peer).name}});
  }
}

// ---- Init ----

bool ClusterFormation::is_complete() const {
  if (replica_ == nullptr || !replica_->raft().status().leader.is_set()) return false;
  return std::ranges::all_of(replica_->raft().membership().members(), [this](const Member& member) {
    return replica_->keyspace().system_record(api::member_record_key(member.id)) != nullptr;
  });
}

bool ClusterFormation::is_standalone_despite_join() const {
  return replica_ != nullptr && !core_.was_added() && plan_.servers.size() > 1 &&
         replica_->raft().membership().members().size() == 1 && identity_.cluster != cluster_id_of(plan_.servers);
}

void ClusterFormation::init(Instant deadline, std::function<void(const Bootstrap::Outcome&)> done) {
  // Reconnect first, so that an error describes the links as they are now.
  peers_.links().reconnect_now();
  core_.init(loop_.now(), deadline, std::move(done));
}

std::optional<std::string> ClusterFormation::init_failure(const Bootstrap::Outcome& outcome) const {
  // The server that reported an existing cluster may only have lost its data. If that cluster were running, its leader
  // would have contacted this server by now.
  if (replica_ == nullptr && !core_.is_joining() && !core_.is_reopening()) {
    if (const StartupWait wait = waits_for();
        wait != StartupWait::kInit && wait != StartupWait::kAddition && wait != StartupWait::kReadmission) {
      const Advice advice = advice_for(wait, options_.name);
      return fmt::format("{}. {}", advice.problem, advice.remedy);
    }
    if (core_.was_added())
      return "this server waits for the leader of a running cluster: add it with `conclave member add`";
    return fmt::format(
        "no cluster has begun, and none can be created: {} has or has lost the data of an earlier cluster, and there "
        "is no leader. `conclave recover plan` shows what its directory holds. If that data is not needed, move the "
        "directory away, restart the server and try again",
        outcome.reported_by.empty() ? options_.name : outcome.reported_by);
  }
  if (!is_standalone_despite_join()) return std::nullopt;
  return fmt::format(
      "{0} is a cluster of its own, which began without --join, and the other servers are waiting. Add them with "
      "`conclave member add`, or move the directory of {0} away, restart it and try again",
      options_.name);
}

}  // namespace conclave::server
