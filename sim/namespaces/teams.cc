#include "sim/namespaces/teams.h"

#include <array>
#include <memory>
#include <utility>

#include "api/admission/fair_writes.h"
#include "conclave/v1/auth.pb.h"
#include "conclave/v1/namespaces.pb.h"
#include "conclave/v1/schedule.pb.h"
#include "conclave/v1/session.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::sim {
namespace {

using keyspace::GrpcCode;
using std::chrono::milliseconds;

constexpr auto kTeams = std::to_array<std::string_view>({"greedy", "flood", "quiet"});
constexpr size_t kSetupStepsPerTeam = 3;
constexpr Duration kTeamCallTimeout = std::chrono::seconds(8);
constexpr uint64_t kWritesPerWindow = Teams::kWindowBytes / api::FairWrites::kWriteOverheadBytes;
constexpr uint64_t kBurstWrites = 12 * kWritesPerWindow;
// One window is ahead of the quiet team's write, and the others allow for what is applied together with it.
constexpr uint64_t kWritesAheadMax = 4 * kWritesPerWindow;
constexpr std::string_view kPutPath = "/etcdserverpb.KV/Put";
constexpr std::string_view kGrantPath = "/etcdserverpb.Lease/LeaseGrant";
constexpr uint64_t kGreedySchedules = 3;

etcdserverpb::PutRequest put_request(const std::string& key, size_t value_bytes) {
  etcdserverpb::PutRequest request;
  request.set_key(key);
  request.set_value(std::string(value_bytes, NodeCheck::kRepeatableValuePrefix));
  return request;
}

etcdserverpb::LeaseGrantRequest grant_request(LeaseId lease) {
  etcdserverpb::LeaseGrantRequest request;
  request.set_id(lease.value());
  request.set_ttl(3);
  return request;
}

bool is_refused_for_space(const net::GrpcStatus& status) {
  return status.message == keyspace::error_text(keyspace::ErrorId::kNoSpace) ||
         (status.reason == "NO_SPACE" && !status.message.contains("disk"));
}

}  // namespace

Teams::Teams(World& world, NodeCluster& cluster, bool is_fault_free, RunResult& result)
    : world_(world),
      cluster_(cluster),
      is_fault_free_(is_fault_free),
      result_(result),
      random_(world.decisions().generator("namespaces.teams")),
      limits_{.stored_bytes = static_cast<int64_t>(9000 + random_.below(10'000)),
              .sessions = static_cast<int64_t>(1 + random_.below(4)),
              .leases = static_cast<int64_t>(1 + random_.below(4))},
      write_rate_(random_.coin() ? 0 : 1000 + random_.below(4000)),
      limits_check_(cluster.check(), "greedy", limits_, is_fault_free ? write_rate_ : 0),
      flood_writes_done_(world.size()) {}

void Teams::after(Duration mean, Callback callback) {
  if (cluster_.are_workloads_done()) return;
  world_.scheduler().schedule(world_.now() + random_.exponential(mean), std::move(callback));
}

void Teams::call(size_t node, std::string_view team, std::string_view path, const NodeCluster::Request& request,
                 Done done) {
  struct Pending {
    Done done;
    LogIndex applied;
  };
  const auto pending = std::make_shared<Pending>(Pending{.done = std::move(done)});
  const auto end = [pending](const net::GrpcStatus& status) {
    if (pending->done) std::exchange(pending->done, {})({.status = status, .applied = pending->applied});
  };
  const auto give_up = [end] { end({.code = static_cast<uint32_t>(GrpcCode::kUnavailable), .message = "no answer"}); };
  ServiceHost* const service = cluster_.service(node);
  if (service == nullptr || world_.machine(node).gate.is_frozen()) return after(milliseconds(20), give_up);
  world_.scheduler().schedule(world_.now() + kTeamCallTimeout, give_up);
  ++result_.operations_attempted;
  const NodeCluster::CallId id = cluster_.next_call_id();
  service->open(id, {.path = std::string(path),
                     .credentials = {.certificate = std::string(team), .is_local = team.empty()},
                     .on_message = [pending](const std::string&, LogIndex applied) { pending->applied = applied; },
                     .on_finish =
                         [this, end](const net::GrpcStatus& status) {
                           if (status.ok()) ++result_.operations_acknowledged;
                           end(status);
                         },
                     .on_broken = give_up});
  service->send(id, request.SerializeAsString());
  service->half_close(id);
}

// ---- The operator ----

void Teams::set_up(size_t step) {
  const auto send = [this, step](std::string_view path, const NodeCluster::Request& request) {
    call(cluster_.pick_server(), {}, path, request, [this, step](const Answer& answer) {
      if (answer.status.ok() || answer.status.message.contains("already")) return set_up(step + 1);
      after(milliseconds(50), [this, step] { set_up(step); });
    });
  };
  if (step > kTeams.size() * kSetupStepsPerTeam) {
    create_schedule(0);
    run_flood();
    return run_quiet();
  }
  if (step == kTeams.size() * kSetupStepsPerTeam) {
    v1::InitAuth request;
    request.set_password("password");
    return send("/conclave.v1.Auth/Init", request);
  }
  const std::string team(kTeams.at(step / kSetupStepsPerTeam));
  if (step % kSetupStepsPerTeam == 0) {
    v1::CreateNamespace request;
    request.set_name(team);
    if (team == "greedy") {
      request.mutable_limits()->set_stored_bytes(static_cast<uint64_t>(limits_.stored_bytes));
      request.mutable_limits()->set_sessions(static_cast<uint64_t>(limits_.sessions));
      request.mutable_limits()->set_leases(static_cast<uint64_t>(limits_.leases));
      request.mutable_limits()->set_written_bytes_per_second(write_rate_);
    }
    send("/conclave.v1.Namespaces/Create", request);
  } else if (step % kSetupStepsPerTeam == 1) {
    etcdserverpb::AuthUserAddRequest request;
    request.set_name(team);
    request.mutable_options()->set_no_password(true);
    send("/etcdserverpb.Auth/UserAdd", request);
  } else {
    etcdserverpb::AuthUserGrantRoleRequest request;
    request.set_user(team);
    request.set_role(team);
    send("/etcdserverpb.Auth/UserGrantRole", request);
  }
}

// ---- The greedy team ----

// Together they would write more than most rates allow.
void Teams::create_schedule(uint64_t number) {
  if (number == kGreedySchedules) return run_greedy();
  v1::CreateSchedule request;
  request.set_name(fmt::format("greedy/s{}", number));
  request.mutable_settings()->set_expression("@every 1s");
  request.mutable_settings()->set_queue("greedy/jobs");
  request.mutable_settings()->set_allow_overlap(true);
  request.mutable_settings()->set_value(std::string(900, NodeCheck::kRepeatableValuePrefix));
  call(cluster_.pick_server(), "greedy", "/conclave.v1.Schedules/Create", request,
       [this, number](const Answer&) { create_schedule(number + 1); });
}

// Root puts a key, which no quota refuses. Then several transactions at once each delete it, and put another.
void Teams::trade(size_t node) {
  const uint64_t number = cluster_.next_call_id();
  const auto put_of = [number](int copy) { return put_request(fmt::format("greedy/8/{:08}-{}", number, copy), 700); };
  call(node, {}, kPutPath, put_of(0), [this, node, number, put_of](const Answer&) {
    for (int copy = 1; copy <= 4; ++copy) {
      etcdserverpb::TxnRequest request;
      request.add_success()->mutable_request_delete_range()->set_key(put_of(0).key());
      const etcdserverpb::PutRequest& put = *request.add_success()->mutable_request_put() = put_of(copy);
      grow(node, "/etcdserverpb.KV/Txn", request, keyspace::Usage::of_key(put.key(), put.value().size()), number);
    }
  });
}

void Teams::run_greedy() {
  after(milliseconds(100), [this] { run_greedy(); });
  const size_t node = cluster_.pick_server();
  const uint64_t percent = random_.below(100);
  if (percent < 8) {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(fmt::format("greedy/{}", 2 * random_.below(5)));
    request.set_range_end("greedy0");
    return give_back(node, "/etcdserverpb.KV/DeleteRange", request);
  }
  if (percent < 14) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(last_greedy_lease_);
    return give_back(node, "/etcdserverpb.Lease/LeaseRevoke", request);
  }
  if (percent >= 88) return trade(node);
  // Several at once, so that the server must count what is in flight.
  for (uint64_t count = 1 + random_.below(6); count > 0; --count) {
    const LeaseId id = cluster_.next_lease();
    if (percent < 30) {
      last_greedy_lease_ = id.value();
      grow(node, kGrantPath, grant_request(id), {.leases = 1});
    } else if (percent < 45) {
      v1::OpenSession request;
      request.set_session(id.value());
      request.set_secret("0123456789abcdef");
      request.set_ttl_ms(3000);
      grow(node, "/conclave.v1.Sessions/Open", request, {.sessions = 1});
    } else {
      const auto request = put_request(fmt::format("greedy/{}/{:08}", random_.below(10), id.value()), 300);
      grow(node, kPutPath, request, keyspace::Usage::of_key(request.key(), request.value().size()));
    }
  }
}

void Teams::grow(size_t node, std::string_view path, const NodeCluster::Request& request, const keyspace::Usage& growth,
                 uint64_t traded_key) {
  if (cluster_.service(node) == nullptr) return;
  LimitsCheck::Write write{
      .server = node,
      .call = cluster_.next_call_id(),
      .sent_at = world_.now(),
      .applied_when_sent = cluster_.server(node)->replica()->keyspace().applied(),
      .cost = api::FairWrites::kWriteOverheadBytes + (growth.keys > 0 ? request.ByteSizeLong() : 0),
      .growth = growth,
      .traded_key = traded_key};
  call(node, "greedy", path, request, [this, write, path](const Answer& answer) mutable {
    if (is_refused_for_space(answer.status)) ++result_.counts[fmt::format("refused by a limit: {}", path)];
    if (!answer.status.ok()) return;
    ++result_.counts[fmt::format("within a limit: {}", path)];
    write.answered_at = world_.now();
    write.index = answer.applied;
    limits_check_.note_write(write);
  });
}

void Teams::give_back(size_t node, std::string_view path, const NodeCluster::Request& request) {
  call(node, "greedy", path, request, [this, path](const Answer& answer) {
    const bool is_overloaded = answer.status.code == static_cast<uint32_t>(GrpcCode::kResourceExhausted);
    if (is_refused_for_space(answer.status) || (is_fault_free_ && is_overloaded))
      cluster_.check().report_violation(fmt::format("{} was refused: {}", path, answer.status.message));
  });
}

// ---- The flood and the quiet team ----

void Teams::run_flood() {
  const size_t node = cluster_.pick_server();
  const auto left = std::make_shared<uint64_t>(kBurstWrites);
  for (uint64_t i = 0; i < kBurstWrites; ++i) {
    call(node, "flood", kPutPath, put_request(fmt::format("flood/{}", i % 8), 1),
         [this, node, left](const Answer& answer) {
           if (answer.status.ok()) ++flood_writes_done_[node];
           if (--*left == 0) after(milliseconds(700), [this] { run_flood(); });
         });
  }
  const uint64_t floods_before = flood_writes_done_[node];
  call(node, "quiet", kPutPath, put_request("quiet/behind", 1), [this, node, floods_before](const Answer& answer) {
    if (answer.status.ok()) check_not_starved(node, floods_before);
  });
}

void Teams::reach_for(LeaseId lease) {
  const Done done = [this, lease](const Answer& answer) {
    if (answer.status.ok())
      cluster_.check().report_violation(fmt::format("the flood got the lease {} of the quiet team", lease));
    if (answer.status.code == static_cast<uint32_t>(GrpcCode::kPermissionDenied))
      ++result_.counts["leases kept from another team"];
  };
  const size_t node = cluster_.pick_server();
  if (random_.coin()) {
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(lease.value());
    return call(node, "flood", "/etcdserverpb.Lease/LeaseRevoke", request, done);
  }
  etcdserverpb::PutRequest request = put_request("flood/leased", 1);
  request.set_lease(lease.value());
  call(node, "flood", kPutPath, request, done);
}

void Teams::check_not_starved(size_t node, uint64_t floods_before) {
  ++result_.counts["bursts overtaken"];
  // After a change of the leader, the writes that it had received come first, and the others are sent again.
  const uint64_t ahead = flood_writes_done_[node] - floods_before;
  if (is_fault_free_ && ahead > kWritesAheadMax)
    cluster_.check().report_violation(fmt::format("the quiet team waited for {} writes of the flood", ahead));
}

void Teams::run_quiet() {
  std::erase_if(servers_awaiting_liveness_, [this](size_t each) { return !cluster_.is_voter(each); });
  const size_t node = servers_awaiting_liveness_.empty() ? cluster_.pick_server() : *servers_awaiting_liveness_.begin();
  const Done done = [this, node](const Answer& answer) {
    if (answer.status.ok()) servers_awaiting_liveness_.erase(node);
    const bool is_overloaded = answer.status.code == static_cast<uint32_t>(GrpcCode::kResourceExhausted);
    if (is_refused_for_space(answer.status) || (is_fault_free_ && is_overloaded))
      cluster_.check().report_violation(fmt::format("the quiet team was refused: {}", answer.status.message));
    after(milliseconds(100), [this] { run_quiet(); });
  };
  if (random_.chance(1, 4)) {
    const LeaseId lease = cluster_.next_lease();
    // Often at once, so that the server that is asked does not know the lease yet.
    after(random_.coin() ? milliseconds(1) : milliseconds(200), [this, lease] { reach_for(lease); });
    return call(node, "quiet", kGrantPath, grant_request(lease), done);
  }
  // Drawn first, because compilers evaluate a call's arguments in different orders.
  const uint64_t size = random_.below(100);
  call(node, "quiet", kPutPath, put_request(fmt::format("quiet/{}", random_.below(20)), size), done);
}

void Teams::begin_liveness_phase() {
  for (size_t node = 0; node < world_.size(); ++node) servers_awaiting_liveness_.insert(node);
}

std::string Teams::check_at_end() {
  result_.counts["scheduled runs"] += limits_check_.scheduled_runs();
  return {};
}

std::string Teams::describe_pending_work() const {
  if (servers_awaiting_liveness_.empty()) return {};
  return fmt::format("the quiet team cannot write through server {}",
                     SimNetwork::id_of(*servers_awaiting_liveness_.begin()));
}

}  // namespace conclave::sim
