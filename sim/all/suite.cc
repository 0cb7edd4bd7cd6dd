#include "sim/all/suite.h"

#include <string>
#include <utility>

#include "node/common/features.h"
#include "sim/access/access_suite.h"
#include "sim/all/meetings.h"
#include "sim/coordination/layers_suite.h"
#include "sim/namespaces/suite.h"
#include "sim/node/node_suite.h"
#include "sim/quorum/suite.h"
#include "sim/schedules/suite.h"
#include "sim/spares/suite.h"
#include "sim/timeline/suite.h"

namespace conclave::sim {
namespace {

// The suites `spares` and `quorum` inject faults of their own, beside which they can check more.
enum class FaultSource : uint8_t { kNone, kNemesis, kSpares, kQuorum };

class Mixture {
 public:
  explicit Mixture(uint64_t seed) : seed_(seed), random_(seed ^ 0x616c6c) {}

  RunResult run(RunContext& context) {
    RunResult result = run_with(draw_fault_source(), context);
    result.parameters += " | workloads:" + names_;
    return result;
  }

 private:
  FaultSource draw_fault_source() {
    const uint64_t percent = random_.below(100);
    if (percent < 10) return FaultSource::kNone;
    if (percent < 20) return FaultSource::kSpares;
    return percent < 35 ? FaultSource::kQuorum : FaultSource::kNemesis;
  }

  RunResult run_with(FaultSource faults, RunContext& context) {
    const auto add = [&](NodeKnobs& knobs) { add_workloads(faults, knobs); };
    if (faults == FaultSource::kSpares) return run_spares_scenario(context, add);
    if (faults == FaultSource::kQuorum) return run_quorum_scenario(context, add);
    const bool is_fault_free = faults == FaultSource::kNone;
    const bool has_spares = !is_fault_free && takes("spares", 35);
    SwarmLimits limits = SwarmLimits::everything();
    if (has_spares) {
      limits.nodes_min = 4;
      limits.unbounded_damage_percent = 0;
    }
    SwarmParameters parameters =
        is_fault_free ? fault_free_parameters(context.seed, 3) : draw_swarm_parameters(context.seed, limits);
    NodeKnobs knobs = is_fault_free ? NodeKnobs() : draw_node_knobs(parameters);
    if (is_fault_free) knobs.is_spare.assign(parameters.nodes, false);
    knobs.upgrade_of_all_after = {};
    add(knobs);
    if (has_spares) add_spares(parameters, knobs, random_);
    // At the nemesis's usual rate, a disk would seldom hang just when a script asks for a permit.
    if (has_spares && takes("hangs", 50)) {
      parameters.enabled[FaultKind::kHungDisk] = true;
      parameters.nemesis.faults_per_thousand[FaultKind::kHungDisk] = 400;
    }
    return run_node_cluster(
        context, parameters, knobs,
        {.heals_all_nodes = true, .is_fault_free = is_fault_free, .extra_liveness_time = kWorkloadLivenessTimeout});
  }

  bool takes(const char* name, uint64_t percent) {
    if (!random_.chance(percent, 100)) return false;
    names_ += std::string(" ") + name;
    return true;
  }

  void add_workloads(FaultSource faults, NodeKnobs& knobs) {
    const bool is_fault_free = faults == FaultSource::kNone;
    const bool has_nemesis = faults == FaultSource::kNemesis;
    if (takes("sessions", 75))
      add_session_clients(knobs, random_, static_cast<WorkloadFocus>(random_.below(5)), is_fault_free);
    knobs.rolling_upgrade_after = {};
    knobs.fills_quota = has_nemesis && knobs.queues > 0 && takes("quota", 75);
    if (has_nemesis && knobs.membership_per_thousand == 0 && takes("upgrade", 50)) {
      knobs.rolling_upgrade_after = random_.between(std::chrono::seconds(5), Duration(std::chrono::seconds(15)));
      if (random_.coin()) std::swap(knobs.rolling_upgrade_after, knobs.upgrade_of_all_after);
    }
    if (takes("schedules", 60)) add_schedules(knobs, is_fault_free);
    // The teams need room, and they need access control to stay on, which the operator of the rules switches off.
    if (!knobs.fills_quota && takes("teams", 40)) {
      add_teams(knobs, is_fault_free);
    } else if (takes("access", 50)) {
      add_access_clients(knobs);
    }
    if (takes("timeline", 60)) add_timeline(knobs, random_, !is_fault_free);
    knobs.workloads.push_back(workload<Meetings>());
    // These workloads seldom make a command that takes several turns, so every fifth seed has small slices.
    if (seed_ % 5 == 1) {
      knobs.replica.work_units_per_slice = 4U << (seed_ / 5 % 3);
      names_ += " slices";
    }
  }

  uint64_t seed_;
  Random random_;
  std::string names_;
};

}  // namespace

void add_all_suite() {
  add_suite({.name = "all",
             .description = "a random subset of all workloads and operators at once",
             .run = [](RunContext& context) { return Mixture(context.seed).run(context); },
             .expected = SwarmLimits::everything().allowed,
             .expected_counts = Meetings::names(),
             .default_last_seed = 200});
}

}  // namespace conclave::sim
