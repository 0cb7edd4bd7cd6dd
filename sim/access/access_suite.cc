#include "sim/access/access_suite.h"

#include <algorithm>
#include <utility>

#include "sim/access/access_clients.h"
#include "sim/node/node_suite.h"

namespace conclave::sim {
namespace {

NodeKnobs draw_access_knobs(const SwarmParameters& parameters) {
  NodeKnobs knobs = draw_node_knobs(parameters);
  knobs.is_spare.assign(parameters.nodes, false);
  knobs.upgrade_at_boot = 1;
  // With the smallest queues, most calls would be rejected before they reach access control.
  knobs.replica.writes_pending_max = std::max<size_t>(knobs.replica.writes_pending_max, 32);
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 32);
  knobs.replica.raft.uncommitted_bytes_max = std::max<size_t>(knobs.replica.raft.uncommitted_bytes_max, 8192);
  knobs.replica.snapshot_threshold_bytes = std::min<uint64_t>(knobs.replica.snapshot_threshold_bytes, 16'384);
  return knobs;
}

// Takes one server down for long enough that it may have to learn the rules from a snapshot. Every run does this once,
// because the nemesis seldom causes such a long outage.
void schedule_outage(World& world, Duration time) {
  const size_t node = world.parameters().seed % world.size();
  world.scheduler().schedule(world.now() + time / 2, [&world, node] {
    if (world.is_running(node)) world.request_crash(node, CrashMode::kPowerLoss, std::chrono::seconds(4));
  });
}

RunResult run_access(RunContext& context) {
  const SwarmLimits limits{
      .nodes_min = 3, .nodes_max = 5, .allowed = SwarmLimits::everything().allowed, .unbounded_damage_percent = 0};
  const bool is_fault_free = context.setting("calm", 0) != 0;
  const SwarmParameters parameters = is_fault_free ? fault_free_parameters(context.seed, context.setting("nodes", 3))
                                                   : draw_swarm_parameters(context.seed, limits);
  RunResult result;
  result.parameters = describe(parameters);
  NodeServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  AccessCluster cluster(world, draw_access_knobs(parameters), result);
  AccessClients clients(cluster);
  Nemesis nemesis(world);
  cluster.install();
  clients.start();
  if (!is_fault_free) schedule_outage(world, context.time);
  const RunPhases phases{
      .safety_duration = context.time,
      .liveness_timeout = std::chrono::seconds(300),
      .violation = [&] { return cluster.check().violation(); },
      .on_healed = [&](const std::vector<bool>&) { clients.begin_liveness_phase(); },
      .has_converged = [&] { return clients.describe_pending_work().empty(); },
      .describe_stall = [&] { return clients.describe_pending_work(); },
      .choose_machines_to_heal = [&] { return std::vector<bool>(world.size(), true); },
      .should_stop_early = [&] { return cluster.check().has_silent_loss(); },
  };
  run_two_phases(world, nemesis, phases, result);
  result.time_under_load = std::min(result.simulated_time, context.time);
  // Stop all servers, because their counters are collected when they stop.
  for (size_t node = 0; node < world.size(); ++node) world.crash(node, CrashMode::kPowerLoss);
  return result;
}

}  // namespace

void add_access_suite() {
  Suite suite{.name = "access",
              .description = "the whole API under users, roles and permissions that change all the time",
              .run = &run_access};
  suite.expected_counts = {"allowed: KV/Txn",
                           "refused: KV/Txn",
                           "allowed: KV/Range",
                           "refused: KV/Range",
                           "allowed: Lease/LeaseRevoke",
                           "refused: Lease/LeaseRevoke",
                           "allowed: Locks/Acquire",
                           "refused: Locks/Acquire",
                           "allowed: Watch/Watch",
                           "refused: Watch/Watch",
                           "allowed: changes of the rules",
                           "refused: changes of the rules",
                           "allowed: Auth/Authenticate",
                           "calls aimed at a server with outdated rules",
                           "entries judged",
                           "entries stopped at apply",
                           "events judged",
                           "locks released without a right to them",
                           "snapshots installed",
                           "watches ended by their server",
                           "writes proposed again"};
  suite.coverage_mark_files = {"src/api/call/call.cc", "src/api/native/session_adoptions.cc"};
  suite.default_last_seed = 40;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
