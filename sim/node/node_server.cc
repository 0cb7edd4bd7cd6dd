#include "sim/node/node_server.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "api/call/status.h"
#include "base/assert.h"
#include "etcd/rpc.pb.h"
#include "keyspace/interface.h"
#include "keyspace/internal_command.h"
#include "raft/describe.h"
#include "sim/node/service_host.h"

namespace conclave::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

bool verbose_logging = false;

constexpr Duration kRestartDelay = milliseconds(100);
constexpr Duration kNoSpaceRetryDelay = milliseconds(100);
constexpr Duration kIdleDelay = milliseconds(20);
// The simulated duration of an event loop iteration that uses up its work budget.
constexpr Duration kBusyTurnDuration = microseconds(200);
constexpr uint32_t kWatchPollBudget = 4096;

// Returns the range end for a key prefix, whose last byte must not be 0xff.
std::string prefix_range_end(const std::string& prefix) {
  std::string end = prefix;
  end.back() = static_cast<char>(end.back() + 1);
  return end;
}

node::StorageOptions storage_options(const NodeKnobs& knobs, size_t node) {
  node::StorageOptions options = knobs.storage;
  options.owner = {.cluster = kNodeClusterId, .node = SimNetwork::id_of(node)};
  return options;
}

}  // namespace

NodeServer::NodeServer(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node, BootNumber boot)
    : world_(world), check_(check), knobs_(knobs), node_(node), id_(SimNetwork::id_of(node)), boot_(boot) {}

NodeServer::~NodeServer() {
  if (verbose_logging) log_verbose("ends: " + describe());
  is_dead_ = true;  // keeps the calls cancelled below from scheduling more work
  service_.reset();
  for (Watch& watch : watches_) watch.sink->on_watch_lost();
  for (const auto& [stream, sink] : session_sinks_) sink->on_stream_lost();
  for (const std::shared_ptr<GroupCall>& call : group_calls_) call->end();
}

void NodeServer::set_verbose(bool verbose) {
  verbose_logging = verbose;
}

bool NodeServer::is_verbose() {
  return verbose_logging;
}

void NodeServer::log_verbose(const std::string& what) const {
  const int64_t at = (world_.now() - Scheduler::kStartTime).count() / 1000;
  std::fputs(fmt::format("{:>12} {}/{} {}\n", at, id_, boot_, what).c_str(), stderr);
}

void NodeServer::crash_and_restart() {
  if (is_dead_) return;
  is_dead_ = true;
  // Crash only when the failed disk call completes, so that the calls before it take effect.
  world_.schedule_after_disk(node_, [this] { world_.request_crash(node_, CrashMode::kPowerLoss, kRestartDelay); });
}

bool NodeServer::continue_or_crash(const Error& error) {
  if (verbose_logging) log_verbose("the disk: " + error.message);
  if (error.code == ErrorCode::kNoSpace) return true;
  if (error.code == ErrorCode::kForeign)
    check_.report_violation(fmt::format("server {}: its disk was rejected as another server's", id_));
  crash_and_restart();
  return false;
}

// --- Starting.

void NodeServer::install_cluster(World& world, NodeCheck& check, const NodeKnobs& knobs) {
  std::vector<NodeId> voters;
  for (size_t node = 0; node < world.size(); ++node) {
    if (!knobs.is_spare[node]) voters.push_back(SimNetwork::id_of(node));
  }
  const Membership membership = Membership::of_voters(voters);
  for (const NodeId voter : voters) initialize_disk(world, check, knobs, SimNetwork::index_of(voter), membership);
  world.run_for(std::chrono::seconds(2));  // lets the disk writes become durable
  world.start_all();
}

void NodeServer::initialize_disk(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node,
                                 const Membership& membership) {
  SimDisk& disk = world.machine(node).disk;
  // Disable disk faults during initialization.
  const PerFault<uint32_t> rates = disk.faults_per_million();
  disk.faults_per_million() = {};
  auto opened = node::Storage::open(disk, world.machine(node).clock, storage_options(knobs, node));
  ASSERT_MSG(opened.has_value(), "{}", opened.error().message);
  opened->storage->add(
      node::PersistJob{.group = kNodeGroupId,
                       .sequence = WriteSequence(1),
                       .batch = node::Storage::bootstrap_batch(kNodeGroupId, SimNetwork::id_of(node), membership)});
  std::vector<node::StorageResult> results;
  const Status worked = opened->storage->work(results);
  ASSERT_MSG(worked.has_value(), "{}", worked.error().message);
  disk.faults_per_million() = rates;
  const RecoveredState state = node::Storage::bootstrap_state(kNodeGroupId, SimNetwork::id_of(node), membership);
  check.note_written(SimNetwork::id_of(node).value(), WriteSequence(1), {.vote = state.vote, .last = state.last});
  check.note_durable(SimNetwork::id_of(node).value(), WriteSequence(1));
}

void NodeServer::start() {
  SimDisk& disk = world_.machine(node_).disk;
  auto opened = node::Storage::open(disk, world_.machine(node_).clock, storage_options(knobs_, node_));
  if (!opened) {
    if (continue_or_crash(opened.error())) crash_and_restart();  // the disk is full, so restart and try again
    return;
  }
  storage_ = std::move(opened->storage);
  node::RecoveredReplica found{.recovered = {.group = kNodeGroupId}};
  const auto at = opened->replicas.find(kNodeGroupId);
  if (at != opened->replicas.end()) {
    found = std::move(at->second);
  } else {
    found.keyspace = std::make_unique<keyspace::Keyspace>();
  }
  if (verbose_logging) {
    const wal::Recovery& recovery = opened->recovery;
    log_verbose(fmt::format("starts: {}, term {}, last {}, snapshot {}; {} segments, {} batches{}{}",
                            to_string(found.recovered.certainty), found.recovered.vote.term,
                            raft::describe(found.recovered.last), raft::describe(found.recovered.snapshot.last),
                            recovery.segments, recovery.batches, recovery.created ? ", new" : "",
                            opened->data_discarded ? ", discarded: " + opened->discard_reason : ""));
    for (const wal::DamageFinding& finding : recovery.findings) {
      log_verbose(fmt::format("  segment {} slot {} sectors {}-{}: {}", finding.sequence, finding.slot,
                              finding.from_sector, finding.to_sector, finding.what));
    }
  }
  check_.note_recovered(id_.value(), found.recovered, disk.was_ever_damaged());
  auto shared = std::make_shared<node::RecoveredReplica>(std::move(found));
  world_.schedule_after_disk(node_, [this, shared] { start_replica(std::move(*shared)); });
}

void NodeServer::start_replica(node::RecoveredReplica found) {
  check_.note_started(id_.value());
  node::ReplicaOptions options = knobs_.replica;
  options.raft.group = kNodeGroupId;
  options.raft.self = id_;
  options.raft.boot = boot_;
  options.feature_level_max = boot_.value() >= knobs_.upgrade_at_boot ? node::kFeatureLevelMax : 1;
  options.raft.seed = world_.decisions().generator("node.seed", id_.value() * 1'000'000 + boot_.value()).next();
  if (found.keyspace->applied().value() > 0) {
    check_.note_state_digest(id_.value(), found.keyspace->applied(), found.keyspace->digest());
  }
  node::ReplicaHost& world = *this;
  replica_ = std::make_unique<node::Replica>(options, std::move(found.recovered), std::move(found.keyspace), world);
  const api::ServiceOptions service{.cluster = kNodeClusterId, .self = id_, .seed = options.raft.seed};
  if (knobs_.runs_full_api) {
    service_ = std::make_unique<ServiceHost>(world_, check_, node_, *replica_, service, [this] { schedule_turn(); });
  } else {
    replica_->set_clients(*this);
    context_ = std::make_unique<api::Context>(service, *replica_, world_.machine(node_).clock);
    sessions_host_ = std::make_unique<api::SessionsHost>(*context_, knobs_.sessions);
    group_feeds_ = std::make_unique<api::GroupFeeds>(*context_);
  }
  world_.network().attach(node_, *this, world_.machine(node_).gate);
  replica_->start(now());
  run_loop_turn();
}

// --- Event loop

void NodeServer::schedule_turn(Duration after) {
  if (turn_scheduled_ || is_dead_ || replica_ == nullptr) return;
  turn_scheduled_ = true;
  world_.scheduler().schedule(world_.machine(node_).gate, world_.now() + after, [this] {
    turn_scheduled_ = false;
    run_loop_turn();
  });
}

void NodeServer::run_loop_turn() {
  if (is_dead_) return;
  replica_->tick(now());
  replica_->flush(now());
  if (needs_digest_check_) {
    needs_digest_check_ = false;
    check_.note_state_digest(id_.value(), replica_->applied(), replica_->keyspace().digest());
  }
  check_.note_status(id_.value(), replica_->raft().status());
  bool more = serve_clients();
  more = replica_->has_work() || more;
  if (!replica_->keyspace().is_busy()) more = replica_->keyspace().run_background_slice() || more;
  if (replica_->keyspace().watch_hub().has_ready_streams()) more = true;
  for (const Watch& watch : watches_) more |= watch.needs_poll;
  if (more) schedule_turn(kBusyTurnDuration);
  arm_timer();
}

bool NodeServer::serve_clients() {
  if (service_ != nullptr) {
    run_storage_jobs();
    return service_->turn_end(now());
  }
  sessions_host_->turn_end(now());
  const bool more = sessions_host_->has_work();
  run_storage_jobs();
  send_watch_responses();
  serve_groups();
  return (!group_calls_.empty() && context_->has_work()) || more;
}

void NodeServer::arm_timer() {
  const Instant deadline = next_deadline();
  if (deadline >= deadline_at_) return;
  world_.cancel(deadline_event_);
  deadline_at_ = deadline;
  deadline_event_ = world_.schedule_at_local_time(node_, std::max(deadline, now()), [this] {
    deadline_at_ = kNever;
    if (now() >= next_deadline()) {
      run_loop_turn();
    } else {
      arm_timer();
    }
  });
}

Instant NodeServer::next_deadline() const {
  if (service_ != nullptr) return std::min(replica_->next_deadline(), service_->next_deadline());
  const Instant next = std::min(replica_->next_deadline(), sessions_host_->next_deadline());
  return group_calls_.empty() ? next : std::min(next, context_->next_deadline());
}

// --- The disk.

void NodeServer::store(node::StorageJob job) {
  if (const auto* persist = std::get_if<node::PersistJob>(&job)) {
    const raft::Raft& raft = replica_->raft();
    check_.note_written(id_.value(), persist->sequence, {.vote = raft.vote(), .last = raft.log().last()});
  }
  pending_jobs_.push_back(std::move(job));
  schedule_turn();
}

void NodeServer::run_storage_jobs() {
  if (disk_busy_ || is_dead_) return;
  for (node::StorageJob& job : std::exchange(pending_jobs_, {})) storage_->add(std::move(job));
  if (!storage_->has_work()) {
    schedule_idle_work(kIdleDelay);
    return;
  }
  std::vector<node::StorageResult> results;
  const Status worked = storage_->work(results);
  ++storage_run_count_;
  if (!worked) {
    if (!continue_or_crash(worked.error())) return;
    disk_busy_ = true;
    world_.schedule_at_local_time(node_, now() + kNoSpaceRetryDelay, [this] {
      disk_busy_ = false;
      run_storage_jobs();
    });
  }
  disk_busy_ = disk_busy_ || worked.has_value();
  auto shared = std::make_shared<std::vector<node::StorageResult>>(std::move(results));
  world_.schedule_after_disk(node_, [this, shared, done = worked.has_value()] {
    if (done) disk_busy_ = false;
    on_disk_jobs_done(std::move(*shared));
  });
}

void NodeServer::on_disk_jobs_done(std::vector<node::StorageResult> results) {
  if (is_dead_) return;
  for (node::StorageResult& result : results) {
    if (const auto* persisted = std::get_if<node::WritePersisted>(&result)) {
      check_.note_durable(id_.value(), persisted->sequence);
    }
    replica_->on_storage(now(), std::move(result));
  }
  run_storage_jobs();
  schedule_turn();
}

void NodeServer::schedule_idle_work(Duration after) {
  if (idle_work_scheduled_) return;
  idle_work_scheduled_ = true;
  world_.schedule_at_local_time(node_, now() + after, [this, works = storage_run_count_] {
    idle_work_scheduled_ = false;
    if (is_dead_ || disk_busy_) return;
    std::vector<node::StorageResult> results;
    const Result<bool> more = storage_->run_idle_work(works == storage_run_count_, results);
    if (!more) {
      (void)continue_or_crash(more.error());
      return;
    }
    disk_busy_ = true;
    auto shared = std::make_shared<std::vector<node::StorageResult>>(std::move(results));
    world_.schedule_after_disk(node_, [this, shared, again = *more] {
      disk_busy_ = false;
      on_disk_jobs_done(std::move(*shared));
      if (again || storage_->needs_idle_mark()) {
        schedule_idle_work(kIdleDelay);
      } else if (const auto pause = storage_->space_retry_delay()) {
        schedule_idle_work(*pause);
      }
    });
  });
}

// --- The network.

void NodeServer::send(NodeId to, env::Lane lane, std::string frame) {
  world_.network().endpoint(node_).send(to, lane, std::move(frame));
}

void NodeServer::on_diverged(LogIndex index) {
  check_.report_violation(fmt::format("server {} finds that its state at {} is not that of the others", id_, index));
}

void NodeServer::on_unsupported_feature_level(uint64_t level) {
  check_.report_violation(fmt::format("server {} reached feature level {}, which it does not support", id_, level));
}

void NodeServer::on_frame(NodeId from, ByteView frame) {
  if (is_dead_) return;
  replica_->on_frame(now(), from, frame);
  schedule_turn();
}

void NodeServer::on_link_up(NodeId peer) {
  if (is_dead_) return;
  replica_->on_link_up(now(), peer);
  schedule_turn();
}

void NodeServer::on_link_broken(NodeId peer) {
  if (is_dead_) return;
  replica_->on_link_broken(now(), peer);
  schedule_turn();
}

// --- Clients.

node::RequestId NodeServer::add_request(Request request) {
  requests_.emplace(++last_request_id_, std::move(request));
  schedule_turn();
  return last_request_id_;
}

void NodeServer::deliver_response(node::RequestId request_id, const NodeResponse& answer) {
  const auto request = requests_.extract(request_id);
  if (request.empty()) {
    check_.report_violation(fmt::format("server {}: request {} was answered twice", id_, request_id));
    return;
  }
  request.mapped().done(answer);
}

void NodeServer::write(const keyspace::CommandHeader& header, const std::string& body, Done done, Request::Kind kind) {
  if (is_dead_ || replica_ == nullptr) return;
  const node::RequestId request_id = add_request({.kind = kind, .done = std::move(done)});
  replica_->write(now(), request_id, header, body);
}

void NodeServer::put(const std::string& key, const std::string& value, LeaseId lease, Done done) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  request.set_lease(lease.value());
  write({.kind = keyspace::CommandKind::kPut}, request.SerializeAsString(), std::move(done));
}

void NodeServer::swap(const std::string& key, int64_t expected, const std::string& value, Done done) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare& compare = *request.add_compare();
  compare.set_target(etcdserverpb::Compare::MOD);
  compare.set_key(key);
  compare.set_mod_revision(expected);
  etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
  request.add_failure()->mutable_request_range()->set_key(key);
  write({.kind = keyspace::CommandKind::kTxn}, request.SerializeAsString(), std::move(done), Request::Kind::kSwap);
}

void NodeServer::claim(const std::string& prefix, const std::string& key, const std::string& value, LeaseId lease,
                       Done done) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare& compare = *request.add_compare();
  compare.set_target(etcdserverpb::Compare::CREATE);
  compare.set_key(key);
  compare.set_create_revision(0);
  etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put();
  put.set_key(key);
  put.set_value(value);
  put.set_lease(lease.value());
  request.add_failure()->mutable_request_range()->set_key(key);
  etcdserverpb::RangeRequest oldest;
  oldest.set_key(prefix);
  oldest.set_range_end(prefix_range_end(prefix));
  oldest.set_limit(1);
  oldest.set_sort_order(etcdserverpb::RangeRequest::ASCEND);
  oldest.set_sort_target(etcdserverpb::RangeRequest::CREATE);
  *request.add_success()->mutable_request_range() = oldest;
  *request.add_failure()->mutable_request_range() = oldest;
  write({.kind = keyspace::CommandKind::kTxn}, request.SerializeAsString(), std::move(done), Request::Kind::kClaim);
}

void NodeServer::read_lock(const std::string& prefix, const std::string& key, Done done) {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->read(
      now(), add_request({.kind = Request::Kind::kReadLock, .key = key, .prefix = prefix, .done = std::move(done)}));
}

void NodeServer::erase(const std::string& key, Done done) {
  etcdserverpb::DeleteRangeRequest request;
  request.set_key(key);
  write({.kind = keyspace::CommandKind::kDeleteRange}, request.SerializeAsString(), std::move(done),
        Request::Kind::kDelete);
}

void NodeServer::compact(int64_t revision, Done done) {
  etcdserverpb::CompactionRequest request;
  request.set_revision(revision);
  write({.kind = keyspace::CommandKind::kCompact}, request.SerializeAsString(), std::move(done));
}

void NodeServer::set_clock_lease_reads(bool on) {
  keyspace::InternalCommand command;
  command.operations.push_back({.kind = keyspace::InternalOperation::Kind::kRecordPut,
                                .key = node::kClockLeaseReadsSettingKey,
                                .value = on ? node::kSettingOn : node::kSettingOff});
  std::string body;
  keyspace::encode(command, body);
  write({.kind = keyspace::CommandKind::kInternal}, body, [](const NodeResponse&) {});
}

void NodeServer::grant(LeaseId lease, Duration ttl, Done done) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(lease.value());
  request.set_ttl(to_milliseconds(ttl) / 1000);
  write({.kind = keyspace::CommandKind::kLeaseGrant, .lease = lease, .ttl_ms = to_milliseconds(ttl)},
        request.SerializeAsString(), std::move(done));
}

void NodeServer::revoke(LeaseId lease, Done done) {
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(lease.value());
  write({.kind = keyspace::CommandKind::kLeaseRevoke}, request.SerializeAsString(), std::move(done));
}

void NodeServer::get(const std::string& key, Done done) {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->read(now(), add_request({.kind = Request::Kind::kRead, .key = key, .done = std::move(done)}));
}

void NodeServer::keep_alive(LeaseId lease, Done done) {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->keep_alive(now(), add_request({.kind = Request::Kind::kKeepAlive, .done = std::move(done)}), {lease});
}

void NodeServer::inspect(std::function<void(const keyspace::View&)> callback) {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->read(now(), add_request({.kind = Request::Kind::kInspect,
                                     .inspect_callback = std::move(callback),
                                     .done = [](const NodeResponse&) {}}));
}

void NodeServer::transfer() {
  if (is_dead_ || replica_ == nullptr) return;
  (void)replica_->transfer(now(), NodeId());
  schedule_turn();
}

void NodeServer::retire() {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->prepare_shutdown(now());
  schedule_turn();
}

void NodeServer::change_members(const node::MemberChange& change, Done done) {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->change_members(now(), add_request({.kind = Request::Kind::kMemberChange, .done = std::move(done)}), change);
}

void NodeServer::on_write_applied(node::RequestId request_id, const keyspace::Reply& reply) {
  if (is_api_request(request_id)) {
    if (api::Waiter* waiter = context_->requests().take_waiter(request_id)) waiter->on_applied(request_id, reply);
    return;
  }
  NodeResponse done{.outcome = NodeOutcome::kDone, .revision = reply.revision.value(), .error = reply.error};
  const auto request = requests_.find(request_id);
  const Request::Kind kind = request == requests_.end() ? Request::Kind::kWrite : request->second.kind;
  if (reply.error != keyspace::ErrorId::kNone || kind == Request::Kind::kWrite) {
    done.changed = reply.error == keyspace::ErrorId::kNone;
  } else if (kind == Request::Kind::kDelete) {
    etcdserverpb::DeleteRangeResponse response;
    if (!response.ParseFromString(reply.body)) check_.report_violation("the answer to a delete cannot be parsed");
    done.changed = response.deleted() == 1;
  } else {
    read_transaction(kind, reply.body, done);
  }
  deliver_response(request_id, done);
}

void NodeServer::read_transaction(Request::Kind kind, const std::string& body, NodeResponse& answer) {
  etcdserverpb::TxnResponse response;
  const bool claims = kind == Request::Kind::kClaim;
  if (!response.ParseFromString(body) || response.responses_size() != (claims ? 2 : 1)) {
    check_.report_violation("the answer to a transaction cannot be parsed");
    return;
  }
  answer.changed = response.succeeded();
  const auto& first = response.responses(0).response_range();
  if (!claims) {
    if (answer.changed || first.kvs_size() != 1) return;
    answer.value = first.kvs(0).value();
    answer.mod_revision = first.kvs(0).mod_revision();
    return;
  }
  const auto& oldest = response.responses(1).response_range();
  if (oldest.kvs_size() != 1 || (!answer.changed && first.kvs_size() != 1)) {
    check_.report_violation("the answer to a claim names no claims");
    return;
  }
  answer.lock.own_claim_revision = answer.changed ? answer.revision : first.kvs(0).create_revision();
  answer.lock.oldest = oldest.kvs(0).create_revision();
}

// The API layer's request ids are always above UINT32_MAX.
bool NodeServer::is_api_request(node::RequestId request_id) {
  return request_id > UINT32_MAX;
}

bool NodeServer::reject_api_request(node::RequestId request_id, keyspace::ErrorId error) {
  if (!is_api_request(request_id)) return false;
  if (api::Waiter* waiter = context_->requests().take_waiter(request_id)) waiter->on_refused(request_id, error);
  return true;
}

void NodeServer::on_write_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  if (reject_api_request(request_id, api::error_of(refusal))) return;
  deliver_response(request_id, {.outcome = NodeOutcome::kRefused});
}
void NodeServer::on_write_unknown(node::RequestId request_id) {
  if (reject_api_request(request_id, keyspace::ErrorId::kTimeout)) return;
  deliver_response(request_id, {.outcome = NodeOutcome::kUnknown});
}
void NodeServer::on_read_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  if (reject_api_request(request_id, api::error_of(refusal))) return;
  deliver_response(request_id, {.outcome = NodeOutcome::kRefused});
}
void NodeServer::on_keep_alive_refused(node::RequestId request_id, node::RequestRefusal refusal) {
  if (reject_api_request(request_id, api::error_of(refusal))) return;
  deliver_response(request_id, {.outcome = NodeOutcome::kRefused});
}
void NodeServer::on_keep_alive_done(node::RequestId request_id, std::span<const int64_t> ttl_ms) {
  if (is_api_request(request_id)) {
    if (api::Waiter* waiter = context_->requests().take_waiter(request_id))
      waiter->on_keep_alive_done(request_id, ttl_ms);
    return;
  }
  deliver_response(request_id, {.outcome = NodeOutcome::kDone, .ttl_ms = ttl_ms.front()});
}

void NodeServer::on_change_done(node::RequestId request_id) {
  deliver_response(request_id, {.outcome = NodeOutcome::kDone});
}
void NodeServer::on_change_refused(node::RequestId request_id, node::ChangeRefusal) {
  deliver_response(request_id, {.outcome = NodeOutcome::kRefused});
}
void NodeServer::on_change_unknown(node::RequestId request_id) {
  deliver_response(request_id, {.outcome = NodeOutcome::kUnknown});
}

void NodeServer::on_read_ready(node::RequestId request_id) {
  if (is_api_request(request_id)) {
    if (api::Waiter* waiter = context_->requests().take_waiter(request_id)) waiter->on_ready(request_id);
    return;
  }
  const auto request = requests_.find(request_id);
  const keyspace::KeyspaceView view(replica_->keyspace());
  NodeResponse read{.outcome = NodeOutcome::kDone, .revision = view.revision().value()};
  if (request != requests_.end()) {
    if (request->second.kind == Request::Kind::kReadLock) {
      read.lock = read_lock_view(request->second);
    } else if (request->second.kind == Request::Kind::kInspect) {
      if (!replica_->keyspace().is_busy()) request->second.inspect_callback(view);
    } else if (const auto found = view.get(request->second.key)) {
      read.value = std::string(found->value);
      read.mod_revision = found->mod.value();
    }
  }
  deliver_response(request_id, read);
}

LockView NodeServer::read_lock_view(const Request& request) {
  LockView view{.own_claim_revision = first_claim_in({.key = request.key, .limit = 1}).first};
  const std::string end = prefix_range_end(request.prefix);
  keyspace::RangeRequest claims{.key = request.prefix,
                                .range_end = end,
                                .limit = 1,
                                .sort_order = keyspace::SortOrder::kAscend,
                                .sort_target = keyspace::SortTarget::kCreate};
  view.oldest = first_claim_in(claims).first;
  if (view.own_claim_revision == 0) return view;
  claims.sort_order = keyspace::SortOrder::kDescend;
  claims.max_create_revision = view.own_claim_revision - 1;
  view.predecessor = first_claim_in(claims).second;
  return view;
}

std::pair<int64_t, std::string> NodeServer::first_claim_in(const keyspace::RangeRequest& range) {
  std::string body;
  etcdserverpb::RangeResponse response;
  const keyspace::ErrorId error = replica_->keyspace().range(range, body);
  if (error != keyspace::ErrorId::kNone || !response.ParseFromString(body)) {
    check_.report_violation(fmt::format("reading a lock failed: {}", keyspace::error_text(error)));
    return {};
  }
  if (response.kvs_size() == 0) return {};
  return {response.kvs(0).create_revision(), response.kvs(0).key()};
}

void NodeServer::on_applied(const keyspace::Effects&) {
  keyspace::Keyspace& keyspace = replica_->keyspace();
  check_.note_applied(id_.value(), world_.now(), replica_->raft().entry(keyspace.applied()), keyspace);
  sessions_host_->on_entry_applied();
}

// --- Sessions.

coordination::StreamId NodeServer::open_session_stream(std::shared_ptr<SessionSink> sink) {
  if (is_dead_ || sessions_host_ == nullptr) return 0;
  const std::optional<coordination::StreamId> stream = sessions_host_->open(*sink);
  if (!stream) return 0;
  session_sinks_.emplace(*stream, std::move(sink));
  return *stream;
}

void NodeServer::send_session_request(coordination::StreamId stream, const v1::SessionRequest& request) {
  if (is_dead_ || !session_sinks_.contains(stream)) return;
  sessions_host_->request(stream, request);
  schedule_turn();
}

void NodeServer::identify_session(coordination::StreamId stream, const v1::SessionIdentity& identity) {
  if (is_dead_ || !session_sinks_.contains(stream)) return;
  sessions_host_->attach_for_call(stream, identity);
  schedule_turn();
}

void NodeServer::withdraw_session_request(coordination::StreamId stream, SessionId session, uint64_t sequence) {
  if (is_dead_ || !session_sinks_.contains(stream)) return;
  sessions_host_->withdraw(stream, session, sequence);
  schedule_turn();
}

void NodeServer::close_session_stream(coordination::StreamId stream) {
  if (is_dead_ || session_sinks_.erase(stream) == 0) return;
  sessions_host_->close(stream);
  schedule_turn();
}

// --- Groups.

bool NodeServer::watch_group(const std::shared_ptr<GroupCall>& call, const v1::WatchGroup& request) {
  if (is_dead_ || group_feeds_ == nullptr) return false;
  group_calls_.push_back(call);
  call->begin(api::make_group_call(*context_, *group_feeds_, *call, api::Method::kGroupsWatch), request);
  schedule_turn();
  return true;
}

void NodeServer::unwatch_group(const std::shared_ptr<GroupCall>& call) {
  if (std::erase(group_calls_, call) > 0) call->end();
}

// Runs the group work that a real server does at the end of each event loop iteration.
void NodeServer::serve_groups() {
  if (group_calls_.empty()) return;
  context_->turn_end(now());
  group_feeds_->turn_end();
  std::erase_if(group_calls_, [](const std::shared_ptr<GroupCall>& call) {
    if (!call->is_finished()) return false;
    call->end();
    return true;
  });
  // The API layer may have consumed the ready notifications of our own watches, so poll them all.
  for (Watch& watch : watches_) watch.needs_poll = true;
}

// --- Watches.

void NodeServer::watch(WatchSink& sink, int64_t from_revision) {
  watch(sink, {.key = ByteView("\0", 1), .range_end = ByteView("\0", 1), .start_revision = from_revision});
}

void NodeServer::watch_key(WatchSink& sink, const std::string& key, int64_t from_revision) {
  watch(sink, {.key = key, .start_revision = from_revision});
}

void NodeServer::watch(WatchSink& sink, const keyspace::WatchCreateParams& create) {
  if (is_dead_ || replica_ == nullptr) {
    sink.on_watch_lost();
    return;
  }
  Watch& watch = watches_.emplace_back(
      Watch{.sink = &sink, .stream = std::make_unique<keyspace::WatchStream>(replica_->keyspace().watch_hub())});
  watch.stream->create(create);
  schedule_turn();
}

void NodeServer::unwatch(WatchSink& sink) {
  std::erase_if(watches_, [&](const Watch& watch) { return watch.sink == &sink; });
}

void NodeServer::on_state_loaded() {
  context_->on_state_loaded();
  api::Alarms reloaded;
  reloaded.refresh(replica_->keyspace());
  const api::Alarms& known = context_->alarms();
  if (known.active() != reloaded.active() || known.quota_bytes() != reloaded.quota_bytes()) {
    check_.report_violation(fmt::format("server {} still uses the quota or alarms of its previous state", id_));
  }
}

void NodeServer::before_state_replaced() {
  needs_digest_check_ = true;
  context_->before_state_replaced();
  sessions_host_->before_state_replaced();
  for (Watch& watch : std::exchange(watches_, {})) {
    watch.stream.reset();
    watch.sink->on_watch_lost();
  }
}

void NodeServer::send_watch_responses() {
  // As in a real server, a stream is polled when it is new, when the hub reports it ready, and while it has more to
  // send.
  for (const keyspace::WatchStream* named : replica_->keyspace().watch_hub().take_ready_streams()) {
    if (context_->streams().wake(*named)) continue;
    for (Watch& watch : watches_)
      if (watch.stream.get() == named) watch.needs_poll = true;
  }
  for (Watch& watch : watches_) {
    if (!watch.needs_poll) continue;
    uint32_t units = kWatchPollBudget;
    keyspace::WatchResponse response;
    while (watch.stream->next(units, response)) {
      watch.sink->on_response(response);
      response = {};
    }
    watch.needs_poll = units == 0 && watch.stream->has_more();
  }
}

std::string NodeServer::describe() const {
  if (replica_ == nullptr) return fmt::format("{}: starting", id_);
  return fmt::format("{}: {} applied {} revision {}{}", id_, raft::describe(replica_->raft().status()),
                     replica_->applied(), replica_->keyspace().revision(),
                     replica_->is_installing() ? " installing" : "");
}

}  // namespace conclave::sim
