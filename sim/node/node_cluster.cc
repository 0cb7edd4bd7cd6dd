#include "sim/node/node_cluster.h"

#include <algorithm>
#include <utility>

#include "access/tokens.h"
#include "base/assert.h"
#include "base/reasons.h"
#include "conclave/v1/cluster.pb.h"
#include "conclave/v1/namespaces.pb.h"
#include "etcd/rpc.pb.h"
#include "sim/run/cluster_run.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// The approximate size of a command without its value.
constexpr size_t kEntryBytes = 64;
constexpr Duration kWatchRetryDelay = milliseconds(100);
constexpr Duration kUpgradeDowntime = milliseconds(100);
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

// Reads a status as a client does: the text of an etcd error says whether the request may have been applied. Returns
// nullopt for a text that clients do not know.
std::optional<NodeResponse> response_of(const net::GrpcStatus& status) {
  using enum keyspace::ErrorId;
  if (status.ok()) return NodeResponse{.outcome = NodeOutcome::kDone};
  // These changes of the settings and members are refused in words of their own.
  if (status.code == static_cast<uint32_t>(keyspace::GrpcCode::kFailedPrecondition) && status.reason.empty() &&
      (status.message.contains("remove the replica") || status.message.contains("needs three voters"))) {
    return NodeResponse{.outcome = NodeOutcome::kRefused};
  }
  if (status.reason == reason::kUnhealthy) return NodeResponse{.outcome = NodeOutcome::kRefused, .error = kUnhealthy};
  if (!status.reason.empty()) return NodeResponse{.reason = status.reason};
  // etcd's clients see no reason, so this one leads the message.
  if (status.message.starts_with(reason::kNameTaken))
    return NodeResponse{.outcome = NodeOutcome::kRefused, .reason = std::string(reason::kNameTaken)};
  if (status.message == keyspace::error_text(kTimeout)) return NodeResponse{.error = kTimeout};
  for (const auto error : {kNoLeader, kTooManyRequests, kRequestTooLarge, kDiskFull, kLeaderChanged,
                           kLearnerUnsupported, kNoSpace, kAuthOldRevision}) {
    if (status.message == keyspace::error_text(error))
      return NodeResponse{.outcome = NodeOutcome::kRefused, .error = error};
  }
#define X(identifier, code, text) identifier,
  for (const auto error : {CONCLAVE_KEYSPACE_ERRORS(X)}) {
    if (status.message == keyspace::error_text(error))
      return NodeResponse{.outcome = NodeOutcome::kDone, .error = error};
  }
#undef X
  return std::nullopt;
}

// Copies the result of an operation that succeeded from its response.
void read_result(const std::string& message, NodeOperation& operation) {
  const auto read_value = [&operation](const etcdserverpb::RangeResponse& range) {
    if (range.kvs_size() != 1) return;
    operation.read = range.kvs(0).value();
    operation.mod_revision = range.kvs(0).mod_revision();
  };
  if (operation.kind == NodeOperation::Kind::kGet) {
    const auto response = parse_answer<etcdserverpb::RangeResponse>(message);
    operation.revision = response.header().revision();
    read_value(response);
  } else if (operation.kind == NodeOperation::Kind::kPut) {
    operation.revision = parse_answer<etcdserverpb::PutResponse>(message).header().revision();
    operation.changed = true;
  } else if (operation.kind == NodeOperation::Kind::kSwap) {
    const auto response = parse_answer<etcdserverpb::TxnResponse>(message);
    ASSERT_CMP(response.responses_size(), ==, 1);
    operation.revision = response.header().revision();
    operation.changed = response.succeeded();
    read_value(response.responses(0).response_range());
  } else {
    const auto response = parse_answer<etcdserverpb::DeleteRangeResponse>(message);
    operation.revision = response.header().revision();
    operation.changed = response.deleted() == 1;
  }
}

}  // namespace

// Watches all keys from the first revision on, moving between servers as needed.
class NodeCluster::Watcher {
 public:
  Watcher(NodeCluster& cluster, size_t number) : cluster_(cluster), name_(std::to_string(number)) {}
  void attach() {
    server_ = cluster_.pick_server();
    etcdserverpb::WatchRequest request;
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(std::string(1, '\0'));
    create.set_range_end(create.key());
    // If a revision was only partly received, resume from its beginning.
    create.set_start_revision(position_.revision + (std::exchange(position_.events, 0) == 0 ? 1 : 0));
    call_ = cluster_.open_stream(
        server_, "/etcdserverpb.Watch/Watch", request,
        [this](const std::string& message) { on_response(parse_answer<etcdserverpb::WatchResponse>(message)); },
        [this] { switch_server(); });
  }
  void on_response(const etcdserverpb::WatchResponse& decoded) {
    if (decoded.canceled() && decoded.compact_revision() > 0) {
      ++cluster_.result_.counts["watches begun again after a compaction"];
      cluster_.check_.note_compacted(name_, position_, decoded.compact_revision());
      switch_server();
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
  // Reconnects to another server.
  void switch_server() {
    if (call_ == 0) return;
    cluster_.cancel(std::exchange(call_, 0));
    cluster_.world_.scheduler().schedule(cluster_.world_.now() + kWatchRetryDelay, [this] { attach(); });
  }
  // Returns the last revision received.
  [[nodiscard]] int64_t last() const { return position_.revision; }
  [[nodiscard]] size_t server() const { return server_; }

 private:
  NodeCluster& cluster_;
  const std::string name_;
  NodeCheck::WatchPosition position_;
  size_t server_ = 0;
  CallId call_ = 0;  // zero while the watcher waits to reconnect
};

NodeCluster::NodeCluster(World& world, const NodeKnobs& knobs, bool is_fault_free, RunResult& result)
    : world_(world),
      knobs_(knobs),
      result_(result),
      check_({.unbounded_clock_drift = world.parameters().enabled[FaultKind::kDriftBeyondBound],
              .is_fault_free = is_fault_free,
              .starts_below_floor = knobs.upgrade_of_all_after > Duration()}),
      random_(world.decisions().generator("node.cluster")),
      machines_(world.size()),
      lock_clients_(world, *this, check_, knobs_, result),
      session_clients_(world, *this, check_, lock_clients_.check(), knobs_, result) {
  world_.set_host(this);
  for (size_t node = 0; node < machines_.size(); ++node) node_ids_.push_back(member_id_of(node));
  for (const WorkloadFactory& make : knobs_.workloads) workloads_.push_back(make(world, *this, result));
}

NodeCluster::~NodeCluster() {
  world_.set_host(nullptr);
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
    machines_[node].last_membership = KnownMembership(replica->raft());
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
  const size_t leads = leader();
  const Membership* members = leads == SIZE_MAX ? nullptr : &machines_[leads].server->replica()->raft().membership();
  const bool allows_learners = random_.chance(1, 8);
  std::vector<size_t> candidates;
  for (size_t node = 0; node < machines_.size(); ++node) {
    const bool eligible = healed_machines_.empty() || healed_machines_[node];
    if (!eligible || node == except || !world_.is_running(node)) continue;
    const Member* member = members == nullptr ? nullptr : members->find(node_ids_[node]);
    const bool serves =
        member != nullptr && (allows_learners || member->role == MemberRole::kVoter || is_replica(node));
    if (members == nullptr || serves) candidates.push_back(node);
  }
  if (!candidates.empty()) return candidates[random_.below(candidates.size())];
  return except != SIZE_MAX ? except : random_.below(machines_.size());
}

bool NodeCluster::is_replica(size_t node) {
  return service(node) != nullptr && server(node)->replica()->is_serving_replica(node_ids_[node]);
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

// --- Workloads

void NodeCluster::start_workloads() {
  if (knobs_.rolling_upgrade_after > Duration()) schedule_rolling_upgrade();
  if (knobs_.upgrade_of_all_after > Duration()) schedule_upgrade_of_all();
  for (const auto& each : workloads_) each->start();
}

void NodeCluster::begin_liveness_phase_of_workloads() {
  for (const auto& each : workloads_) each->begin_liveness_phase();
}

std::string NodeCluster::describe_pending_workload() const {
  for (const auto& each : workloads_) {
    if (std::string why = each->describe_pending_work(); !why.empty()) return why;
  }
  return {};
}

bool NodeCluster::is_voter(size_t node) {
  const size_t leads = leader();
  if (leads == SIZE_MAX) return true;
  const Member* const member = server(leads)->replica()->raft().membership().find(node_ids_[node]);
  return member != nullptr && member->role == MemberRole::kVoter;
}

size_t NodeCluster::fewest_voters() {
  size_t fewest = machines_.size();
  for (size_t node = 0; node < machines_.size(); ++node) {
    if (service(node) == nullptr) continue;
    const auto voters =
        std::ranges::count(server(node)->replica()->raft().membership().members(), MemberRole::kVoter, &Member::role);
    if (voters > 0) fewest = std::min(fewest, static_cast<size_t>(voters));
  }
  return fewest;
}

std::string NodeCluster::check_history() {
  if (std::string wrong = check_.check_operations(operations_); !wrong.empty()) return wrong;
  for (const auto& each : workloads_) {
    if (std::string wrong = each->check_at_end(); !wrong.empty()) return wrong;
  }
  return {};
}

// --- Calls.

ServiceHost* NodeCluster::service(size_t node) {
  return machines_[node].server == nullptr ? nullptr : machines_[node].server->service();
}

void NodeCluster::run_on_service(size_t node, std::function<void(ServiceHost&)> step) {
  if (service(node) == nullptr) return;
  world_.scheduler().schedule(world_.machine(node).gate, world_.now() + kClientDelay,
                              [this, node, step = std::move(step)] {
                                if (ServiceHost* host = service(node)) step(*host);
                              });
}

// The call is opened at once, so that it is broken if the server stops while the request is on its way.
bool NodeCluster::start_call(size_t node, CallId id, ServiceCall call, const Request& request) {
  if (service(node) == nullptr) return false;
  call.credentials = caller_;
  service(node)->open(id, std::move(call));
  run_on_service(node, [id, message = request.SerializeAsString()](ServiceHost& host) {
    host.send(id, message);
    host.half_close(id);
  });
  return true;
}

NodeCluster::CallId NodeCluster::open_stream(size_t node, std::string_view path, const Request& request,
                                             std::function<void(const std::string&)> on_message,
                                             std::function<void()> on_end) {
  const CallId id = next_call_id();
  open_calls_[id] = node;
  const auto end = [this, id, on_end = std::move(on_end)] {
    if (open_calls_.erase(id) > 0) on_end();
  };
  ServiceCall call{.path = std::string(path), .on_finish = [end](const net::GrpcStatus&) { end(); }, .on_broken = end};
  call.on_message = [this, id, on_message = std::move(on_message)](const std::string& message, LogIndex) {
    if (open_calls_.contains(id)) on_message(message);
  };
  if (!start_call(node, id, std::move(call), request)) world_.scheduler().schedule(world_.now() + kClientDelay, end);
  return id;
}

NodeCluster::CallId NodeCluster::call(size_t node, std::string_view path, const Request& request, Done done) {
  const CallId id = next_call_id();
  const auto received = std::make_shared<std::string>();
  ServiceCall call{.path = std::string(path), .on_broken = [this, id] { open_calls_.erase(id); }};
  call.on_message = [received](const std::string& message, LogIndex) { *received = message; };
  call.on_finish = [this, node, id, received, done = std::move(done)](const net::GrpcStatus& status) {
    if (open_calls_.erase(id) == 0) return;
    std::optional<NodeResponse> response = response_of(status);
    if (!response) return check_.report_violation(fmt::format("no client knows the error '{}'", status.message));
    response->message = std::move(*received);
    if (response->is_ok() && is_replica(node)) ++result_.counts["calls served by a replica"];
    if (done) done(*response);
  };
  if (start_call(node, id, std::move(call), request)) open_calls_[id] = node;
  return id;
}

void NodeCluster::cancel(CallId id) {
  const auto call = open_calls_.extract(id);
  if (!call.empty()) run_on_service(call.mapped(), [id](ServiceHost& host) { host.cancel(id); });
}

void NodeCluster::set_client_reading(CallId id, bool is_reading) {
  const auto call = open_calls_.find(id);
  if (call == open_calls_.end()) return;
  run_on_service(call->second, [id, is_reading](ServiceHost& host) { host.set_client_reading(id, is_reading); });
}

void NodeCluster::put(size_t node, const std::string& key, const std::string& value, LeaseId lease, Done done) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_lease(lease.value());
  call(node, "/etcdserverpb.KV/Put", request, std::move(done));
}

void NodeCluster::erase(size_t node, const std::string& key, Done done) {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key(key);
  call(node, "/etcdserverpb.KV/DeleteRange", request, std::move(done));
}

// As in etcd, the minimum is one and a half election timeouts, rounded up to whole seconds.
Duration NodeCluster::granted_ttl(Duration requested) const {
  const milliseconds least(to_milliseconds(3 * knobs_.replica.raft.election_timeout / 2));
  return std::max<Duration>(requested, std::chrono::ceil<seconds>(least));
}

void NodeCluster::grant(size_t node, LeaseId lease, Duration ttl, Done done) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(lease.value());
  request.set_ttl(to_milliseconds(ttl) / 1000);
  call(node, "/etcdserverpb.Lease/LeaseGrant", request,
       [this, lease, expected = granted_ttl(ttl), done = std::move(done)](const NodeResponse& answer) {
         const seconds granted(parse_answer<etcdserverpb::LeaseGrantResponse>(answer.message).ttl());
         // A longer election timeout raises the minimum.
         const bool is_raised = knobs_.election_timeout_per_thousand > 0 && granted > expected;
         if (answer.is_ok() && granted != expected && !is_raised) {
           check_.report_violation(fmt::format("lease {} was granted for {} s instead of {} ms", lease, granted.count(),
                                               to_milliseconds(expected)));
         }
         done(answer);
       });
}

void NodeCluster::revoke(size_t node, LeaseId lease) {
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(lease.value());
  call(node, "/etcdserverpb.Lease/LeaseRevoke", request);
}

// Each renewal has a stream of its own, as in clientv3's KeepAliveOnce.
void NodeCluster::keep_alive(size_t node, LeaseId lease, Done done) {
  etcdserverpb::LeaseKeepAliveRequest request;
  request.set_id(lease.value());
  call(node, "/etcdserverpb.Lease/LeaseKeepAlive", request, std::move(done));
}

void NodeCluster::move_leader(size_t node) {
  etcdserverpb::MoveLeaderRequest request;
  request.set_targetid(machines_[node].server->draw_successor(random_).value());
  call(node, "/etcdserverpb.Maintenance/MoveLeader", request);
}

NodeCluster::CallId NodeCluster::change_members(size_t node, const node::MemberChange& change, Done done) {
  using enum node::MemberChangeKind;
  if (change.kind == kRemove) {
    etcdserverpb::MemberRemoveRequest request;
    request.set_id(change.id.value());
    return call(node, "/etcdserverpb.Cluster/MemberRemove", request, std::move(done));
  }
  if (change.kind == kPromote) {
    etcdserverpb::MemberPromoteRequest request;
    request.set_id(change.id.value());
    return call(node, "/etcdserverpb.Cluster/MemberPromote", request, std::move(done));
  }
  const std::string& address = peer_address_of(machine_of(change.id));
  if (change.kind == kReplace) {
    v1::ReplaceMemberRequest request;
    request.set_old_id(change.replaced.value());
    request.set_name(address);
    request.set_address(address);
    return call(node, "/conclave.v1.Cluster/ReplaceMember", request, std::move(done));
  }
  etcdserverpb::MemberAddRequest request;
  request.add_peerurls("http://" + address);
  request.set_islearner(change.kind == kAddLearner);
  return call(node, "/etcdserverpb.Cluster/MemberAdd", request, std::move(done));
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
  start_workloads();
}

void NodeCluster::schedule_rolling_upgrade() {
  Instant at = std::max(world_.now(), Scheduler::kStartTime + knobs_.rolling_upgrade_after);
  for (size_t node = 0; node < machines_.size(); ++node) {
    world_.scheduler().schedule(at, [this, node] {
      if (healed_machines_.empty()) world_.request_crash(node, CrashMode::kProcessKilled, kUpgradeDowntime);
    });
    at += 3 * kUpgradeDowntime;
  }
}

// The last server may stay away for a while, since the level must rise without it.
void NodeCluster::schedule_upgrade_of_all() {
  world_.scheduler().schedule(std::max(world_.now(), Scheduler::kStartTime + knobs_.upgrade_of_all_after), [this] {
    if (!healed_machines_.empty()) return;
    for (size_t node = 0; node < machines_.size(); ++node) {
      const bool is_late = node + 1 == machines_.size() && random_.coin();
      world_.request_crash(node, CrashMode::kProcessKilled, (is_late ? 30 : 1) * kUpgradeDowntime);
    }
    // This runs after the crashes, which are scheduled for the same instant.
    world_.scheduler().schedule(world_.now(), [this] {
      check_.note_upgrade_of_all();
      ++result_.counts["upgrades of all servers"];
    });
  });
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
  send_operation(client.server, operation, [this, at, index = client.operation](const NodeResponse& answer) {
    handle_response(at, index, answer);
  });
  world_.scheduler().schedule(world_.now() + knobs_.operation_timeout, [this, at, index = client.operation] {
    if (clients_[at].operation != index) return;
    clients_[at].server = pick_server(clients_[at].server);
    end_operation(at, NodeOutcome::kUnknown, random_.between(milliseconds(1), Duration(milliseconds(50))));
  });
}

void NodeCluster::send_operation(size_t node, const NodeOperation& operation, Done done) {
  using Kind = NodeOperation::Kind;
  if (operation.kind == Kind::kPut) return put(node, operation.key, operation.value, LeaseId(), std::move(done));
  if (operation.kind == Kind::kDelete) return erase(node, operation.key, std::move(done));
  etcdserverpb::RangeRequest range;
  range.set_key(operation.key);
  if (operation.kind == Kind::kGet) {
    call(node, "/etcdserverpb.KV/Range", range, std::move(done));
    return;
  }
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare& compare = *request.add_compare();
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_key(operation.key);
  compare.set_mod_revision(operation.expected);
  etcdserverpb::PutRequest& write = *request.add_success()->mutable_request_put();
  write.set_key(operation.key);
  write.set_value(operation.value);
  *request.add_failure()->mutable_request_range() = range;
  call(node, "/etcdserverpb.KV/Txn", request, std::move(done));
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
    if (answer.is_ok()) {
      read_result(answer.message, operation);
    } else if (answer.outcome == NodeOutcome::kDone) {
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
  if (knobs_.grants_leases_again && random_.chance(1, 8) && schedule_second_grant(at)) return;
  holder.server = pick_server();
  holder.sent = world_.now();
  const auto done = [this, at, request_number = ++holder.request_number, grants = !holder.lease.is_set()](
                        const NodeResponse& answer) { handle_lease_response(at, request_number, grants, answer); };
  // Without a response, the holder retries while the lease may still exist and then grants a new one.
  const uint64_t request_number = holder.request_number;
  if (!holder.lease.is_set()) {
    const seconds requested(1 + static_cast<int64_t>(random_.below(4)));
    holder = {.lease = next_lease(),
              .ttl = granted_ttl(requested),
              .sent = holder.sent,
              .request_number = request_number,
              .renewals_left = static_cast<int>(random_.below(30)),
              .server = holder.server};
    grant(holder.server, holder.lease, requested, done);
  } else if (holder.renewals_left > 0) {
    --holder.renewals_left;
    check_.note_requested(holder.lease, holder.sent, holder.ttl);
    keep_alive(holder.server, holder.lease, done);
  } else {
    if (random_.coin()) revoke(holder.server, holder.lease);
    holder.lease = LeaseId();
    schedule_lease_holder(at, random_.exponential(milliseconds(1000)));
    return;
  }
  schedule_lease_holder(at, holder.ttl / 3);
}

std::optional<Duration> NodeCluster::time_until_expiry(LeaseId lease) {
  const size_t leads = leader();
  if (leads == SIZE_MAX) return std::nullopt;
  const auto remaining_ms =
      server(leads)->replica()->lease_clock().remaining_ms(lease, world_.machine(leads).clock.now());
  // The remaining time leaves out the margin for drift.
  return remaining_ms ? std::optional<Duration>(std::chrono::microseconds(*remaining_ms * 1021)) : std::nullopt;
}

// The two requests aim to be in the log, but not yet applied, when the first lease falls due.
bool NodeCluster::schedule_second_grant(size_t at) {
  const std::optional<Duration> left = time_until_expiry(lease_holders_[at].lease);
  if (!left || !leases_granted_again_.insert(lease_holders_[at].lease).second) return false;
  const SwarmParameters& parameters = world_.parameters();
  const Duration commit_time = 2 * parameters.network.delay_mean + parameters.disk.mean_sync_latency;
  ++lease_holders_[at].request_number;
  world_.scheduler().schedule(world_.now() + *left - random_.between(Duration(), commit_time), [this, at] {
    LeaseHolder& holder = lease_holders_[at];
    holder.server = pick_server();
    holder.sent = world_.now();
    revoke(holder.server, holder.lease);
    grant(holder.server, holder.lease, holder.ttl,
          [this, at, number = holder.request_number](const NodeResponse& answer) {
            if (answer.is_ok()) ++result_.counts["leases granted again"];
            handle_lease_response(at, number, true, answer);
          });
    schedule_lease_holder(at, holder.ttl / 3);
  });
  return true;
}

void NodeCluster::handle_lease_response(size_t at, uint64_t request_number, bool grants, const NodeResponse& answer) {
  LeaseHolder& holder = lease_holders_[at];
  if (holder.request_number != request_number || !holder.lease.is_set() || !answer.is_ok()) return;
  if (grants) {
    check_.note_requested(holder.lease, world_.now(), holder.ttl);
    // Attach a key to the lease, which may have expired by now.
    put(holder.server, NodeCheck::leased_key(holder.lease), next_value(), holder.lease);
  } else if (const seconds ttl(parse_answer<etcdserverpb::LeaseKeepAliveResponse>(answer.message).ttl());
             ttl == seconds(0)) {
    // The revocation of the first lease may have been late, and have ended the second.
    if (!leases_granted_again_.contains(holder.lease)) check_.note_reported_gone(holder.lease, world_.now());
    holder.lease = LeaseId();
    return;
  } else if (ttl < holder.ttl || (ttl > holder.ttl && knobs_.election_timeout_per_thousand == 0)) {
    check_.report_violation(fmt::format("lease {} was granted for {} ms and kept alive for {}", holder.lease,
                                        to_milliseconds(holder.ttl), to_milliseconds(ttl)));
  }
  check_.note_lease_acknowledged(holder.lease, holder.sent, holder.ttl);
  // A follower may acknowledge a grant while the leader still has the timer of an earlier lease.
  if (const std::optional<Duration> left = grants ? std::nullopt : time_until_expiry(holder.lease))
    check_.note_lease_timer(holder.lease, server(leader())->replica()->raft().term(), world_.now() + *left);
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
  LeaseLatenessCheck::Sample sample{.now = now, .lines = replica->keyspace().namespaces().all().size() + 1};
  for (const keyspace::LeaseInfo& lease : replica->keyspace().leases(LeaseId(INT64_MIN), kLeasesCheckedMax)) {
    // Its expiry waits for as long as the second grant takes to commit.
    if (leases_granted_again_.contains(lease.id)) continue;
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
  if (!wrong.empty()) check_.report_violation(fmt::format("server {}: {}", SimNetwork::id_of(node), wrong));
}

// --- The administrator.

void NodeCluster::run_admin_action() {
  if (!healed_machines_.empty()) return;
  if (random_.chance(knobs_.transfer_per_thousand, 1000)) {
    for (size_t node = 0; node < machines_.size(); ++node) {
      NodeServer* server = machines_[node].server.get();
      if (server == nullptr || server->replica() == nullptr || world_.machine(node).gate.is_frozen()) continue;
      if (server->replica()->raft().status().role == raft::Role::kLeader) {
        move_leader(node);
        ++result_.counts["transfers asked"];
      }
    }
  }
  if (random_.chance(knobs_.membership_per_thousand, 1000)) {
    const size_t leads = leader();
    if (leads != SIZE_MAX && world_.now() >= next_membership_change_at_) change_membership(leads);
  }
  if (random_.chance(knobs_.clock_lease_per_thousand, 1000)) change_settings();
  if (knobs_.namespace_per_thousand > 0 && random_.chance(knobs_.namespace_per_thousand, 1000)) change_namespaces();
  if (knobs_.election_timeout_per_thousand > 0 && random_.chance(knobs_.election_timeout_per_thousand, 1000))
    change_election_timeout();
  if (knobs_.adds_replicas && world_.now() >= next_membership_change_at_ && random_.chance(1, 4))
    add_spare_as_replica();
  if (random_.chance(knobs_.compact_per_thousand, 1000)) {
    // Compact at a revision that a client has seen, or occasionally at a future one, which must be rejected.
    const Client& client = clients_[random_.below(clients_.size())];
    int64_t revision = 0;
    for (const auto& [key, newest_revisions] : client.newest_revisions) revision = std::max(revision, newest_revisions);
    revision += random_.chance(1, 16) ? 1000 : 0;
    ++result_.counts["compactions asked"];
    etcdserverpb::CompactionRequest request;
    request.set_revision(revision);
    call(pick_server(), "/etcdserverpb.KV/Compact", request);
  }
  if (random_.chance(1, 8) && !watchers_.empty()) watchers_[random_.below(watchers_.size())]->switch_server();
  world_.scheduler().schedule(world_.now() + random_.exponential(kMeanAdminInterval), [this] { run_admin_action(); });
}

void NodeCluster::change_settings() {
  const bool on = random_.chance(2, 3);
  ++result_.counts[on ? "clock leases switched on" : "clock leases switched off"];
  v1::ChangeSettingsRequest request;
  request.mutable_settings()->set_clock_lease_reads(on);
  // No run reaches this quota. It changes so that a server has a new one to learn from a snapshot.
  request.mutable_settings()->set_quota_bytes((uint64_t{1} << 30) + random_.below(1000));
  call(pick_server(), "/conclave.v1.Cluster/ChangeSettings", request);
}

void NodeCluster::change_election_timeout() {
  const int64_t usual = to_milliseconds(knobs_.replica.raft.election_timeout);
  v1::ChangeSettingsRequest request;
  request.mutable_settings()->set_election_timeout_ms(
      static_cast<uint32_t>(std::clamp<int64_t>((usual << random_.below(4)) / 4, 100, 10'000)));
  call(pick_server(), "/conclave.v1.Cluster/ChangeSettings", request, [this](const NodeResponse& answer) {
    if (answer.is_ok()) ++result_.counts["election timeouts changed"];
  });
}

void NodeCluster::add_spare_as_replica() {
  const size_t leads = leader();
  const size_t spare = random_.below(machines_.size());
  if (leads == SIZE_MAX || server(leads)->replica()->raft().membership().contains(node_ids_[spare])) return;
  v1::AddMemberRequest request;
  request.set_name(peer_address_of(spare));
  request.set_address(request.name());
  request.set_replica(true);
  // As in change_membership(), one change is in flight at a time.
  const Duration patience = 3 * knobs_.replica.request_timeout / 2;
  next_membership_change_at_ = world_.now() + patience + 2 * knobs_.replica.request_timeout;
  const CallId id = call(pick_server(), "/conclave.v1.Cluster/AddMember", request, [this](const NodeResponse& answer) {
    if (answer.outcome != NodeOutcome::kUnknown) next_membership_change_at_ = world_.now();
  });
  world_.scheduler().schedule(world_.now() + patience, [this, id] { cancel(id); });
}

// Puts a namespace without limits around what the clients use, or takes one away.
void NodeCluster::change_namespaces() {
  static constexpr auto kPrefixes = std::to_array<std::string_view>(
      {"key1", "lock0/", "lock", "election0/", "group0/", "pool0/", "pool1", "queue0", "queue0/", "queue1/"});
  const size_t which = random_.below(kPrefixes.size());
  const std::string name = fmt::format("team{}", which);
  if (random_.chance(1, 5)) {
    v1::DeleteNamespace request;
    request.set_name(name);
    call(pick_server(), "/conclave.v1.Namespaces/Delete", request);
    return;
  }
  v1::CreateNamespace request;
  request.set_name(name);
  request.set_prefix(std::string(kPrefixes.at(which)));
  call(pick_server(), "/conclave.v1.Namespaces/Create", request, [this](const NodeResponse& answer) {
    if (answer.is_ok()) ++result_.counts["namespaces created"];
  });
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
  // The server reads and writes a record before it starts a change, so the call is cancelled to bound that time.
  const Duration patience = 3 * knobs_.replica.request_timeout / 2;
  next_membership_change_at_ = world_.now() + patience + 2 * knobs_.replica.request_timeout;
  const CallId id = change_members(node, *change, [this, node, change = *change](const NodeResponse& answer) {
    if (answer.outcome == NodeOutcome::kUnknown) {
      ++result_.counts["membership changes unknown"];
      return;
    }
    next_membership_change_at_ = world_.now();
    ++result_.counts[answer.is_ok() ? "membership changes made" : "membership changes refused"];
    if (answer.is_ok()) check_membership_change(node, change);
  });
  world_.scheduler().schedule(world_.now() + patience, [this, id] { cancel(id); });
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
  std::vector<KnownMembership> configurations;
  for (const MachineState& machine : machines_) {
    const node::Replica* replica = machine.server == nullptr ? nullptr : machine.server->replica();
    configurations.push_back(replica != nullptr ? KnownMembership(replica->raft()) : machine.last_membership);
  }
  return choose_quorums_to_heal(configurations, node_ids_, world_.parameters(), random_);
}

void NodeCluster::begin_liveness_phase(const std::vector<bool>& core) {
  healed_machines_ = core;
  if (!check_.is_fault_free()) stop_unhealed_machines_perhaps(world_, core, random_);
  for (Client& client : clients_) {
    client.operations_since_heal = 0;
    client.consecutive_rejections = 0;
  }
  for (const auto& watcher : watchers_) watcher->switch_server();
  lock_clients_.begin_liveness_phase();
  session_clients_.begin_liveness_phase();
  begin_liveness_phase_of_workloads();
  reconnect_stranded_clients();
}

// Moves clients away from removed or unhealed servers, which may never receive updates again.
void NodeCluster::reconnect_stranded_clients() {
  are_workloads_done_ = are_workloads_done_ || describe_pending_workload().empty();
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
  if (std::string why = describe_pending_workload(); !are_workloads_done_ && !why.empty()) return why;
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
  for (const keyspace::LeaseInfo& lease : leading.keyspace().leases(LeaseId(INT64_MIN), kLeasesCheckedMax)) {
    // The key that signs tokens lasts for days.
    if (leading.keyspace().system_record(access::public_key_record_key(lease.id)) == nullptr)
      return first.describe() + ": a lease has not ended";
  }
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
