#include "sim/names/suite.h"

#include <array>
#include <map>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "base/feature_levels.h"
#include "base/reasons.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/recipe.h"
#include "etcd/rpc.pb.h"
#include "sim/names/holders.h"
#include "sim/names/team.h"
#include "sim/node/node_suite.h"
#include "sim/run/swarm.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class NestedNames final : public Workload {
 public:
  // With `forces_release`, the operator uses the call that deletes a claim after one TTL.
  NestedNames(World& world, NodeCluster& cluster, bool forces_release, bool has_team, RunResult& result)
      : context_{.world = world,
                 .cluster = cluster,
                 .result = result,
                 .on_granted = [this](const NameHolder& holder) { check_exclusion(holder); }},
        cluster_(cluster),
        random_(world.decisions().generator("names")),
        forces_release_(forces_release),
        has_team_(has_team) {
    // The usual checkers know neither these clients nor their names.
    cluster.check().clear_observers();
    using enum HolderRole::Kind;
    random_.shuffle(std::span<std::string>(names_));
    const auto& [lock, tried, election, group, queue] = names_;
    // etcd's recipe waits for every older key below its name, so it gets a leaf.
    const std::string leaf = draw_name() + "/leaf";
    for (const HolderRole& role :
         std::to_array<HolderRole>({{.kind = kLock, .name = lock},
                                    {.kind = kLock, .name = lock, .is_deaf = true},
                                    {.kind = kSoleTry, .name = tried},
                                    {.kind = kElection, .name = election},
                                    {.kind = kElection, .name = election},
                                    {.kind = kElection, .name = election, .is_deaf = true},
                                    {.kind = kProducer, .name = queue},
                                    {.kind = kMember, .name = group},
                                    {.kind = random_.coin() ? kLock : kElection, .name = group},
                                    {.kind = kEtcdLock, .name = leaf},
                                    {.kind = kLock, .name = leaf}})) {
      holders_.push_back(make_holder(context_, role, random_.fork()));
    }
  }

  void start() override {
    if (random_.chance(1, 3)) crowd_batches_left_ = kCrowdBatches;
    if (!has_team_) return step();
    set_up_team(context_.world, cluster_, [this] {
      cluster_.caller() = {.certificate = kTeamApplication};
      step();
    });
  }
  void begin_liveness_phase() override { healed_at_ = context_.world.now(); }
  [[nodiscard]] std::string describe_pending_work() const override {
    for (const auto& holder : holders_) {
      if (holder->last_answered_at <= healed_at_)
        return fmt::format("{:x} waits for {}", holder->lease, holder->role.name);
    }
    return {};
  }

 private:
  // Thousands of keys below a name must not hide its claims.
  static constexpr int kCrowdBatches = 36;
  static constexpr int kKeysPerBatch = 128;

  struct Job {
    const NameHolder* holder = nullptr;
    int64_t lease = 0;
  };

  const std::string& draw_name() { return names_.at(random_.below(names_.size())); }

  void step() {
    for (const auto& holder : holders_) holder->step();
    write_beside();
    if (crowd_batches_left_ > 0 && cluster_.leader() != SIZE_MAX) add_to_crowd();
    if (healed_at_ == kNever && random_.chance(1, 20)) break_claim(*holders_[random_.below(holders_.size())]);
    if (random_.chance(1, 20)) overwrite_claim(*holders_[random_.below(holders_.size())]);
    if (random_.chance(1, 20)) delete_abandoned_claims();
    if (do_names_have_owners()) {
      delete_claim(*holders_[random_.below(holders_.size())]);
      if (random_.chance(1, 10)) race_declaration();
    }
    context_.world.scheduler().schedule(context_.world.now() + milliseconds(20), [this] { step(); });
  }

  void write_beside() {
    const size_t node = cluster_.pick_server();
    const std::string key = draw_name() + "/busy" + cluster_.next_value();
    cluster_.put(node, key, "", {}, [this, node, key](const NodeResponse&) { cluster_.erase(node, key); });
  }

  void add_to_crowd() {
    etcdserverpb::TxnRequest request;
    for (int i = 0; i < kKeysPerBatch; ++i)
      request.add_success()->mutable_request_put()->set_key(fmt::format("a/b/c/{}-{}", crowd_batches_left_, i));
    --crowd_batches_left_;
    cluster_.call(cluster_.leader(), "/etcdserverpb.KV/Txn", request, count_if_ok("batches of older keys"));
  }

  void break_claim(const NameHolder& victim) {
    if (!victim.is_working()) return;
    const size_t node = cluster_.pick_server();
    const NameHolder& other = *holders_[random_.below(holders_.size())];
    NodeCluster::CallId call = 0;
    const Credentials holders = cluster_.caller();
    if (has_team_) cluster_.caller() = {.certificate = random_.chance(1, 3) ? kTeamGuest : kTeamColleague};
    const std::string by = has_team_ ? " broken by " + cluster_.caller().certificate : " broken";
    if (victim.role.kind != HolderRole::Kind::kEtcdLock && random_.chance(1, 4)) {
      // The other one may be waiting, and be granted its claim in the middle of the break.
      v1::BreakSession request;
      request.set_session(random_.coin() || other.lease <= 0 ? victim.lease : other.lease);
      call = cluster_.call(node, "/conclave.v1.Sessions/Break", request, count_if_ok("sessions" + by));
    } else if (victim.role.kind == HolderRole::Kind::kElection && other.role.name == victim.role.name) {
      v1::BreakTerm request;
      request.set_name(victim.role.name);
      request.set_token(victim.token);
      request.set_to(other.lease);
      call = cluster_.call(node, "/conclave.v1.Elections/Break", request, count_if_ok("terms" + by));
    } else {
      // ForceRelease has the same two fields.
      v1::BreakLock request;
      request.set_name(victim.role.name);
      request.set_token(victim.token);
      const bool listens = !victim.role.is_deaf && victim.role.kind != HolderRole::Kind::kEtcdLock;
      call = cluster_.call(node, forces_release_ ? "/conclave.v1.Locks/ForceRelease" : "/conclave.v1.Locks/Break",
                           request, count_if_ok((listens ? "willing holders" : "deaf holders") + by));
    }
    cluster_.caller() = holders;
    context_.world.scheduler().schedule(context_.world.now() + random_.exponential(seconds(10)),
                                        [this, call] { cluster_.cancel(call); });
  }

  // Saves the claim's key without its lease, as an editor of keys does.
  void overwrite_claim(const NameHolder& victim) {
    const size_t node = cluster_.pick_server();
    if (!victim.is_working() || cluster_.service(node) == nullptr) return;
    etcdserverpb::PutRequest request;
    request.set_key(coordination::claim_key(victim.role.name, LeaseId(victim.lease)));
    // A put that comes after the release must not create the key.
    request.set_ignore_value(true);
    ++context_.result.counts["puts of claims"];
    if (victim.role.kind == HolderRole::Kind::kEtcdLock)
      overwritten_[request.key()] = {.holder = &victim, .lease = victim.lease};
    cluster_.call(node, "/etcdserverpb.KV/Put", request, count_if_ok("leases taken away"));
  }

  // The level only rises, so whatever is sent from now on meets its rules.
  [[nodiscard]] bool do_names_have_owners() {
    const size_t leader = cluster_.leader();
    return leader != SIZE_MAX && cluster_.server(leader)->replica()->feature_level() >= kNameOwnersFeatureLevel;
  }

  // The victim need not hold anything yet, so the delete also reaches servers that have not seen its grant.
  void delete_claim(const NameHolder& victim) {
    if (victim.role.kind == HolderRole::Kind::kEtcdLock || victim.lease == 0) return;
    const bool is_member = victim.role.kind == HolderRole::Kind::kMember;
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(is_member ? fmt::format("{}/m{}", victim.role.name, victim.lease)
                              : coordination::claim_key(victim.role.name, LeaseId(victim.lease)));
    if (is_member || random_.coin()) request.set_range_end(request.key() + '\1');
    cluster_.call(cluster_.pick_server(), "/etcdserverpb.KV/DeleteRange", request,
                  [this, key = request.key()](const NodeResponse& answer) {
                    context_.result.counts["deletes refused"] += answer.reason == reason::kNameTaken ? 1 : 0;
                    if (answer.is_ok() && parse_answer<etcdserverpb::DeleteRangeResponse>(answer.message).deleted() > 0)
                      cluster_.check().report_violation(fmt::format("a delete has taken {} from its session", key));
                  });
  }

  // Stores a record and declares a queue over it, on two servers at once. At most one of the two may succeed.
  void race_declaration() {
    const std::string name = "a/raced" + cluster_.next_value();
    const auto on_answer = [this, name, successes = std::make_shared<int>(0)](const char* winner) {
      return [this, name, successes, winner](const NodeResponse& answer) {
        if (!answer.is_ok()) return;
        ++context_.result.counts[winner];
        if (++*successes == 2) cluster_.check().report_violation(fmt::format("the queue {} has taken a record", name));
      };
    };
    v1::CreateQueue request;
    request.set_name(name);
    cluster_.call(cluster_.pick_server(), "/conclave.v1.Queues/Create", request, on_answer("races won by the queue"));
    const std::string key = name + (random_.coin() ? "/record" : ".dead/record");
    context_.world.scheduler().schedule(context_.world.now() + random_.exponential(milliseconds(10)),
                                        [this, key, done = on_answer("races won by the put")] {
                                          cluster_.put(cluster_.pick_server(), key, "", {}, done);
                                        });
  }

  // An etcd client's claim without a lease stays, so the operator deletes it once that client has stopped.
  void delete_abandoned_claims() {
    for (const auto& [key, job] : std::map(overwritten_)) {
      if (job.holder->lease == job.lease) continue;
      cluster_.erase(cluster_.pick_server(), key, [this, deleted = key](const NodeResponse& answer) {
        if (answer.is_ok()) overwritten_.erase(deleted);
      });
    }
  }

  NodeCluster::Done count_if_ok(const std::string& what) {
    return [this, what](const NodeResponse& answer) { context_.result.counts[what] += answer.is_ok() ? 1 : 0; };
  }

  // No break excuses an overlap.
  void check_exclusion(const NameHolder& granted) {
    ++context_.result.counts["grants"];
    const auto holds = [](const NameHolder& each) {
      return each.is_working() && each.role.kind != HolderRole::Kind::kMember;
    };
    for (const auto& other : holders_) {
      if (other.get() == &granted || other->role.name != granted.role.name || !holds(granted) || !holds(*other))
        continue;
      cluster_.check().report_violation(
          fmt::format("{} has two holders, with the tokens {} and {}", granted.role.name, other->token, granted.token));
    }
  }

  const NameHolder::Context context_;
  NodeCluster& cluster_;
  Random random_;
  const bool forces_release_;
  const bool has_team_;
  std::array<std::string, 5> names_{"a", "a/b", "a/b/c", "a/b/d", "a/e"};
  std::vector<std::unique_ptr<NameHolder>> holders_;
  std::map<std::string, Job> overwritten_;  // by the claim's key
  int crowd_batches_left_ = 0;
  Instant healed_at_ = kNever;
};

RunResult run_names(RunContext& context) {
  SwarmLimits limits = SwarmLimits::everything();
  limits.allowed[FaultKind::kDriftBeyondBound] = false;
  const SwarmParameters parameters = draw_swarm_parameters(
      context.seed, {.nodes_min = 3, .nodes_max = 5, .allowed = limits.allowed, .unbounded_damage_percent = 0});
  NodeKnobs knobs;
  knobs.storage.segment_bytes = uint64_t{1} << 20;
  knobs.replica.snapshot_threshold_bytes = uint64_t{128} << 10;
  knobs.workloads.push_back(workload<NestedNames>(context.setting("force-release", 0) != 0, context.seed % 3 == 1));
  if (context.seed % 3 == 0) knobs.rolling_upgrade_after = context.time / 2;
  return run_workloads(context, parameters, knobs, std::nullopt);
}

}  // namespace

void add_names_suite() {
  add_suite({.name = "names",
             .description = "nested names of locks, elections, groups and queues, and breaks of deaf holders",
             .run = &run_names,
             .coverage_mark_files = {"src/coordination/inspection/"},
             .expected_counts = {"batches of older keys", "clashes refused", "deaf holders broken", "leases taken away",
                                 "puts of claims", "tasks put", "terms broken", "willing holders broken",
                                 "deaf holders broken by deploy", "terms broken by deploy",
                                 "willing holders broken by guest", "sessions broken", "sessions broken by deploy",
                                 "deletes refused", "races won by the put", "races won by the queue"},
             .default_last_seed = 100});
}

}  // namespace conclave::sim
