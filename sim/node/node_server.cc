#include "sim/node/node_server.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "api/timeline/timeline.h"
#include "base/assert.h"
#include "base/node_id.h"
#include "keyspace/commands/internal_command.h"
#include "raft/describe.h"
#include "sim/node/service_host.h"
#include "sim/raft/membership_changes.h"

namespace conclave::sim {
namespace {

using std::chrono::microseconds;
using std::chrono::milliseconds;

bool verbose_logging = false;

constexpr Duration kRestartDelay = milliseconds(100);
constexpr Duration kNoSpaceRetryDelay = milliseconds(100);
constexpr Duration kRereadDelay = std::chrono::seconds(1);
constexpr Duration kIdleDelay = milliseconds(20);
// The simulated duration of an event loop iteration that uses up its work budget.
constexpr Duration kBusyTurnDuration = microseconds(200);
// This exceeds the number of machines in any run.
constexpr size_t kMachinesMax = 16;

struct ServerIdentity {
  std::string address;
  NodeId id;
};

// Tries ports until the id that follows from the address maps back to the machine.
const ServerIdentity& identity_of(size_t node) {
  static const std::vector<ServerIdentity> identities = [] {
    std::vector<ServerIdentity> found;
    for (int port = 2380; found.size() < kMachinesMax; ++port) {
      const std::string address = fmt::format("server{}:{}", found.size() + 1, port);
      const NodeId id = node_id_of(address);
      if (machine_of(id) == found.size()) found.push_back({.address = address, .id = id});
    }
    return found;
  }();
  return identities.at(node);
}

NodeId member_id_of_peer(NodeId peer) {
  return member_id_of(SimNetwork::index_of(peer));
}

node::StorageOptions storage_options(const NodeKnobs& knobs, size_t node) {
  node::StorageOptions options = knobs.storage;
  options.owner = {.cluster = kNodeClusterId, .node = member_id_of(node)};
  return options;
}

}  // namespace

const std::string& peer_address_of(size_t node) {
  return identity_of(node).address;
}

NodeId member_id_of(size_t node) {
  return identity_of(node).id;
}

NodeServer::NodeServer(World& world, NodeCheck& check, const NodeKnobs& knobs, size_t node, BootNumber& boot)
    : world_(world),
      check_(check),
      knobs_(knobs),
      node_(node),
      id_(SimNetwork::id_of(node)),
      boot_(boot),
      disk_(world.machine(node).disk) {}

NodeServer::~NodeServer() {
  if (verbose_logging) log_verbose("ends: " + describe());
  is_dead_ = true;  // keeps the calls cancelled below from scheduling more work
  service_.reset();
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

void NodeServer::crash_and_restart(CrashMode mode) {
  if (is_dead_) return;
  is_dead_ = true;
  // Crash only when the failed disk call completes, so that the calls before it take effect.
  world_.schedule_after_disk(node_, [this, mode] { world_.request_crash(node_, mode, kRestartDelay); });
}

bool NodeServer::continue_or_crash(const Error& error) {
  if (verbose_logging) log_verbose("the disk: " + error.message);
  if (error.code == ErrorCode::kNoSpace) return true;
  if (error.code == ErrorCode::kForeign)
    check_.report_violation(fmt::format("server {}: its disk was rejected as another server's", id_));
  // After an I/O error only the process ends, so its successor meets the same page cache.
  crash_and_restart(error.code == ErrorCode::kIo ? CrashMode::kProcessKilled : CrashMode::kPowerLoss);
  return false;
}

// --- Starting.

void NodeServer::install_cluster(World& world, NodeCheck& check, const NodeKnobs& knobs) {
  std::vector<NodeId> voters;
  for (size_t node = 0; node < world.size(); ++node) {
    if (!knobs.is_spare[node]) voters.push_back(member_id_of(node));
  }
  const Membership membership = Membership::of_voters(voters);
  for (const NodeId voter : voters) initialize_disk(world, check, knobs, machine_of(voter), membership);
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
  opened->storage->add(node::PersistJob{.sequence = WriteSequence(1),
                                        .batch = node::Storage::bootstrap_batch(member_id_of(node), membership)});
  std::vector<node::StorageResult> results;
  const Status worked = opened->storage->work(results);
  ASSERT_MSG(worked.has_value(), "{}", worked.error().message);
  disk.faults_per_million() = rates;
  const RecoveredState state = node::Storage::bootstrap_state(member_id_of(node), membership);
  check.note_written(SimNetwork::id_of(node).value(), WriteSequence(1), {.vote = state.vote, .last = state.last});
  check.note_durable(SimNetwork::id_of(node).value(), WriteSequence(1));
}

void NodeServer::start() {
  if (knobs_.obscure_files) knobs_.obscure_files(node_, disk_);
  open_storage();
}

void NodeServer::wait_in_doubt(const Error& error) {
  if (!repair_evidence_) {
    if (verbose_logging) log_verbose("is in doubt: " + error.message);
    if (!world_.machine(node_).disk.was_ever_damaged() && !disk_.is_obscured()) {
      check_.report_violation(fmt::format("server {} doubts an undamaged disk: {}", id_, error.message));
    }
    repair_evidence_.emplace(now() + node::kRepairDelay, member_id_of(node_), boot_);
    attach_to_network();
  }
  world_.schedule_after_disk(
      node_, [this] { world_.schedule_at_local_time(node_, now() + kRereadDelay, [this] { open_storage(); }); });
}

void NodeServer::attach_to_network() {
  if (!std::exchange(is_attached_, true)) world_.network().attach(node_, *this, world_.machine(node_).gate);
}

void NodeServer::open_storage() {
  node::StorageOptions options = storage_options(knobs_, node_);
  options.may_give_up_data = std::exchange(may_give_up_data_, false);
  // A real server knows this from the file `generation`.
  options.had_log = disk_.is_obscured();
  const bool was_obscured = disk_.is_obscured();
  if (options.may_give_up_data && was_obscured) world_.machine(node_).disk.count_as_damaged();
  auto opened = node::Storage::open(disk_, world_.machine(node_).clock, options);
  if (!opened && opened.error().code == ErrorCode::kUnreadable) return wait_in_doubt(opened.error());
  if (!opened) {
    if (continue_or_crash(opened.error())) crash_and_restart();  // the disk is full, so restart and try again
    return;
  }
  if (std::exchange(repair_evidence_, std::nullopt)) ++boot_;
  disk_.reveal();
  storage_ = std::move(opened->storage);
  node::RecoveredReplica found{.recovered = {.group = node::kRaftGroup}};
  if (opened->replica) {
    found = std::move(*opened->replica);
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
  check_.note_recovered(id_.value(), found.recovered, was_obscured || world_.machine(node_).disk.was_ever_damaged());
  auto shared = std::make_shared<node::RecoveredReplica>(std::move(found));
  world_.schedule_after_disk(node_, [this, shared] { start_replica(std::move(*shared)); });
}

void NodeServer::start_replica(node::RecoveredReplica found) {
  check_.note_started(id_.value());
  world_.machine(node_).stalled_turn_began_at.reset();
  node::ReplicaOptions options = knobs_.replica;
  options.raft.group = node::kRaftGroup;
  options.raft.self = member_id_of(node_);
  options.raft.boot = boot_;
  options.records_removals = knobs_.membership_per_thousand == 0;
  if (world_.now() < Scheduler::kStartTime + knobs_.rolling_upgrade_after && !knobs_.is_spare[node_])
    options.feature_level_max = kFeatureLevelMin;
  if (check_.is_before_upgrade_of_all()) options.feature_level_max = kFeatureLevelMin - 1;
  options.raft.seed = world_.decisions().generator("node.seed", id_.value() * 1'000'000 + boot_.value()).next();
  if (found.keyspace->applied().value() > 0) {
    check_.note_state(id_.value(), *found.keyspace);
  }
  node::ReplicaHost& world = *this;
  replica_ = std::make_unique<node::Replica>(options, std::move(found.recovered), std::move(found.keyspace), world);
  api::ServiceOptions service{.cluster = kNodeClusterId,
                              .self = options.raft.self,
                              .peer_urls = {"http://" + peer_address_of(node_)},
                              .seed = options.raft.seed};
  service.sessions = knobs_.sessions;
  if (const auto& rules = knobs_.time_zone_rules; !rules.empty())
    service.sessions.rules_of_zone = rules[node_ % rules.size()];
  service.placement.leader_priority = node_ == knobs_.preferred_leader ? 1 : 0;
  if (!knobs_.zones.empty()) service.placement.zone = knobs_.zones[node_];
  service.fair_window = knobs_.fair_window;
  service_ = std::make_unique<ServiceHost>(world_, check_, node_, *replica_, service, [this] { schedule_turn(); });
  if (knobs_.timeline_bytes > 0) start_timeline();
  attach_to_network();
  replica_->start(now());
  std::vector<node::StorageResult> changes;
  storage_->journal().report_state(changes);
  for (node::StorageResult& change : changes) replica_->on_storage(now(), std::move(change));
  for (const NodeId peer : linked_peers_) replica_->on_link_up(now(), member_id_of_peer(peer));
  run_loop_turn();
}

// The timeline shares the disk with the log, and so meets the same faults.
void NodeServer::start_timeline() {
  const auto run_in_background = [this](const std::function<void()>& work, std::function<void()> done) {
    work();
    world_.schedule_after_disk(node_, [this, done = std::move(done)] {
      if (is_dead_) return;
      done();
      schedule_turn();
    });
  };
  const auto send_frame = [this](NodeId to, std::string frame) {
    send(to, env::Lane::kBulk, std::move(frame));
    return true;
  };
  service_->timeline().start({.disk = &world_.machine(node_).disk,
                              .limits = {.bytes_max = knobs_.timeline_bytes},
                              .run_in_background = run_in_background,
                              .send = send_frame,
                              .pending_bytes_max = knobs_.timeline_pending_bytes});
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
  std::optional<Instant>& stalled_turn = world_.machine(node_).stalled_turn_began_at;
  // A stalled turn first takes all the events that have waited for it.
  is_ending_stalled_turn_ = stalled_turn && !is_ending_stalled_turn_;
  if (is_ending_stalled_turn_) return schedule_turn();
  stalled_turn.reset();
  replica_->tick(now());
  replica_->flush(now());
  check_.note_status(id_.value(), replica_->raft().status());
  run_storage_jobs();
  if (service_->turn_end(now()) || replica_->has_work()) schedule_turn(kBusyTurnDuration);
  arm_timer();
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
  return std::min(replica_->next_deadline(), service_->next_deadline());
}

// --- The disk.

void NodeServer::store(node::StorageJob job) {
  if (const auto* persist = std::get_if<node::PersistJob>(&job)) {
    const raft::Raft& raft = replica_->raft();
    check_.note_written(id_.value(), persist->sequence, {.vote = raft.vote(), .last = raft.log().last()});
    if (is_log_hung_) return;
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
    replica_->on_storage(turn_began_at(), std::move(result));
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
  // A server in doubt has no replica, and forwards only its own probes.
  if (replica_ != nullptr && frame.starts_with(static_cast<char>(node::FrameKind::kForward)))
    check_forwarded_writes(frame);
  world_.network().endpoint(node_).send(SimNetwork::id_of(machine_of(to)), lane, std::move(frame));
}

// A history cannot show this fault, because a write with an unknown outcome may take effect at any time.
void NodeServer::check_forwarded_writes(ByteView frame) {
  const node::Frame decoded = node::decode_frame(frame).value();
  for (const ByteView bytes : std::get<node::ForwardRequest>(decoded).commands) {
    keyspace::Command command;
    if (!keyspace::decode_command(bytes, command) || replica_->id_of_write(command.header.request) != 0) continue;
    keyspace::InternalCommand internal;
    const bool is_empty = command.header.kind == keyspace::CommandKind::kInternal && !command.header.session.is_set() &&
                          decode(command.body, internal) == keyspace::ErrorId::kNone && internal.operations.empty();
    if (!is_empty) check_.report_violation(fmt::format("server {} sends a write that it has given up", id_));
  }
}

void NodeServer::on_diverged(LogIndex index) {
  check_.report_violation(fmt::format("server {} finds that its state at {} is not that of the others", id_, index));
}

void NodeServer::on_unsupported_feature_level(uint64_t level) {
  check_.report_violation(fmt::format("server {} reached feature level {}, which it does not support", id_, level));
}

void NodeServer::on_frame(NodeId from, ByteView frame) {
  if (repair_evidence_ && !is_dead_) {
    node::RepairEvidence::Reaction reaction = repair_evidence_->on_frame(now(), from, frame);
    may_give_up_data_ = may_give_up_data_ || reaction.is_proven;
    if (!reaction.reply.empty()) send(member_id_of_peer(from), env::Lane::kForward, std::move(reaction.reply));
  }
  if (is_dead_ || replica_ == nullptr) return;
  if (frame.starts_with(api::kTimelineFrame)) {
    service_->timeline().on_frame(member_id_of_peer(from), frame);
  } else {
    replica_->on_frame(turn_began_at(), member_id_of_peer(from), frame);
  }
  schedule_turn();
}

void NodeServer::on_frame_arriving(NodeId from) {
  if (!is_dead_ && replica_ != nullptr) replica_->on_frame_arriving(turn_began_at(), member_id_of_peer(from));
}

void NodeServer::on_link_up(NodeId peer) {
  linked_peers_.insert(peer);
  if (is_dead_ || replica_ == nullptr) return;
  replica_->on_link_up(turn_began_at(), member_id_of_peer(peer));
  schedule_turn();
}

void NodeServer::on_link_broken(NodeId peer) {
  linked_peers_.erase(peer);
  if (is_dead_ || replica_ == nullptr) return;
  replica_->on_link_broken(turn_began_at(), member_id_of_peer(peer));
  schedule_turn();
}

// --- For the scenarios.

void NodeServer::retire() {
  if (is_dead_ || replica_ == nullptr) return;
  replica_->prepare_shutdown(now());
  schedule_turn();
}

NodeId NodeServer::draw_successor(Random& random) const {
  std::vector<NodeId> voters;
  for (const Member& member : replica_->raft().membership().members()) {
    const size_t node = machine_of(member.id);
    if (member.role == MemberRole::kVoter && node != node_ && world_.is_running(node)) voters.push_back(member.id);
  }
  return voters.empty() ? member_id_of(node_) : voters[random.below(voters.size())];
}

std::string NodeServer::describe() const {
  if (replica_ == nullptr) return fmt::format("{}: {}", id_, is_in_doubt() ? "in doubt" : "starting");
  return fmt::format("{}: {} applied {} revision {}{}", id_, raft::describe(replica_->raft().status()),
                     replica_->applied(), replica_->keyspace().revision(),
                     replica_->is_installing() ? " installing" : "");
}

}  // namespace conclave::sim
