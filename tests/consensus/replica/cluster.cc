#include "tests/consensus/replica/cluster.h"

#include <algorithm>

#include "base/assert.h"
#include "etcd/rpc.pb.h"
#include "keyspace/interface.h"
#include "raft/codec.h"
#include "raft/describe.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;

constexpr ClusterId kCluster{7};
// The length of a time step, which is also the network latency.
constexpr Duration kStep = milliseconds(1);
// Disk work takes longer than a step, so that writes queue up.
constexpr Duration kDiskLatency = 2 * kStep;
constexpr Duration kIdleMarkDelay = milliseconds(20);

}  // namespace

// ---- Starts and crashes ----

Cluster::Cluster(const ClusterOptions& options) : options_(options) {
  const Membership membership = testing::first_voters(options.voters);
  for (uint64_t id = 1; id <= options.voters + options.spares; ++id) {
    Server& server = servers_[NodeId(id)];
    server.cluster = this;
    server.id = NodeId(id);
    server.disk = std::make_unique<sim::TraceDisk>();
    if (id <= options.voters) bootstrap_disk(server, membership);
  }
}

StorageOptions Cluster::storage_options(NodeId id) const {
  StorageOptions options = options_.storage;
  options.owner = {.cluster = kCluster, .node = id};
  return options;
}

void Cluster::bootstrap_disk(Server& server, const Membership& membership) {
  auto opened = Storage::open(*server.disk, clock_, storage_options(server.id));
  ASSERT_MSG(opened.has_value(), "{}", opened.error().message);
  opened->storage->add(
      PersistJob{.sequence = WriteSequence(1), .batch = Storage::bootstrap_batch(server.id, membership)});
  const Status worked = opened->storage->work(server.results);
  ASSERT_MSG(worked.has_value(), "{}", worked.error().message);
  server.results.clear();
  const RecoveredState state = Storage::bootstrap_state(server.id, membership);
  check_.note_written(server.id.value(), WriteSequence(1), {.vote = state.vote, .last = state.last});
  check_.note_durable(server.id.value(), WriteSequence(1));
  server.durable = {.vote = state.vote, .last = state.last, .membership = membership};
}

void Cluster::start(NodeId id) {
  Server& server = servers_.at(id);
  server.boot = server.boot.next();
  install_disk_hook(server);
  auto opened = Storage::open(*server.disk, clock_, storage_options(id));
  if (server.id == options_.victim && crash_image_) {
    if (opened) opened->storage.reset();  // must be destroyed before its disk
    crash(server);
    return;
  }
  if (opened) {
    begin(server, std::move(*opened));
  } else {
    report_violation(server, "its disk cannot be opened: " + opened.error().message);
  }
}

void Cluster::begin(Server& server, Storage::Opened opened) {
  RecoveredReplica found{.recovered = {.group = kRaftGroup}};
  if (opened.replica) {
    found = std::move(*opened.replica);
  } else {
    found.keyspace = std::make_unique<keyspace::Keyspace>();
  }
  check_recovered(server, opened, found);
  check_.note_recovered(server.id.value(), found.recovered, false);
  check_.note_started(server.id.value());
  if (found.keyspace->applied().value() > 0) {
    check_.note_state(server.id.value(), *found.keyspace);
  }
  if (!violation().empty()) return;
  ReplicaOptions options = options_.replica;
  if (server.id == NodeId(1)) options.raft.startup_campaign_delay_max = kStep;
  server.storage = std::move(opened.storage);
  server.make_replica(options, server.id.value() * 100 + server.boot.value(), std::move(found.recovered),
                      std::move(found.keyspace));
  server.replica->set_clients(server);
  check_written(server);
  server.wants_idle = true;
  server.worked_at = now_;
  server.disk_busy_until = now_;
  server.replica->start(now_);
  queue_link_events(server.id, NetworkEvent::Kind::kLinkUp);
  turn(server);
}

void Cluster::install_disk_hook(Server& server) {
  if (server.id != options_.victim) return;
  calls_ = 0;
  server.disk->set_hook([this, &server](std::string_view) {
    if (!counting_ || crash_image_) return;
    ++calls_;
    if (visit_) visit_(*server.disk, calls_);
    if (const auto point = crash_now(*server.disk)) crash_image_ = point->image_of(*server.disk);
  });
}

std::optional<CrashPoint> Cluster::crash_now(const sim::TraceDisk& disk) const {
  if (!plan_) return std::nullopt;
  if (crashes_ == 0) return plan_->first.call == calls_ ? std::optional(plan_->first) : std::nullopt;
  if (crashes_ > 1 || plan_->second_call != calls_) return std::nullopt;
  CrashPoint point{.call = calls_, .kept = std::vector<bool>(disk.unsynced_change_count())};
  for (size_t i = 0; i < point.kept.size(); ++i) point.kept[i] = ((plan_->second_kept >> (i % 64)) & 1) != 0;
  return point;
}

// Stops the victim and discards the results of all its disk calls from the crash point on.
void Cluster::crash(Server& server) {
  ++crashes_;
  server.replica.reset();
  server.storage.reset();
  server.inbox.clear();
  server.results.clear();
  server.is_replaced = false;
  server.disk = std::make_unique<sim::TraceDisk>(*crash_image_);
  server.disk->set_capacity(server.capacity);
  crash_image_.reset();
  restart_at_ = now_ + plan_->down;
  std::erase_if(pending_, [&](const auto& request) { return request.second.at == server.id; });
  queue_link_events(server.id, NetworkEvent::Kind::kLinkBroken);
}

void Cluster::report_violation(const Server& server, std::string_view what) {
  check_.report_violation(fmt::format("server {}, boot {}: {}", server.id, server.boot, what));
}

// ---- Checks after recovery ----

void Cluster::check_recovered(const Server& server, const Storage::Opened& opened, const RecoveredReplica& found) {
  const RecoveredState& recovered = found.recovered;
  if (opened.data_discarded) report_violation(server, "the disk was discarded after a crash: " + opened.discard_reason);
  if (!opened.recovery.holes.empty()) report_violation(server, "a crash was mistaken for corruption: a hole");
  if (opened.recovery.may_have_lost_groups)
    report_violation(server, "a crash was mistaken for corruption: groups may be missing");
  if (found.keyspace->applied() != recovered.snapshot.last.index) {
    report_violation(server, fmt::format("the state at {} was loaded for the snapshot at {}", found.keyspace->applied(),
                                         recovered.snapshot.last.index));
  }
  LogIndex next = recovered.entries.empty() ? recovered.last.index.next() : recovered.entries.front().index;
  if (next > recovered.snapshot.last.index.next()) {
    report_violation(server, fmt::format("entries are missing between the snapshot at {} and the first entry {}",
                                         recovered.snapshot.last.index, next));
  }
  for (const Entry& entry : recovered.entries) {
    if (entry.index != next) report_violation(server, fmt::format("entry {} follows on {}", entry.index, next.prev()));
    ++next;
  }
  const Promises& promised = server.promises;
  if (recovered.vote.term < promised.term || recovered.vote.incarnation < promised.incarnation) {
    report_violation(server, fmt::format("it sent term {} and incarnation {}, but recovered {} and {}", promised.term,
                                         promised.incarnation, recovered.vote.term, recovered.vote.incarnation));
  }
  if (recovered.vote.term == promised.term && promised.candidate.is_set() &&
      recovered.vote.candidate != promised.candidate) {
    report_violation(server, fmt::format("in term {} it voted for {}, but recovered a vote for {}", promised.term,
                                         promised.candidate, recovered.vote.candidate));
  }
  // Compare only within one term, because a later leader may have truncated acknowledged entries.
  if (recovered.vote.term == promised.match_term && recovered.last.index < promised.match) {
    report_violation(server, fmt::format("in term {} it acknowledged entries to {}, but recovered only up to {}",
                                         promised.match_term, promised.match, recovered.last.index));
  }
  if (recovered.snapshot.last.index < promised.installed) {
    report_violation(server, fmt::format("it acknowledged the snapshot at {}, but recovered the snapshot at {}",
                                         promised.installed, recovered.snapshot.last.index));
  }
}

// Checks that the recovered configuration is one that was written. NodeCheck does the same for votes and positions.
void Cluster::check_written(Server& server) {
  const raft::Raft& raft = server.replica->raft();
  const Membership& membership = raft.membership();
  const bool is_known =
      membership == server.durable.membership ||
      std::ranges::find(server.in_flight, membership, &LogStateAtWrite::membership) != server.in_flight.end();
  if (!is_known) {
    report_violation(server, fmt::format("it had the configuration {}, but recovered {}",
                                         server.durable.membership.describe(), membership.describe()));
  }
  const LogStateAtWrite found{.vote = raft.vote(), .last = raft.log().last(), .membership = membership};
  if (server.id == options_.victim && crashes_ > 0) {
    const LogStateAtWrite& durable = server.durable;
    found_ = {.snapshot = raft.snapshot().last,
              .membership = membership.describe(),
              .had_write_in_flight = !server.in_flight.empty(),
              .in_flight_write_survived = found.vote != durable.vote || found.last != durable.last};
  }
  server.durable = found;
  server.in_flight.clear();
}

// Records the term, identity, vote and acknowledgement in an outgoing message. All of them must survive a crash.
void Cluster::record_promises(Server& server, ByteView frame) {
  if (frame.empty() || frame.front() != static_cast<char>(FrameKind::kConsensus)) return;
  const auto decoded = raft::OwnedMessage::decode(frame.substr(1));
  if (!decoded) return report_violation(server, "it sent a malformed message");
  const raft::Message& message = decoded->message();
  Promises& promises = server.promises;
  const auto note_term = [&](Term term) {
    if (term <= promises.term) return;
    promises.term = term;
    promises.candidate = NodeId();
  };
  note_term(message.header.term);
  promises.incarnation = std::max(promises.incarnation, message.header.incarnation);
  if (const auto* vote = std::get_if<raft::VoteReply>(&message.body);
      vote != nullptr && vote->granted && !vote->pre_vote) {
    note_term(vote->campaign_term);
    promises.candidate = message.header.to;
  } else if (const auto* request = std::get_if<raft::VoteRequest>(&message.body);
             request != nullptr && !request->pre_vote) {
    note_term(request->campaign_term);
    promises.candidate = server.id;
  } else if (const auto* reply = std::get_if<raft::AppendReply>(&message.body); reply != nullptr && reply->ok) {
    if (message.header.term > promises.match_term) promises.match = LogIndex();
    promises.match_term = message.header.term;
    promises.match = std::max(promises.match, reply->match);
  } else if (const auto* snapshot = std::get_if<raft::SnapshotReply>(&message.body);
             snapshot != nullptr && snapshot->installed) {
    promises.installed = std::max(promises.installed, snapshot->last.index);
  }
}

uint64_t Cluster::promises_hash() const {
  const Server& victim = servers_.at(options_.victim);
  const Promises& promises = victim.promises;
  uint64_t hash = operations_.size() - pending_.size() + changes_made_.size();
  for (const uint64_t value :
       {promises.term.value(), promises.incarnation.value(), promises.candidate.value(), promises.match_term.value(),
        promises.match.value(), promises.installed.value(), uint64_t{victim.in_flight.size()}}) {
    hash = (hash ^ value) * 0xbf58476d1ce4e5b9ULL;
    hash ^= hash >> 29;
  }
  return hash;
}

// ---- Time ----

bool Cluster::run_until(const std::function<bool()>& holds, Duration most) {
  const Instant end = now_ + most;
  const uint64_t crashes = crashes_;
  while (crashes_ == crashes && violation().empty()) {
    if (holds()) return true;
    if (now_ >= end) return false;
    step();
  }
  return false;
}

void Cluster::run_for(Duration duration) {
  const Instant end = now_ + duration;
  (void)run_until([&] { return now_ >= end; }, duration);
}

void Cluster::step() {
  now_ = is_quiet() ? std::clamp(next_deadline(), now_ + kStep, now_ + milliseconds(100)) : now_ + kStep;
  if (restart_at_ <= now_) {
    restart_at_ = kNever;
    start(options_.victim);
  }
  for (const NetworkEvent& event : std::exchange(network_events_, {})) deliver(event);
  for (auto& [id, server] : servers_) {
    if (server.replica == nullptr) continue;
    take_results(server);
    turn(server);
    work_disk(server);
  }
}

bool Cluster::is_quiet() const {
  return network_events_.empty() && std::ranges::none_of(servers_, [](const auto& each) {
           const Server& server = each.second;
           return server.replica != nullptr &&
                  (server.replica->has_work() || server.storage->has_work() || !server.inbox.empty() ||
                   !server.results.empty() || server.has_background);
         });
}

Instant Cluster::next_deadline() const {
  Instant next = restart_at_;
  for (const auto& [id, server] : servers_) {
    if (server.replica == nullptr) continue;
    next = std::min(next, server.replica->next_deadline());
    if (server.wants_idle) next = std::min(next, server.worked_at + kIdleMarkDelay);
  }
  return next;
}

void Cluster::take_results(Server& server) {
  if (now_ < server.disk_busy_until) return;
  for (StorageResult& result : std::exchange(server.results, {})) {
    if (const auto* persisted = std::get_if<WritePersisted>(&result)) {
      check_.note_durable(server.id.value(), persisted->sequence);
      while (!server.in_flight.empty() && server.in_flight.front().sequence <= persisted->sequence) {
        server.durable = server.in_flight.front();
        server.in_flight.pop_front();
      }
    }
    server.replica->on_storage(now_, std::move(result));
  }
}

void Cluster::turn(Server& server) {
  server.turn(now_);
  if (std::exchange(server.is_replaced, false)) {
    check_.note_state(server.id.value(), server.replica->keyspace());
  }
  keyspace::Keyspace& keyspace = server.replica->keyspace();
  server.has_background = !keyspace.is_busy() && keyspace.run_background_slice();
}

void Cluster::work_disk(Server& server) {
  if (now_ < server.disk_busy_until) return;
  for (StorageJob& job : std::exchange(server.inbox, {})) server.storage->add(std::move(job));
  Status worked;
  if (server.storage->has_work()) {
    worked = server.storage->work(server.results);
    server.worked_at = now_;
    server.disk_busy_until = now_ + kDiskLatency;
    server.wants_idle = true;
  } else if (server.wants_idle && now_ >= server.worked_at + kIdleMarkDelay) {
    const Result<bool> more = server.storage->run_idle_work(true, server.results);
    if (!more) worked = std::unexpected(more.error());
    server.disk_busy_until = now_ + kDiskLatency;
    server.wants_idle = more && (*more || server.storage->needs_idle_mark());
  }
  if (server.id == options_.victim && crash_image_) return crash(server);
  if (!worked && worked.error().code != ErrorCode::kNoSpace)
    report_violation(server, "its disk failed: " + worked.error().message);
}

void Cluster::leave_free(NodeId id, uint64_t bytes) {
  Server& server = servers_.at(id);
  server.capacity = bytes;
  for (const auto& [path, content] : server.disk->current().files) server.capacity += content.size();
  server.disk->set_capacity(server.capacity);
}

// ---- Links ----

bool Cluster::is_linked(NodeId a, NodeId b) const {
  const auto is_connected = [&](NodeId id) {
    const auto found = servers_.find(id);
    return found != servers_.end() && !found->second.is_cut_off;
  };
  return is_connected(a) && is_connected(b);
}

void Cluster::deliver(const NetworkEvent& event) {
  Server& server = servers_.at(event.to);
  if (server.replica == nullptr) return;
  switch (event.kind) {
    case NetworkEvent::Kind::kFrame:
      if (is_linked(event.from, event.to)) server.replica->on_frame(now_, event.from, event.frame);
      return;
    case NetworkEvent::Kind::kLinkUp:
      server.replica->on_link_up(now_, event.from);
      return;
    case NetworkEvent::Kind::kLinkBroken:
      server.replica->on_link_broken(now_, event.from);
      return;
  }
}

// Queues a link event for both ends of each of the server's links.
void Cluster::queue_link_events(NodeId id, NetworkEvent::Kind kind) {
  for (const auto& [other, server] : servers_) {
    if (other == id || server.replica == nullptr) continue;
    if (kind == NetworkEvent::Kind::kLinkUp && !is_linked(id, other)) continue;
    network_events_.push_back({.kind = kind, .from = id, .to = other});
    network_events_.push_back({.kind = kind, .from = other, .to = id});
  }
}

void Cluster::cut_off(NodeId id) {
  servers_.at(id).is_cut_off = true;
  queue_link_events(id, NetworkEvent::Kind::kLinkBroken);
}

void Cluster::reconnect(NodeId id) {
  servers_.at(id).is_cut_off = false;
  queue_link_events(id, NetworkEvent::Kind::kLinkUp);
}

// ---- Clients ----

RequestId Cluster::start_request(NodeId at, sim::NodeOperation operation) {
  operation.called = now_;
  operations_.push_back(std::move(operation));
  pending_.emplace(++last_request_id_, Request{.at = at, .operation = operations_.size() - 1});
  return last_request_id_;
}

void Cluster::put(NodeId at, const std::string& key, const std::string& value) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  const RequestId request_id = start_request(at, {.kind = sim::NodeOperation::Kind::kPut, .key = key, .value = value});
  servers_.at(at).replica->write(now_, request_id, {.kind = keyspace::CommandKind::kPut}, request.SerializeAsString());
}

void Cluster::get(NodeId at, const std::string& key) {
  const RequestId request_id = start_request(at, {.kind = sim::NodeOperation::Kind::kGet, .key = key});
  servers_.at(at).replica->read(now_, request_id);
}

void Cluster::change_members(NodeId at, const MemberChange& change) {
  pending_.emplace(++last_request_id_, Request{.at = at, .change = change});
  servers_.at(at).replica->change_members(now_, last_request_id_, change);
}

void Cluster::answer(RequestId request_id, sim::NodeOutcome outcome,
                     const std::function<void(sim::NodeOperation&)>& fill) {
  const auto request = pending_.extract(request_id);
  if (request.empty()) return check_.report_violation(fmt::format("request {} is answered twice", request_id));
  if (request.mapped().operation == SIZE_MAX) {
    if (outcome == sim::NodeOutcome::kDone) changes_made_.push_back(request.mapped().change);
    if (outcome == sim::NodeOutcome::kRefused) ++changes_refused_;
    return;
  }
  sim::NodeOperation& operation = operations_[request.mapped().operation];
  operation.outcome = outcome;
  operation.returned = now_;
  if (fill) fill(operation);
}

void Cluster::Server::on_write_applied(RequestId request_id, const keyspace::Reply& reply) {
  cluster->answer(request_id, sim::NodeOutcome::kDone, [&](sim::NodeOperation& operation) {
    operation.revision = reply.revision.value();
    operation.changed = reply.error == keyspace::ErrorId::kNone;
  });
}
void Cluster::Server::on_write_refused(RequestId request_id, RequestRefusal) {
  cluster->answer(request_id, sim::NodeOutcome::kRefused);
}
void Cluster::Server::on_write_unknown(RequestId request_id) {
  cluster->answer(request_id, sim::NodeOutcome::kUnknown);
}
void Cluster::Server::on_read_ready(RequestId request_id) {
  cluster->answer(request_id, sim::NodeOutcome::kDone, [&](sim::NodeOperation& operation) {
    const keyspace::KeyspaceView view(replica->keyspace());
    operation.revision = view.revision().value();
    if (const auto found = view.get(operation.key)) {
      operation.read = std::string(found->value);
      operation.mod_revision = found->mod.value();
    }
  });
}
void Cluster::Server::on_read_refused(RequestId request_id, RequestRefusal) {
  cluster->answer(request_id, sim::NodeOutcome::kRefused);
}
void Cluster::Server::on_change_done(RequestId request_id) {
  cluster->answer(request_id, sim::NodeOutcome::kDone);
}
void Cluster::Server::on_change_refused(RequestId request_id, ChangeRefusal) {
  cluster->answer(request_id, sim::NodeOutcome::kRefused);
}
void Cluster::Server::on_change_unknown(RequestId request_id) {
  cluster->answer(request_id, sim::NodeOutcome::kUnknown);
}

void Cluster::Server::on_applied(const keyspace::Effects&) {
  keyspace::Keyspace& keyspace = replica->keyspace();
  cluster->check_.note_applied(id.value(), cluster->now_, replica->raft().entry(keyspace.applied()), keyspace);
}

// ---- Replicas ----

void Cluster::Server::store(StorageJob job) {
  if (const auto* persist = std::get_if<PersistJob>(&job)) {
    // `replica` is already set, because its constructor submits no jobs.
    const raft::Raft& raft = replica->raft();
    cluster->check_.note_written(id.value(), persist->sequence, {.vote = raft.vote(), .last = raft.log().last()});
    in_flight.push_back({.sequence = persist->sequence,
                         .vote = raft.vote(),
                         .last = raft.log().last(),
                         .membership = raft.membership()});
  }
  inbox.push_back(std::move(job));
}

void Cluster::Server::send(NodeId to, env::Lane, std::string frame) {
  cluster->record_promises(*this, frame);
  if (cluster->is_linked(id, to)) cluster->network_events_.push_back({.from = id, .to = to, .frame = std::move(frame)});
}

void Cluster::Server::on_diverged(LogIndex index) {
  cluster->report_violation(*this, fmt::format("its state at {} differs from the other servers", index));
}

void Cluster::Server::on_unsupported_feature_level(uint64_t level) {
  cluster->report_violation(*this, fmt::format("unsupported feature level {}", level));
}

// ---- Observers ----

NodeId Cluster::leader() const {
  const Server* is_leader = nullptr;
  for (const auto& [id, server] : servers_) {
    if (!server.is_leader()) continue;
    if (is_leader == nullptr || is_leader->replica->raft().status().term < server.replica->raft().status().term) {
      is_leader = &server;
    }
  }
  return is_leader == nullptr ? NodeId() : is_leader->id;
}

bool Cluster::is_member(NodeId id) const {
  const NodeId is_leader = leader();
  return is_leader.is_set() && replica(is_leader).raft().membership().contains(id);
}

std::string Cluster::describe_divergence() const {
  const NodeId is_leader = leader();
  if (!is_leader.is_set()) return "nobody leads";
  const Replica& first = replica(is_leader);
  const raft::Status leading = first.raft().status();
  const Membership& membership = first.raft().membership();
  if (membership.is_joint()) return "a change of membership is under way: " + membership.describe();
  for (const Member& member : membership.members()) {
    if (member.role == MemberRole::kPromotable) return fmt::format("server {} is not a voter yet", member.id);
    const Server& server = servers_.at(member.id);
    if (server.replica == nullptr) return fmt::format("server {} is down", member.id);
    const raft::Status status = server.replica->raft().status();
    const bool follows = status.leader == is_leader && status.last == leading.last &&
                         status.durable == leading.last.index && !server.replica->is_installing() &&
                         (status.identity_proven || member.role != MemberRole::kVoter);
    if (!follows || server.replica->applied() != leading.last.index) {
      return fmt::format("server {} is {} applied {}, the leader {}", member.id, raft::describe(status),
                         server.replica->applied(), raft::describe(leading));
    }
    if (server.replica->keyspace().digest() != first.keyspace().digest()) {
      return fmt::format("server {} has another state at {}", member.id, leading.last.index);
    }
    if (server.replica->raft().membership() != membership) {
      return fmt::format("server {} has the configuration {}, the leader {}", member.id,
                         server.replica->raft().membership().describe(), membership.describe());
    }
  }
  return {};
}

std::string Cluster::lost_changes() const {
  const Membership& membership = replica(leader()).raft().membership();
  for (const MemberChange& change : changes_made_) {
    const Member* member = membership.find(change.id);
    bool is_made = member != nullptr;
    if (change.kind == MemberChangeKind::kRemove) is_made = member == nullptr;
    if (change.kind == MemberChangeKind::kPromote) is_made = is_made && member->role == MemberRole::kVoter;
    if (change.kind == MemberChangeKind::kReplace) is_made = is_made && !membership.contains(change.replaced);
    if (!is_made) {
      return fmt::format("a change of server {} was acknowledged, and the configuration is {}", change.id,
                         membership.describe());
    }
  }
  return {};
}

}  // namespace conclave::node
