#include "sim/raft/raft_suite.h"

#include <cstdio>

#include "sim/raft/raft_cluster.h"
#include "sim/run/cluster_run.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::seconds;

RunResult run(RunContext& context, bool has_hostile_peer) {
  RunResult result;
  SwarmLimits limits = SwarmLimits::everything();
  SwarmParameters parameters = draw_swarm_parameters(context.seed, limits);
  if (has_hostile_peer) parameters.is_damage_bounded = true;
  if (context.setting("calm", 0) != 0) parameters = fault_free_parameters(context.seed, context.setting("nodes", 3));
  RaftKnobs knobs = draw_knobs(parameters);
  if (context.setting("calm", 0) != 0) {
    // Use default settings without faults, for measuring the simulator's speed.
    knobs = RaftKnobs();
    knobs.is_spare.assign(parameters.nodes, false);
    knobs.voters = parameters.nodes;
    knobs.mean_think_time = std::chrono::milliseconds(80);
  }
  knobs.has_hostile_peer = has_hostile_peer;
  RaftServer::set_verbose(context.verbose);
  result.parameters = describe(parameters) + describe(knobs);
  World world(parameters, *context.decisions);
  RaftCluster cluster(world, knobs, result);
  Nemesis nemesis(world);
  cluster.install();
  cluster.start_clients();
  cluster.start_administration();
  RunPhases phases = make_phases(cluster, parameters, context.time,
                                 std::max<Duration>(seconds(30), 30 * knobs.options.election_timeout));
  if (has_hostile_peer) phases.has_converged = nullptr;
  run_two_phases(world, nemesis, phases, result);
  result.time_under_load = std::min(result.simulated_time, context.time);
  if (has_hostile_peer) return result;
  result.counts["leaders elected"] = cluster.check().leaders_elected();
  result.counts["entries committed"] = cluster.check().committed().size();
  // A loss that nobody could see may have taken acknowledged writes, so the clients' history proves nothing.
  if (cluster.check().has_silent_loss()) {
    count_silent_loss(parameters, result);
  } else {
    finish_run(cluster, world, context, result);
  }
  return result;
}

RunResult run_raft(RunContext& context) {
  return run(context, false);
}
RunResult run_hostile(RunContext& context) {
  return run(context, true);
}

}  // namespace

void add_raft_suites() {
  Suite raft{.name = "raft", .description = "Raft alone under every kind of fault", .run = &run_raft};
  raft.expected = SwarmLimits::everything().allowed;
  raft.coverage_mark_files = {"src/raft/", "sim/raft/minimal_log", "sim/raft/snapshot_store", "sim/raft/raft_"};
  // These marks are reached only when several faults coincide.
  raft.rare_coverage_marks = {"catch_up_overwrites",
                              "vote_refused_in_recovered_term",
                              "sim_raft_silent_loss_believed",
                              "sim_log_uncertain",
                              "sim_snapshot_transfer_damaged",
                              "sim_raft_members_not_known_yet",
                              "handover_not_taken",
                              "caught_up_by_snapshot",
                              "repaired_by_snapshot",
                              "handover_from_stalled_disk",
                              "sim_raft_damaged_snapshot_asked_for",
                              "older_snapshot_given_up",
                              // Boot numbers only rise here. The suite members demands that a low one is raised.
                              "boot_number_too_low"};
  add_suite(std::move(raft));
  add_suite(
      {.name = "raft-hostile", .description = "Raft with a peer that sends altered messages", .run = &run_hostile});
}

}  // namespace conclave::sim
