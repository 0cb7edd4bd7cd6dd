#include "sim/workers/suite.h"

#include <array>

#include "sim/workers/scenarios.h"

namespace conclave::sim {
namespace {

// An hour takes long to simulate, so it gets few seeds.
constexpr uint64_t kSeedsPerLongScenario = 20;

RunResult run_workers(RunContext& context) {
  static constexpr auto kScenarios = std::to_array(
      {&bad_workers_in_a_pool, &bad_workers_in_a_queue, &stuck_worker_in_a_pool, &poison_in_a_pool, &weights_in_a_pool,
       &outage_of_a_queue, &poison_in_a_queue, &bad_workers_in_a_pool, &bad_workers_in_a_queue, &outage_of_a_pool,
       &bad_workers_beside_a_backlog, &deploys_that_kill_long_tasks, &end_of_poison_in_a_queue});
  RunResult result;
  Fleet fleet(context, result);
  if (context.seed % kSeedsPerLongScenario == 0) {
    bad_workers_beside_long_tasks(fleet);
  } else {
    kScenarios.at(context.seed % kScenarios.size())(fleet);
  }
  fleet.finish();
  return result;
}

RunResult run_deploys(RunContext& context) {
  static constexpr auto kScenarios = std::to_array(
      {&deploy_without_a_gap, &deploy_through_faults, &release_that_cannot_prepare, &crash_loop, &deploy_through_faults,
       &crash_loop, &cold_start, &deploy_on_probation, &shutdown_beside_a_bad_release, &shutdown_beside_restarts});
  RunResult result;
  Fleet fleet(context, result);
  kScenarios.at(context.seed % kScenarios.size())(fleet);
  fleet.finish();
  return result;
}

}  // namespace

void add_deploys_suite() {
  add_suite({.name = "deploys",
             .description = "a pool whose workers prepare their items, are replaced, or crash in a loop",
             .run = &run_deploys,
             .expected_counts = {"changes of the leader", "cold starts", "deploys on probation",
                                 "deploys through faults", "deploys without a gap", "quick crash loops",
                                 "releases that fail", "releases that hang", "restarts of all servers",
                                 "shutdowns beside a bad release", "shutdowns beside restarts", "slow crash loops"},
             .default_last_seed = 200});
}

void add_workers_suite() {
  add_suite({.name = "workers",
             .description = "pools and queues beside workers that are broken, flapping, or slow to stop",
             .run = &run_workers,
             .coverage_mark_files = {"src/coordination/pool/failures.cc"},
             .expected_counts = {"bursts that set a healthy worker aside", "changes of the leader",
                                 "deploys that kill tasks", "outages of a pool", "restarts of all healthy workers",
                                 "looks at a healthy worker that was set aside", "outages of all workers",
                                 "pools with a stuck worker", "pools with broken workers",
                                 "pools with flapping workers", "pools with weights", "queues with bad workers",
                                 "queues with tasks of an hour", "restarts of all servers"},
             .default_last_seed = 200});
}

}  // namespace conclave::sim
