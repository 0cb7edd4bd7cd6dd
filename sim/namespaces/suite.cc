#include "sim/namespaces/suite.h"

#include <algorithm>
#include <utility>

#include "sim/namespaces/teams.h"
#include "sim/node/node_suite.h"

namespace conclave::sim {
namespace {

NodeKnobs draw_team_knobs(const SwarmParameters& parameters, bool is_fault_free) {
  NodeKnobs knobs = is_fault_free ? NodeKnobs() : draw_node_knobs(parameters);
  knobs.is_spare.assign(parameters.nodes, false);
  knobs.upgrade_at_boot = 1;
  knobs.fair_window = {.bytes_min = Teams::kWindowBytes, .bytes_max = Teams::kWindowBytes};
  // A burst would overflow this queue, if its writes did not take turns.
  knobs.replica.writes_pending_max = 64;
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 128);
  knobs.replica.raft.uncommitted_bytes_max = std::max<size_t>(knobs.replica.raft.uncommitted_bytes_max, 8192);
  knobs.replica.snapshot_threshold_bytes = 16'384;
  // With smaller chunks, a slow link carries a snapshot more slowly than the teams write, and its server never catches
  // up.
  knobs.storage.chunk_bytes = std::max<size_t>(knobs.storage.chunk_bytes, 4096);
  knobs.storage.segment_bytes = std::min<uint64_t>(knobs.storage.segment_bytes, uint64_t{1} << 20);
  return knobs;
}

RunResult run_namespaces(RunContext& context) {
  // Fairness and rates have exact bounds only without faults.
  const bool is_fault_free = context.seed % 3 == 0;
  const SwarmLimits limits{
      .nodes_min = 3, .nodes_max = 5, .allowed = SwarmLimits::everything().allowed, .unbounded_damage_percent = 0};
  const SwarmParameters parameters =
      is_fault_free ? fault_free_parameters(context.seed, 3) : draw_swarm_parameters(context.seed, limits);
  RunResult result;
  result.parameters = describe(parameters);
  NodeServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  NodeCluster cluster(world, draw_team_knobs(parameters, is_fault_free), false, result);
  Teams teams(world, cluster, is_fault_free, result);
  Nemesis nemesis(world);
  cluster.install();
  teams.start();
  if (!is_fault_free) {
    // The nemesis seldom keeps a server away for so long that it needs a snapshot.
    world.scheduler().schedule(world.now() + context.time / 2, [&world] {
      if (world.is_running(0)) world.request_crash(0, CrashMode::kPowerLoss, std::chrono::seconds(4));
    });
  }
  const RunPhases phases{
      .safety_duration = context.time,
      .liveness_timeout = std::chrono::seconds(300),
      .violation = [&] { return cluster.check().violation(); },
      .on_healed = [&](const std::vector<bool>&) { teams.begin_liveness_phase(); },
      .has_converged = [&] { return teams.describe_pending_work().empty(); },
      .describe_stall = [&] { return teams.describe_pending_work(); },
      .choose_machines_to_heal = [&] { return std::vector<bool>(world.size(), true); },
      .should_stop_early = [&] { return cluster.check().has_silent_loss(); },
  };
  run_two_phases(world, nemesis, phases, result);
  result.time_under_load = std::min(result.simulated_time, context.time);
  cluster.count(result);
  result.counts["scheduled runs"] += teams.scheduled_runs();
  return result;
}

}  // namespace

void add_namespaces_suite() {
  Suite suite{
      .name = "namespaces", .description = "the usage, limits and fair shares of teams", .run = &run_namespaces};
  suite.expected_counts = {"bursts overtaken", "leases kept from another team", "scheduled runs",
                           "snapshots installed"};
  for (const char* const path : {"/etcdserverpb.KV/Put", "/etcdserverpb.KV/Txn", "/etcdserverpb.Lease/LeaseGrant",
                                 "/conclave.v1.Sessions/Open"}) {
    suite.expected_counts.push_back(fmt::format("refused by a limit: {}", path));
    suite.expected_counts.push_back(fmt::format("within a limit: {}", path));
  }
  suite.coverage_mark_files = {"src/api/namespaces/"};
  suite.default_last_seed = 60;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
