#include "sim/node/node_cluster.h"

#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "etcd/rpc.pb.h"
#include "sim/run/cluster_run.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// The approximate size of a command without its value.
constexpr size_t kEntryBytes = 64;
constexpr Duration kWatchRetryDelay = milliseconds(100);
constexpr Duration kLeaseCheckInterval = milliseconds(50);
// This exceeds the number of leases in any run.
constexpr size_t kLeasesCheckedMax = 1000;
// An upper bound on the size of a command that expires all leases of a run.
constexpr size_t kExpireBytesMax = 300;

// Returns the operator request that turns `current` into `target`. A demoted voter is removed instead.
std::optional<node::MemberChange> member_change_between(const Membership& current, const Membership& target) {
  NodeId gone;
  for (const Member& member : current.members()) {
    const Member* after = target.find(member.id);
    if (after == nullptr || (member.role == MemberRole::kVoter && after->role != MemberRole::kVoter)) gone = member.id;
  }
  for (const Member& member : target.members()) {
    const Member* before = current.find(member.id);
    if (before == nullptr) {
      if (gone.is_set())
        return node::MemberChange{.kind = node::MemberChangeKind::kReplace, .id = member.id, .replaced = gone};
      const bool promotable = member.role == MemberRole::kPromotable;
      return node::MemberChange{
          .kind = promotable ? node::MemberChangeKind::kAddPromotable : node::MemberChangeKind::kAddLearner,
          .id = member.id};
    }
    if (before->role == MemberRole::kLearner && member.role == MemberRole::kPromotable) {
      return node::MemberChange{.kind = node::MemberChangeKind::kPromote, .id = member.id};
    }
  }
  if (!gone.is_set()) return std::nullopt;
  return node::MemberChange{.kind = node::MemberChangeKind::kRemove, .id = gone};
}

}  // namespace

// Watches all keys from the first revision on, moving between servers as needed.
class NodeCluster::Watcher final : public WatchSink {
 public:
  Watcher(NodeCluster& cluster, size_t number) : cluster_(cluster), name_(std::to_string(number)) {}
  void attach() {
    is_attach_scheduled_ = false;
    const size_t node = cluster_.pick_server();
    NodeServer* server = cluster_.server(node);
    if (server == nullptr || server->replica() == nullptr || server->is_dead()) {
      schedule_attach();
      return;
    }
    server_ = node;
    is_attached_ = true;
    // If a revision was only partly received, resume from its beginning.
    if (position_.events == 0) {
      server->watch(*this, position_.revision + 1);
    } else {
      position_.events = 0;
      server->watch(*this, position_.revision);
    }
  }
  void on_response(const keyspace::WatchResponse& response) override {
    etcdserverpb::WatchResponse decoded;
    if (!decoded.ParseFromString(response.body)) {
      cluster_.check_.report_violation("a watch response cannot be parsed");
      return;
    }
    if (decoded.canceled() && decoded.compact_revision() > 0) {
      ++cluster_.result_.counts["watches begun again after a compaction"];
      cluster_.check_.note_compacted(name_, position_, decoded.compact_revision());
      // Defer the reconnect, because this callback runs inside the server.
      cluster_.world_.scheduler().schedule(cluster_.world_.now(), [this] { switch_server(); });
      return;
    }
    if (decoded.canceled()) {
      cluster_.check_.report_violation(fmt::format("watcher {} was canceled: {}", name_, decoded.cancel_reason()));
      return;
    }
    for (const mvccpb::Event& event : decoded.events()) {
      cluster_.check_.note_event(name_, position_, event.kv().mod_revision(),
                                 {.key = event.kv().key(),
                                  .value = event.kv().value(),
                                  .lease = LeaseId(event.kv().lease()),
                                  .is_put = event.type() == mvccpb::Event::PUT});
    }
  }
  void on_watch_lost() override {
    is_attached_ = false;
    schedule_attach();
  }
  // Reconnects to another server.
  void switch_server() {
    if (!is_attached_) return;
    NodeServer* server = cluster_.server(server_);
    if (server != nullptr) server->unwatch(*this);
    on_watch_lost();
  }
  // Returns the last revision received.
  [[nodiscard]] int64_t last() const { return position_.revision; }
  [[nodiscard]] size_t server() const { return server_; }

 private:
  void schedule_attach() {
    if (std::exchange(is_attach_scheduled_, true)) return;
    cluster_.world_.scheduler().schedule(cluster_.world_.now() + kWatchRetryDelay, [this] { attach(); });
  }
  NodeCluster& cluster_;
  const std::string name_;
  NodeCheck::WatchPosition position_;
  size_t server_ = 0;
  bool is_attached_ = false;
  bool is_attach_scheduled_ = false;
};

NodeCluster::NodeCluster(World& world, const NodeKnobs& knobs, bool is_fault_free, RunResult& result)
    : world_(world),
      knobs_(knobs),
      result_(result),
      check_({.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound],
              .is_fault_free = is_fault_free}),
      random_(world.decisions().generator("node.cluster")),
      machines_(world.size()),
      lock_clients_(world, *this, check_, knobs_, result),
      session_clients_(world, *this, check_, lock_clients_.check(), knobs_, result) {
  world_.set_host(this);
  for (size_t node = 0; node < machines_.size(); ++node) node_ids_.push_back(SimNetwork::id_of(node));
}

NodeCluster::~NodeCluster() {
  world_.set_host(nullptr);
  machines_.clear();  // destroy the servers first, because they notify watchers and waiters
}

void NodeCluster::install() {
  NodeServer::install_cluster(world_, check_, knobs_);
}

void NodeCluster::on_start(size_t node) {
  MachineState& machine = machines_[node];
  ++machine.boot;
  machine.server = std::make_unique<NodeServer>(world_, check_, knobs_, node, machine.boot);
  machine.server->start();
}

void NodeCluster::add_server_counters(NodeServer& server) {
  if (server.replica() == nullptr) return;
  const node::ReplicaCounters& counters = server.replica()->counters();
  result_.counts["snapshots taken"] += counters.snapshots_taken;
  result_.counts["snapshots installed"] += counters.snapshots_installed;
  result_.counts["writes forwarded"] += counters.writes_forwarded;
}

void NodeCluster::on_stop(size_t node) {
  if (machines_[node].server == nullptr) return;
  add_server_counters(*machines_[node].server);
  if (const node::Replica* replica = machines_[node].server->replica()) {
    machines_[node].last_membership = replica->raft().membership();
  }
  machines_[node].server.reset();
  machines_[node].lateness_check.reset();
}

void NodeCluster::count(RunResult& result) {
  for (MachineState& machine : machines_) {
    if (machine.server != nullptr) add_server_counters(*machine.server);
  }
  result.counts["entries applied"] = check_.entries_applied();
  result.counts["leases expired"] = check_.leases_expired();
  lock_clients_.count(result);
  session_clients_.count(result);
  for (const auto& watcher : watchers_)
    result.counts["revisions watched"] += static_cast<uint64_t>(watcher->last() - 1);
}

size_t NodeCluster::pick_server(size_t except) {
  std::vector<size_t> candidates;
  for (size_t node = 0; node < machines_.size(); ++node) {
    const bool eligible = healed_machines_.empty() || healed_machines_[node];
    if (eligible && node != except && world_.is_running(node) && is_member(node)) candidates.push_back(node);
  }
  if (!candidates.empty()) return candidates[random_.below(candidates.size())];
  return except != SIZE_MAX ? except : random_.below(machines_.size());
}

bool NodeCluster::is_member(size_t node) {
  const size_t leads = leader();
  return leads == SIZE_MAX || machines_[leads].server->replica()->raft().membership().contains(node_ids_[node]);
}

bool NodeCluster::is_caught_up(size_t node) {
  const size_t leads = leader();
  if (leads == SIZE_MAX) return true;
  NodeServer* server = machines_[node].server.get();
  const node::Replica* replica = server == nullptr ? nullptr : server->replica();
  return replica != nullptr && is_member(node) && replica->applied() >= machines_[leads].server->replica()->applied();
}

void NodeCluster::call(size_t node, std::function<void(NodeServer&)> what) {
  if (!world_.is_running(node)) return;
  world_.scheduler().schedule(world_.machine(node).gate, world_.now() + kClientDelay,
                              [this, node, what = std::move(what)] { what(*machines_[node].server); });
}

NodeServer::Done NodeCluster::with_response_delay(std::function<void(const NodeResponse&)> take) {
  return [this, take = std::move(take)](const NodeResponse& answer) {
    world_.scheduler().schedule(world_.now() + kClientDelay, [take, answer] { take(answer); });
  };
}

// --- Clients that write and read.

void NodeCluster::start_clients() {
  clients_.resize(knobs_.clients);
  for (size_t i = 0; i < clients_.size(); ++i) {
    clients_[i].server = pick_server();
    schedule_operation(i, random_.exponential(knobs_.mean_think_time));
  }
  lease_holders_.resize(knobs_.lease_clients);
  for (size_t i = 0; i < lease_holders_.size(); ++i) schedule_lease_holder(i, random_.exponential(milliseconds(500)));
  for (size_t i = 0; i < knobs_.watchers; ++i) {
    watchers_.push_back(std::make_unique<Watcher>(*this, i));
    watchers_.back()->attach();
  }
  lock_clients_.start();
  session_clients_.start();
  check_lease_expiry();
  run_admin_action();
}

void NodeCluster::schedule_operation(size_t client, Duration after) {
  world_.scheduler().schedule(world_.now() + after, [this, client] { begin_operation(client); });
}

void NodeCluster::begin_operation(size_t at) {
  Client& client = clients_[at];
  if (!healed_machines_.empty() && client.operations_since_heal >= kLivenessOperations) return;
  if (!world_.is_running(client.server) || (!healed_machines_.empty() && !healed_machines_[client.server]))
    client.server = pick_server();
  using Kind = NodeOperation::Kind;
  NodeOperation operation{.key = fmt::format("key{}", random_.below(knobs_.keys)), .called = world_.now()};
  if (!random_.chance(knobs_.read_percent, 100)) {
    const uint64_t draw = random_.below(100);
    operation.kind = draw < knobs_.swap_percent                           ? Kind::kSwap
                     : draw < knobs_.swap_percent + knobs_.delete_percent ? Kind::kDelete
                                                                          : Kind::kPut;
  }
  if (operation.kind == Kind::kSwap) operation.expected = client.newest_revisions[operation.key];
  if (operation.kind == Kind::kPut || operation.kind == Kind::kSwap) {
    operation.value = fmt::format("{}", ++value_counter_);
    operation.value.resize(std::max(operation.value.size(), knobs_.value_bytes), ' ');
  }
  client.operation = operations_.size();
  operations_.push_back(operation);
  ++result_.operations_attempted;
  auto done = with_response_delay(
      [this, at, index = client.operation](const NodeResponse& answer) { handle_response(at, index, answer); });
  call(client.server, [operation, done](NodeServer& server) {
    switch (operation.kind) {
      case NodeOperation::Kind::kGet:
        server.get(operation.key, done);
        return;
      case NodeOperation::Kind::kPut:
        server.put(operation.key, operation.value, LeaseId(), done);
        return;
      case NodeOperation::Kind::kSwap:
        server.swap(operation.key, operation.expected, operation.value, done);
        return;
      case NodeOperation::Kind::kDelete:
        server.erase(operation.key, done);
        return;
    }
  });
  world_.scheduler().schedule(world_.now() + knobs_.operation_timeout, [this, at, index = client.operation] {
    if (clients_[at].operation != index) return;
    clients_[at].server = pick_server(clients_[at].server);
    end_operation(at, NodeOutcome::kUnknown, random_.between(milliseconds(1), Duration(milliseconds(50))));
  });
}

void NodeCluster::handle_response(size_t at, size_t index, const NodeResponse& answer) {
  Client& client = clients_[at];
  NodeOperation& operation = operations_[index];
  operation.responded_at = world_.now();
  const bool late = client.operation != index;
  // Record a late response too, although its client has moved on.
  if (operation.outcome == NodeOutcome::kUnknown && answer.outcome != NodeOutcome::kUnknown) {
    operation.outcome = answer.outcome;
    operation.returned = world_.now();
    operation.revision = answer.revision;
    operation.changed = answer.changed;
    operation.read = answer.value;
    operation.mod_revision = answer.mod_revision;
    if (answer.error != keyspace::ErrorId::kNone) {
      check_.report_violation(fmt::format("an operation was refused: {}", keyspace::error_text(answer.error)));
    }
    if (operation.outcome == NodeOutcome::kDone) {
      const bool gone = operation.kind == NodeOperation::Kind::kDelete;
      client.newest_revisions[operation.key] = gone                ? 0
                                               : operation.changed ? operation.revision
                                                                   : operation.mod_revision;
    }
  }
  if (late) return;
  if (answer.outcome != NodeOutcome::kDone) {
    client.server = pick_server(client.server);
    client.consecutive_rejections = std::min(client.consecutive_rejections + 1, kBackoffStepsMax);
    end_operation(at, answer.outcome,
                  random_.between(milliseconds(50), Duration(milliseconds(250 * client.consecutive_rejections))));
    return;
  }
  ++result_.operations_acknowledged;
  if (operation.kind != NodeOperation::Kind::kGet) ++completed_write_count_;
  ++client.operations_since_heal;
  client.consecutive_rejections = 0;
  end_operation(at, NodeOutcome::kDone, random_.exponential(knobs_.mean_think_time));
}

void NodeCluster::end_operation(size_t at, NodeOutcome outcome, Duration pause) {
  Client& client = clients_[at];
  NodeOperation& operation = operations_[client.operation];
  operation.outcome = outcome;
  client.operation = SIZE_MAX;
  schedule_operation(at, pause);
}

// --- Holders of leases.

void NodeCluster::schedule_lease_holder(size_t holder, Duration after) {
  world_.scheduler().schedule(world_.now() + after, [this, holder] { step_lease_holder(holder); });
}

void NodeCluster::step_lease_holder(size_t at) {
  LeaseHolder& holder = lease_holders_[at];
  if (!healed_machines_.empty()) return;  // leases are left to expire in the liveness phase
  holder.server = pick_server();
  holder.sent = world_.now();
  auto done = with_response_delay([this, at, request_number = ++holder.request_number,
                                   grants = !holder.lease.is_set()](const NodeResponse& answer) {
    handle_lease_response(at, request_number, grants, answer);
  });
  // Without a response, the holder retries while the lease may still exist and then grants a new one.
  const uint64_t request_number = holder.request_number;
  if (!holder.lease.is_set()) {
    holder = {.lease = next_lease(),
              .ttl = seconds(1 + static_cast<int64_t>(random_.below(4))),
              .sent = holder.sent,
              .request_number = request_number,
              .renewals_left = static_cast<int>(random_.below(30)),
              .server = holder.server};
    call(holder.server,
         [lease = holder.lease, ttl = holder.ttl, done](NodeServer& server) { server.grant(lease, ttl, done); });
  } else if (holder.renewals_left > 0) {
    --holder.renewals_left;
    check_.note_requested(holder.lease, holder.sent, holder.ttl);
    call(holder.server, [lease = holder.lease, done](NodeServer& server) { server.keep_alive(lease, done); });
  } else {
    if (random_.coin()) {
      call(holder.server, [lease = holder.lease, done](NodeServer& server) { server.revoke(lease, done); });
    }
    holder.lease = LeaseId();
    schedule_lease_holder(at, random_.exponential(milliseconds(1000)));
    return;
  }
  schedule_lease_holder(at, holder.ttl / 3);
}

void NodeCluster::handle_lease_response(size_t at, uint64_t request_number, bool grants, const NodeResponse& answer) {
  LeaseHolder& holder = lease_holders_[at];
  if (holder.request_number != request_number || !holder.lease.is_set() || answer.outcome != NodeOutcome::kDone) return;
  if (grants) {
    if (answer.error != keyspace::ErrorId::kNone) return;
    check_.note_requested(holder.lease, world_.now(), holder.ttl);
    // Attach a key to the lease, which may have expired by now.
    call(holder.server, [lease = holder.lease, value = next_value()](NodeServer& server) {
      server.put(NodeCheck::leased_key(lease), value, lease, [](const NodeResponse&) {});
    });
  } else if (answer.ttl_ms == 0) {
    check_.note_reported_gone(holder.lease, world_.now());
    holder.lease = LeaseId();
    return;
  } else if (answer.ttl_ms != to_milliseconds(holder.ttl)) {
    check_.report_violation(fmt::format("lease {} was granted for {} ms and kept alive for {}", holder.lease,
                                        to_milliseconds(holder.ttl), answer.ttl_ms));
  }
  check_.note_lease_acknowledged(holder.lease, holder.sent, holder.ttl);
}

void NodeCluster::check_lease_expiry() {
  // With unbounded clock drift, timers can be arbitrarily late.
  if (world_.parameters().enabled[FaultKind::kDriftBeyondBound]) return;
  for (size_t node = 0; node < machines_.size(); ++node) check_lease_expiry_on(node);
  world_.scheduler().schedule(world_.now() + kLeaseCheckInterval, [this] { check_lease_expiry(); });
}

void NodeCluster::check_lease_expiry_on(size_t node) {
  MachineState& machine = machines_[node];
  node::Replica* replica = machine.server == nullptr ? nullptr : machine.server->replica();
  if (replica == nullptr || machine.server->is_dead() || !replica->lease_clock().is_leading()) {
    machine.lateness_check.reset();
    return;
  }
  const raft::Status status = replica->raft().status();
  if (!machine.lateness_check || machine.leader_term != status.term) {
    machine.lateness_check.emplace(knobs_.replica.leases);
    machine.leader_term = status.term;
  }
  const Instant now = world_.machine(node).clock.now();
  LeaseLatenessCheck::Sample sample{.now = now};
  for (const keyspace::LeaseInfo& lease : replica->keyspace().leases(LeaseId(INT64_MIN), kLeasesCheckedMax)) {
    sample.leases.push_back(
        {.id = lease.id, .ttl_ms = lease.ttl_ms, .remaining_ms = replica->lease_clock().remaining_ms(lease.id, now)});
  }
  // Add up the uncommitted bytes to see whether Raft would still accept an expiry command.
  size_t bytes = kExpireBytesMax;
  for (LogIndex index = status.commit.next(); index <= status.last.index; index = index.next()) {
    bytes += replica->raft().entry(index).payload.size();
  }
  sample.can_propose = !world_.machine(node).gate.is_frozen() && !status.transferring &&
                       !replica->keyspace().is_busy() && bytes <= knobs_.replica.raft.uncommitted_bytes_max;
  const std::string wrong = machine.lateness_check->check(sample);
  if (!wrong.empty()) check_.report_violation(fmt::format("server {}: {}", node_ids_[node], wrong));
}

// --- The administrator.

void NodeCluster::run_admin_action() {
  if (!healed_machines_.empty()) return;
  if (random_.chance(knobs_.transfer_per_thousand, 1000)) {
    for (size_t node = 0; node < machines_.size(); ++node) {
      NodeServer* server = machines_[node].server.get();
      if (server == nullptr || server->replica() == nullptr || world_.machine(node).gate.is_frozen()) continue;
      if (server->replica()->raft().status().role == raft::Role::kLeader) {
        server->transfer();
        ++result_.counts["transfers asked"];
      }
    }
  }
  if (random_.chance(knobs_.membership_per_thousand, 1000)) {
    const size_t leads = leader();
    if (leads != SIZE_MAX && world_.now() >= next_membership_change_at_) change_membership(leads);
  }
  if (random_.chance(knobs_.clock_lease_per_thousand, 1000)) {
    const bool on = random_.chance(2, 3);
    ++result_.counts[on ? "clock leases switched on" : "clock leases switched off"];
    call(pick_server(), [on](NodeServer& server) { server.set_clock_lease_reads(on); });
  }
  if (random_.chance(knobs_.compact_per_thousand, 1000)) {
    // Compact at a revision that a client has seen, or occasionally at a future one, which must be rejected.
    const Client& client = clients_[random_.below(clients_.size())];
    int64_t revision = 0;
    for (const auto& [key, newest_revisions] : client.newest_revisions) revision = std::max(revision, newest_revisions);
    revision += random_.chance(1, 16) ? 1000 : 0;
    ++result_.counts["compactions asked"];
    call(pick_server(), [revision](NodeServer& server) { server.compact(revision, [](const NodeResponse&) {}); });
  }
  if (random_.chance(1, 8) && !watchers_.empty()) watchers_[random_.below(watchers_.size())]->switch_server();
  world_.scheduler().schedule(world_.now() + random_.exponential(kMeanAdminInterval), [this] { run_admin_action(); });
}

// Sends a random change of the leader's membership to any server. Only one change is in flight at a time, because a
// delayed change could give the machines that may lose data a majority.
void NodeCluster::change_membership(size_t leads) {
  const Membership& current = machines_[leads].server->replica()->raft().membership();
  const auto target = draw_membership_change(current, node_ids_, world_.parameters(), random_);
  if (!target) return;
  const auto change = member_change_between(current, *target);
  if (!change) return;
  const size_t node = pick_server();
  ++result_.counts["membership changes asked"];
  next_membership_change_at_ = world_.now() + 3 * knobs_.replica.request_timeout;
  auto done = with_response_delay([this, node, change = *change](const NodeResponse& answer) {
    if (answer.outcome == NodeOutcome::kUnknown) {
      ++result_.counts["membership changes unknown"];
      return;
    }
    next_membership_change_at_ = world_.now();
    const bool made = answer.outcome == NodeOutcome::kDone;
    ++result_.counts[made ? "membership changes made" : "membership changes refused"];
    if (made) check_membership_change(node, change);
  });
  call(node, [change = *change, done](NodeServer& server) { server.change_members(change, done); });
}

// Checks that any leader of the same or a later term has an acknowledged change in its membership. This relies on no
// other change having been requested in the meantime.
void NodeCluster::check_membership_change(size_t answered, const node::MemberChange& change) {
  const auto raft_of = [this](size_t node) -> const raft::Raft* {
    NodeServer* server = machines_[node].server.get();
    return server == nullptr || server->replica() == nullptr ? nullptr : &server->replica()->raft();
  };
  const size_t leads = leader();
  if (leads == SIZE_MAX || raft_of(answered) == nullptr) return;
  if (raft_of(leads)->status().term < raft_of(answered)->status().term) return;
  const Membership& membership = machines_[leads].server->replica()->raft().membership();
  const bool leaves = change.kind == node::MemberChangeKind::kRemove;
  const Member* member = membership.find(change.id);
  const bool stands = member != nullptr && member->role != MemberRole::kNone;
  if (stands == leaves) {
    check_.report_violation(
        fmt::format("a change of {} was acknowledged, but the leader has {}", change.id, membership.describe()));
  }
}

// --- Liveness phase

std::vector<bool> NodeCluster::choose_machines_to_heal() {
  std::vector<Membership> configurations;
  for (const MachineState& machine : machines_) {
    const node::Replica* replica = machine.server == nullptr ? nullptr : machine.server->replica();
    configurations.push_back(replica != nullptr ? replica->raft().membership() : machine.last_membership);
  }
  return choose_quorums_to_heal(configurations, node_ids_, world_.parameters(), random_);
}

void NodeCluster::begin_liveness_phase(const std::vector<bool>& core) {
  healed_machines_ = core;
  for (Client& client : clients_) {
    client.operations_since_heal = 0;
    client.consecutive_rejections = 0;
  }
  for (const auto& watcher : watchers_) watcher->switch_server();
  lock_clients_.begin_liveness_phase();
  session_clients_.begin_liveness_phase();
  reconnect_stranded_clients();
}

// Moves clients away from removed or unhealed servers, which may never receive updates again.
void NodeCluster::reconnect_stranded_clients() {
  for (const auto& watcher : watchers_) {
    if (!is_member(watcher->server()) || !healed_machines_[watcher->server()]) watcher->switch_server();
  }
  lock_clients_.reconnect_stranded_clients();
  session_clients_.reconnect_stranded_clients();
  world_.scheduler().schedule(world_.now() + seconds(1), [this] { reconnect_stranded_clients(); });
}

Duration NodeCluster::max_latency(Instant since) const {
  Duration slowest{};
  for (const NodeOperation& operation : operations_) {
    if (operation.called < since) continue;
    const bool is_answered = operation.responded_at != Instant{};
    slowest = std::max(slowest, (is_answered ? operation.responded_at : world_.now()) - operation.called);
  }
  return slowest;
}

size_t NodeCluster::leader() {
  size_t leader = SIZE_MAX;
  Term term;
  for (size_t node = 0; node < machines_.size(); ++node) {
    NodeServer* server = machines_[node].server.get();
    if (server == nullptr || server->replica() == nullptr) continue;
    const raft::Status status = server->replica()->raft().status();
    if (status.role == raft::Role::kLeader && status.term >= term) {
      term = status.term;
      leader = node;
    }
  }
  return leader;
}

Duration NodeCluster::catch_up_time() {
  size_t bytes = 0;
  LogIndex least(UINT64_MAX);
  LogIndex most;
  for (const MachineState& machine : machines_) {
    const node::Replica* replica = machine.server == nullptr ? nullptr : machine.server->replica();
    if (replica == nullptr) continue;
    bytes = std::max(bytes, replica->keyspace().store().used_bytes());
    least = std::min(least, replica->raft().status().last.index);
    most = std::max(most, replica->raft().status().last.index);
  }
  const NetworkOptions& network = world_.parameters().network;
  const raft::Options& raft = knobs_.replica.raft;
  const Duration round_trip = 2 * (network.delay_min + network.delay_mean) + world_.parameters().disk.mean_sync_latency;
  const size_t chunks = bytes / knobs_.storage.chunk_bytes;
  // Assume that at most half of the network queue is in flight.
  const size_t messages = std::clamp<size_t>(network.queue_frames_max / 2, 1, raft.inflight_messages_max);
  const size_t in_message = std::clamp<size_t>(raft.bytes_per_message_max / (knobs_.value_bytes + kEntryBytes), 1,
                                               raft.entries_per_message_max);
  const size_t entries = most > least ? static_cast<size_t>(most - least) : 0;
  // Double the estimate to allow for outdated snapshots, retransmitted chunks and dropped frames.
  return 2 * round_trip * static_cast<int64_t>(chunks + entries / (messages * in_message));
}

std::string NodeCluster::why_not_converged() {
  for (size_t i = 0; i < clients_.size(); ++i) {
    if (clients_[i].operations_since_heal < kLivenessOperations || clients_[i].operation != SIZE_MAX) {
      return fmt::format("client {} has {} answers", i, clients_[i].operations_since_heal);
    }
  }
  if (std::string why = lock_clients_.describe_pending_work(); !why.empty()) return why;
  if (std::string why = session_clients_.describe_pending_work(); !why.empty()) return why;
  const size_t leads = leader();
  if (leads == SIZE_MAX) return "no leader";
  NodeServer& first = *machines_[leads].server;
  node::Replica& leading = *first.replica();
  const Membership& membership = leading.raft().membership();
  if (membership.is_joint()) return "a change of membership is in progress";
  if (leading.applied() != leading.raft().status().last.index) return first.describe();
  if (!leading.keyspace().leases(LeaseId(INT64_MIN), 1).empty()) return first.describe() + ": a lease has not ended";
  // A leader outside the healed machines can keep its quorum without reaching all of them. In that case only a
  // quorum must catch up.
  const bool inside = healed_machines_.empty() || healed_machines_[leads];
  size_t even = 0;
  size_t voters = 0;
  for (size_t node = 0; node < machines_.size(); ++node) {
    const Member* member = membership.find(node_ids_[node]);
    if (member == nullptr) continue;
    const bool votes = member->role == MemberRole::kVoter;
    voters += votes ? 1 : 0;
    if (inside && !healed_machines_.empty() && !healed_machines_[node]) continue;
    NodeServer* server = machines_[node].server.get();
    if (server == nullptr || server->replica() == nullptr) {
      if (inside) return fmt::format("machine {} is down", node);
      continue;
    }
    node::Replica& replica = *server->replica();
    if (replica.applied() == leading.applied() && replica.keyspace().digest() == leading.keyspace().digest()) {
      even += votes ? 1 : 0;
    } else if (inside) {
      return server->describe() + " differs from " + first.describe();
    }
  }
  if (!inside) return even > voters / 2 ? "" : fmt::format("{} of {} have caught up", even, voters);
  for (const auto& watcher : watchers_) {
    if (watcher->last() < leading.keyspace().revision().value()) {
      return fmt::format("a watcher has seen revision {} of {}", watcher->last(), leading.keyspace().revision());
    }
  }
  return {};
}

}  // namespace conclave::sim
