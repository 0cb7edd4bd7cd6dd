#include "sim/spares/suite.h"

#include <algorithm>
#include <array>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "sim/run/runner.h"
#include "sim/run/swarm.h"
#include "sim/spares/operator.h"
#include "wal/log.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

constexpr Duration kReplacedSilenceMax = 60s;
// The last deaths must be made up for, and all machines rebooted once more. A permit of a dead machine must run out.
constexpr Duration kFullStrengthTimeMax = 6min;

// The machines are the voters, then the spares, and last a replica in another region. With zones, each has its own,
// except that the last spare shares that of the first voter.
class SparesScenario {
 public:
  SparesScenario(RunContext& context, const ChangeKnobs& change, RunResult& result)
      : context_(context),
        result_(result),
        random_(context.seed),
        voters_(random_.chance(1, 3) ? 5 : 3),
        spares_(2 + random_.below(2)),
        rules_{.voters = voters_,
               .replica = voters_ + spares_,
               .replace_after = 5s * (1 + random_.below(3)),
               .planned_stop = 15s,
               .knows_every_fault = true},
        knobs_(draw_knobs(change)),
        world_(fault_free_parameters(context.seed, knobs_.is_spare.size()), *context.decisions),
        cluster_(world_, knobs_, false, result),
        operator_(world_, cluster_, rules_, result) {}

  void run() {
    const Instant begun = world_.now();
    cluster_.install();
    cluster_.start_clients();
    operator_.start();
    if (!run_until(world_.now() + 30s, [this] { return operator_.is_set_up(); }))
      cluster_.check().report_violation("the spares cannot be added without any fault");
    inject_fault();
    run_until(world_.now() + context_.time, [] { return false; });
    heal();
    if (!run_until(world_.now() + kFullStrengthTimeMax, [this] { return operator_.describe_pending_work().empty(); })) {
      result_.verdict = Verdict::kLiveness;
      result_.message = operator_.describe_pending_work();
    }
    if (std::string wrong = has_failed() ? cluster_.check().violation() : cluster_.check_history(); !wrong.empty()) {
      result_.verdict = Verdict::kSafety;
      result_.message = std::move(wrong);
    }
    result_.parameters = fmt::format("voters={} spares={} zones={} replace-after={}ms", voters_, spares_,
                                     !knobs_.zones.empty(), to_milliseconds(rules_.replace_after));
    result_.simulated_time = world_.now() - begun;
    result_.digest = world_.digest().value();
    result_.events = world_.scheduler().events_run();
  }

 private:
  NodeKnobs draw_knobs(const ChangeKnobs& change) {
    NodeKnobs knobs;
    knobs.is_spare.assign(voters_ + spares_ + 1, true);
    std::fill_n(knobs.is_spare.begin(), voters_, false);
    if (random_.chance(2, 3)) {
      for (size_t node = 0; node < knobs.is_spare.size(); ++node) knobs.zones.push_back(fmt::format("zone{}", node));
      knobs.zones[voters_ + spares_ - 1] = knobs.zones[0];
    }
    knobs.replica.replaced_voter_silence_max = kReplacedSilenceMax;
    knobs.replica.snapshot_threshold_bytes = 16'384;
    knobs.storage.segment_bytes = wal::kSegmentBytesMin;
    knobs.replica.batch_bytes_max = knobs.replica.raft.bytes_per_message_max = knobs.storage.segment_bytes / 4;
    knobs.clients = knobs.lock_clients = 2;
    knobs.lease_clients = knobs.watchers = 1;
    knobs.mean_think_time = 300ms;
    if (change) change(knobs);
    return knobs;
  }

  void after(Duration delay, Callback step) { world_.scheduler().schedule(world_.now() + delay, std::move(step)); }
  [[nodiscard]] bool has_failed() { return !cluster_.check().violation().empty(); }

  bool run_until(Instant end, const std::function<bool()>& is_done) {
    while (world_.now() < end && !has_failed()) {
      if (is_done()) return true;
      world_.run_for(50ms);
    }
    return false;
  }

  void stop(size_t node, Duration downtime) {
    // Frames that a slow link holds back would make a dead machine look alive.
    for (size_t other = 0; other < world_.size(); ++other) {
      if (other != node) world_.network().unclog(node, other);
    }
    operator_.stop(node, random_.coin() ? CrashMode::kProcessKilled : CrashMode::kPowerLoss, downtime);
  }
  [[nodiscard]] bool is_dead(size_t node) { return !world_.machine(node).may_start; }

  void inject_fault() {
    if (is_healed_) return;
    after(random_.exponential(6s), [this] { inject_fault(); });
    const size_t node = random_.below(world_.size());
    const size_t leader = cluster_.leader();
    const Duration time = random_.between(Duration(1s), 2 * rules_.replace_after);
    switch (random_.below(7)) {
      case 0:
        return kill_for_good(node);
      case 1:
        if (world_.is_running(node)) stop(node, time);
        return;
      case 2:
        if (leader != SIZE_MAX) stop(leader, time / 4);
        return;
      case 3:
        if (leader != SIZE_MAX) cluster_.move_leader(leader);
        return;
      case 4:
        return flap(node, world_.now() + 2 * time);
      case 5:
        return slow_down(node, time);
      default:
        return partition(time);
    }
  }

  // The spares must be enough for all the dead, and a majority must be left whichever configuration wins.
  void kill_for_good(size_t victim) {
    size_t dead = 0;
    size_t dead_voters = 0;
    for (size_t node = 0; node < world_.size(); ++node) {
      dead += is_dead(node) ? 1 : 0;
      dead_voters += is_dead(node) && may_be_voter(node) ? 1 : 0;
    }
    if (dead + 1 >= spares_ || dead_voters >= voters_ / 2 || world_.now() < last_death_at_ + 10s) return;
    ++result_.counts["machines dead for good"];
    last_death_at_ = world_.now();
    world_.machine(victim).may_start = false;
    stop(victim, {});
  }

  [[nodiscard]] bool may_be_voter(size_t node) {
    for (size_t other = 0; other < world_.size(); ++other) {
      if (is_dead(other)) continue;
      if (cluster_.service(other) == nullptr) return true;
      const Member* const member = cluster_.server(other)->replica()->raft().membership().find(member_id_of(node));
      if (member != nullptr && (member->role == MemberRole::kVoter || member->old_role == MemberRole::kVoter))
        return true;
    }
    return false;
  }

  void flap(size_t node, Instant until) {
    const bool is_over = is_healed_ || world_.now() >= until;
    const bool is_open = is_over || random_.coin();
    for (size_t other = 0; other < world_.size(); ++other) {
      if (other == node) continue;
      world_.network().set_open(CutLayer::kCut, node, other, is_open);
      world_.network().set_open(CutLayer::kCut, other, node, is_open);
    }
    if (!is_over) after(random_.exponential(2s), [this, node, until] { flap(node, until); });
  }

  void slow_down(size_t node, Duration time) {
    operator_.check().note_trouble(node, world_.now() + time);
    for (size_t other = 0; other < world_.size(); ++other) {
      if (other != node) world_.network().clog(other, node, world_.now() + time);
    }
  }

  void partition(Duration time) {
    using enum FaultKind;
    constexpr std::array kShapes = {kPartition, kPartitionPartial, kPartitionBridge, kIsolation};
    const FaultKind shape = kShapes.at(random_.below(kShapes.size()));
    world_.network().set_topology(CutLayer::kPartition, make_partition(shape, world_.size(), random_));
    after(time, [this] { world_.network().clear(CutLayer::kPartition); });
  }

  void heal() {
    is_healed_ = true;
    world_.network().heal(std::vector<bool>(world_.size(), true));
    operator_.begin_liveness_phase();
    // Heavy workloads come to an end, because the minutes until full strength would take too long to simulate.
    if (!knobs_.workloads.empty()) cluster_.begin_liveness_phase(std::vector<bool>(world_.size(), true));
  }

  const RunContext& context_;
  RunResult& result_;
  Random random_;
  const size_t voters_;
  const size_t spares_;
  const SparesCheck::Rules rules_;
  const NodeKnobs knobs_;
  World world_;
  NodeCluster cluster_;
  SparesOperator operator_;
  Instant last_death_at_{};
  bool is_healed_ = false;
};

}  // namespace

RunResult run_spares_scenario(RunContext& context, const ChangeKnobs& change) {
  NodeServer::set_verbose(context.verbose);
  RunResult result;
  SparesScenario(context, change, result).run();
  return result;
}

void add_spares(SwarmParameters& parameters, NodeKnobs& knobs, Random& random) {
  ASSERT_CMP(parameters.nodes, >, size_t{3});
  const size_t voters = parameters.nodes > 5 && random.coin() ? 5 : 3;
  knobs.is_spare.assign(voters, false);
  knobs.is_spare.resize(parameters.nodes, true);
  knobs.adds_replicas = false;
  // The servers choose their voters, so the machines that may lose data must be a minority of any choice.
  size_t damageable = knobs.membership_per_thousand == 0 ? voters / 2 : 0;
  for (size_t node = 0; node < parameters.nodes; ++node) {
    parameters.damageable[node] = parameters.damageable[node] && damageable > 0;
    damageable -= parameters.damageable[node] ? 1 : 0;
  }
  knobs.workloads.push_back(workload<SparesOperator>(
      SparesCheck::Rules{.voters = voters,
                         .replica = parameters.nodes > voters + 1 && random.coin() ? parameters.nodes - 1 : SIZE_MAX,
                         .replace_after = 5s,
                         .planned_stop = 5s}));
}

void add_spares_suite() {
  Suite suite{.name = "spares",
              .description = "spares replace dead voters, while scripts reboot all machines with permits",
              .run = [](RunContext& context) { return run_spares_scenario(context, {}); }};
  suite.expected_counts = {"voters replaced",
                           "voters replaced with an overdue permit",
                           "replaced voters that voted again",
                           "replaced voters removed",
                           "permits granted",
                           "permits cancelled"};
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
