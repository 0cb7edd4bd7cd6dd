#include "sim/region/region.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "api/service.h"
#include "base/assert.h"
#include "base/random.h"
#include "coordination/common/command_builder.h"
#include "keyspace/snapshot.h"
#include "node/membership/placement.h"
#include "node/replica.h"
#include "raft/testing/durable.h"

namespace conclave::sim {
namespace {

constexpr GroupId kRegionGroup{1};

api::AccessOptions seeded_access_options(uint64_t seed) {
  api::AccessOptions options{.password_cost = 4};
  options.random_bytes = [random = std::make_shared<Random>(seed)](size_t count) {
    std::string bytes(count, '\0');
    for (char& byte : bytes) byte = static_cast<char>(random->next());
    return bytes;
  };
  return options;
}

// Returns the log of a prepared directory: empty, behind a snapshot.
raft::DurableState log_after(LogIndex index) {
  raft::DurableState log;
  log.group = kRegionGroup;
  log.vote = {.term = Term(2), .incarnation = Incarnation(1)};
  log.commit = index;
  log.snapshot.last = {.term = Term(2), .index = index};
  for (size_t server = 0; server <= Region::kStandby; ++server) {
    log.snapshot.membership.set({.id = Region::member_of(server),
                                 .role = server == Region::kStandby ? MemberRole::kLearner : MemberRole::kVoter,
                                 .incarnation = Incarnation(1)});
  }
  return log;
}

// No run is long enough for a snapshot, so the log only grows.
void persist(const wal::Batch& batch, raft::DurableState& log) {
  for (const wal::Operation& operation : batch.operations()) {
    if (operation.kind == wal::ChangeKind::kEntries) {
      log.entries.erase(log.entries.lower_bound(operation.index), log.entries.end());
      log.entries[operation.index] = {
          .index = operation.index, .term = operation.term, .type = operation.type, .payload = operation.payload};
    } else if (operation.kind == wal::ChangeKind::kVote) {
      log.vote = {.term = operation.term,
                  .candidate = NodeId(operation.candidate),
                  .incarnation = Incarnation(operation.incarnation),
                  .has_promised_not_to_vote = operation.has_promised_not_to_vote};
    } else {
      ASSERT(operation.kind == wal::ChangeKind::kCommit);
      log.commit = std::max(log.commit, operation.index);
    }
  }
}

}  // namespace

void RegionCall::send_request(const std::string& message) {
  if (!has_ended_) handler_->on_message(message);
}

void RegionCall::cancel() {
  if (!std::exchange(has_ended_, true)) handler_->on_cancel();
}

std::string save_state(keyspace::Keyspace& keyspace) {
  keyspace::SnapshotReader reader(keyspace);
  std::string saved;
  while (!reader.read(saved)) {
  }
  return saved;
}

std::unique_ptr<keyspace::Keyspace> load_state(const std::string& saved) {
  auto keyspace = std::make_unique<keyspace::Keyspace>();
  keyspace::SnapshotLoader loader(*keyspace);
  const bool is_loaded = loader.feed(saved) && loader.finish();
  ASSERT(is_loaded);
  return keyspace;
}

struct Region::Server final : node::ReplicaHost, api::Waiter {
  Server(Region& owner, size_t number) : region(owner), index(number) {}

  void store(node::StorageJob job) override {
    if (auto* write = std::get_if<node::PersistJob>(&job)) writes.push_back(std::move(*write));
  }
  void send(NodeId to, env::Lane, std::string frame) override {
    region.frames_.push_back({.from = index, .to = to.value() - 1, .bytes = std::move(frame)});
  }
  void on_applied(node::RequestId /*id*/, const keyspace::Reply& /*reply*/) override {}
  void on_refused(node::RequestId /*id*/, keyspace::ErrorId /*error*/) override {}
  void on_diverged(LogIndex) override { UNREACHABLE(); }
  void on_unsupported_feature_level(uint64_t) override { UNREACHABLE(); }

  Region& region;
  const size_t index;
  Instant cut_off_until{};
  BootNumber boot;
  raft::DurableState log;
  std::vector<node::PersistJob> writes;
  std::unique_ptr<node::Replica> replica;
  std::unique_ptr<api::Service> service;
};

Region::Region(env::Clock& clock, std::string saved, uint64_t seed, keyspace::ClusterHistory history)
    : clock_(clock),
      saved_(std::move(saved)),
      seed_(seed),
      history_(history.id == 0 ? keyspace::ClusterHistory{.id = seed | 1} : history) {
  for (size_t index = 0; index <= kStandby; ++index)
    start(*servers_.emplace_back(std::make_unique<Server>(*this, index)));
}

void Region::start(Server& server) {
  std::unique_ptr<keyspace::Keyspace> state = load_state(saved_);
  if (server.boot == BootNumber()) server.log = log_after(state->applied());
  node::ReplicaOptions options;
  options.raft.group = kRegionGroup;
  options.raft.self = member_of(server.index);
  options.raft.seed = seed_ + server.index + server.boot.value() * (kStandby + 1);
  options.raft.boot = server.boot = server.boot.next();
  server.replica = std::make_unique<node::Replica>(options, server.log.recover(), std::move(state), server);
  api::ServiceOptions service{.cluster = ClusterId(history_.id),
                              .generation = [this] { return history_.generation; },
                              .self = options.raft.self,
                              .seed = options.raft.seed};
  service.access = seeded_access_options(options.raft.seed);
  server.service = std::make_unique<api::Service>(std::move(service), *server.replica, clock_);
  server.replica->set_clients(*server.service);
  server.replica->start(clock_.now());
}

void Region::crash(size_t server) {
  idle_workers_.excuse_until(clock_.now());
  std::erase_if(calls_, [server](const std::shared_ptr<RegionCall>& call) {
    if (call->server_ != server) return false;
    call->cancel();
    call->handler_.reset();
    return true;
  });
  servers_[server]->service.reset();
  servers_[server]->replica.reset();
  servers_[server]->writes.clear();
  start(*servers_[server]);
}

Region::~Region() {
  for (const std::shared_ptr<RegionCall>& call : calls_) {
    call->cancel();
    call->handler_.reset();
  }
}

void Region::step() {
  const Instant now = clock_.now();
  idle_workers_.look(now, keyspace::KeyspaceView(newest_keyspace()));
  for (const Frame& frame : std::exchange(frames_, {})) {
    if (now < std::max(servers_[frame.from]->cut_off_until, servers_[frame.to]->cut_off_until)) continue;
    servers_[frame.to]->replica->on_frame(now, member_of(frame.from), frame.bytes);
  }
  for (const std::unique_ptr<Server>& server : servers_) {
    for (const node::PersistJob& write : std::exchange(server->writes, {})) {
      persist(write.batch, server->log);
      server->replica->on_storage(now, node::WritePersisted{.group = kRegionGroup, .sequence = write.sequence});
    }
    // The checks and the backups read the state between steps, so no command may be left half applied.
    do {
      server->replica->tick(now);
      server->replica->flush(now);
      if (server->service->has_low_priority_work()) server->service->run_low_priority_work();
      server->service->turn_end(now);
    } while (server->replica->keyspace().is_busy());
  }
  std::erase_if(calls_, [](const std::shared_ptr<RegionCall>& call) {
    if (call->has_ended_) call->handler_.reset();
    return call->has_ended_;
  });
}

bool Region::make_standby_a_spare() {
  node::Replica& replica = *servers_[kStandby]->replica;
  if (replica.is_spare(member_of(kStandby)) || replica.upkeep().record().swap_count > 0) return true;
  if (replica.feature_level() < node::kUpkeepFeatureLevel) return false;
  // The API makes a spare only of a new member.
  api::ReplicaRequests& requests = servers_[kStandby]->service->context().requests();
  replica.write(clock_.now(), requests.register_waiter(*servers_[kStandby]), {.kind = keyspace::CommandKind::kInternal},
                coordination::CommandBuilder()
                    .put_record(node::replica_record_key(member_of(kStandby)), node::kSpareRecordValue, {})
                    .build());
  return false;
}

std::optional<std::string> Region::find_disagreement(size_t server) {
  api::Service& service = *servers_[server]->service;
  return service.has_work() ? std::nullopt : service.find_disagreement();
}

void Region::cut_off(size_t server, Instant until) {
  servers_[server]->cut_off_until = until;
  idle_workers_.excuse_until(until);
}

std::shared_ptr<RegionCall> Region::open(size_t server, std::string_view path, bool is_root) {
  const std::shared_ptr<RegionCall> call = calls_.emplace_back(std::make_shared<RegionCall>(path, server, is_root));
  call->handler_ = servers_[server]->service->open(*call);
  return call;
}

std::shared_ptr<RegionCall> Region::call(size_t server, std::string_view path, const std::string& request,
                                         bool is_root) {
  std::shared_ptr<RegionCall> opened = open(server, path, is_root);
  opened->send_request(request);
  if (!opened->has_ended_) opened->handler_->on_half_close();
  return opened;
}

keyspace::Keyspace& Region::keyspace(size_t server) {
  return servers_[server]->replica->keyspace();
}

keyspace::Keyspace& Region::newest_keyspace() {
  const auto applied = [](const std::unique_ptr<Server>& server) { return server->replica->applied(); };
  return (*std::ranges::max_element(servers_, {}, applied))->replica->keyspace();
}

}  // namespace conclave::sim
