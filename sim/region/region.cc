#include "sim/region/region.h"

#include <algorithm>
#include <utility>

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

struct Region::Server final : node::testing::InMemoryServer, api::Waiter {
  void on_applied(node::RequestId /*id*/, const keyspace::Reply& /*reply*/) override {}
  void on_refused(node::RequestId /*id*/, keyspace::ErrorId /*error*/) override {}

  Instant cut_off_until{};
  std::unique_ptr<api::Service> service;
};

Region::Region(env::Clock& clock, std::string saved, uint64_t seed, keyspace::ClusterHistory history)
    : clock_(clock),
      saved_(std::move(saved)),
      seed_(seed),
      history_(history.id == 0 ? keyspace::ClusterHistory{.id = seed | 1} : history) {
  for (size_t index = 0; index <= kStandby; ++index) {
    Server& server = *servers_.emplace_back(std::make_unique<Server>());
    server.id = member_of(index);
    server.network = &frames_;
    start(server);
  }
}

void Region::start(Server& server) {
  std::unique_ptr<keyspace::Keyspace> state = load_state(saved_);
  if (server.boot == BootNumber()) server.durable = log_after(state->applied());
  const uint64_t seed = seed_ + index_of(server.id) + server.boot.value() * (kStandby + 1);
  server.boot = server.boot.next();
  server.make_replica({}, seed, server.durable.recover(), std::move(state));
  api::ServiceOptions service{.cluster = ClusterId(history_.id),
                              .generation = [this] { return history_.generation; },
                              .self = server.id,
                              .seed = seed};
  service.access = seeded_access_options(seed);
  server.service = std::make_unique<api::Service>(std::move(service), *server.replica, clock_);
  server.replica->set_clients(*server.service);
  server.replica->start(clock_.now());
}

void Region::crash(size_t server) {
  faults_end_at_ = std::max(faults_end_at_, clock_.now());
  std::erase_if(calls_, [server](const std::shared_ptr<RegionCall>& call) {
    if (call->server_ != server) return false;
    call->cancel();
    call->handler_.reset();
    return true;
  });
  servers_[server]->service.reset();
  servers_[server]->crash();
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
  const keyspace::KeyspaceView view(newest_keyspace());
  idle_workers_.excuse_until(faults_end_at_);
  idle_workers_.look(now, view);
  attempts_violation_ += attempts_.look(view, crashes_excused_for_ && now > faults_end_at_ + *crashes_excused_for_);
  for (const node::testing::SentFrame& frame : std::exchange(frames_, {})) {
    const Server& to = *servers_[index_of(frame.to)];
    if (now < std::max(servers_[index_of(frame.from)]->cut_off_until, to.cut_off_until)) continue;
    to.replica->on_frame(now, frame.from, frame.bytes);
  }
  for (const std::unique_ptr<Server>& server : servers_) {
    server->finish_pending_writes(now);
    // The checks and the backups read the state between steps, so no command may be left half applied.
    do {
      server->turn(now);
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
  if (replica.is_spare(member_of(kStandby)) || replica.membership_controller().record().swap_count > 0) return true;
  if (replica.is_below_floor()) return false;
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
  faults_end_at_ = std::max(faults_end_at_, until);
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
