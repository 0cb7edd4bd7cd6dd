#include "sim/node/node_suite.h"

#include <cstdio>
#include <utility>

#include "sim/node/node_cluster.h"
#include "sim/raft/raft_knobs.h"
#include "sim/run/cluster_run.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

}  // namespace

NodeKnobs draw_node_knobs(const SwarmParameters& parameters) {
  Random random(parameters.knobs_seed ^ 0x6e6f6465);
  NodeKnobs knobs;
  knobs.replica.raft = draw_knobs(parameters).options;
  knobs.replica.raft.uncommitted_bytes_max = size_t{512} << random.below(12);
  knobs.replica.raft.bytes_per_message_max = std::max<size_t>(knobs.replica.raft.bytes_per_message_max, 512);
  knobs.replica.request_timeout = random.between(milliseconds(2000), Duration(milliseconds(7000)));
  knobs.replica.forward_retry_interval = random.between(milliseconds(100), Duration(milliseconds(1000)));
  static constexpr uint32_t kEntries[] = {1, 16, 2048};
  knobs.replica.entries_per_turn = kEntries[random.below(3)];
  static constexpr uint64_t kPerDigest[] = {1, 16, 1024};
  knobs.replica.entries_per_digest = kPerDigest[random.below(3)];
  static constexpr uint64_t kLogBytes[] = {2048, 16'384, uint64_t{4} << 20};
  knobs.replica.snapshot_threshold_bytes = kLogBytes[random.below(3)];
  static constexpr size_t kPending[] = {1, 4096, 65'536};
  knobs.replica.snapshot_bytes_pending_max = kPending[random.below(3)];
  knobs.storage.segment_bytes = wal::kSegmentBytesMin << (2 * random.below(3));
  // Every batch must fit into one segment, whether it was proposed locally or replicated.
  const size_t batch_bytes = knobs.storage.segment_bytes / 4;
  knobs.replica.batch_bytes_max = std::min(knobs.replica.batch_bytes_max, batch_bytes);
  knobs.replica.raft.bytes_per_message_max = std::min(knobs.replica.raft.bytes_per_message_max, batch_bytes);
  knobs.storage.write_path = random.coin() ? wal::WritePath::kBuffered : wal::WritePath::kDirect;
  static constexpr size_t kChunks[] = {300, 4096, 65'536};
  knobs.storage.chunk_bytes = kChunks[random.below(3)];
  knobs.storage.compress_snapshots = random.coin();
  knobs.clients = random.between(uint64_t{16}, 40);
  // This think time gives about 170 operations a second in total if every request is answered at once.
  knobs.mean_think_time = milliseconds(static_cast<int64_t>(knobs.clients) * 6);
  knobs.lease_clients = random.below(8);
  knobs.watchers = 1 + random.below(4);
  knobs.keys = 1 + random.below(32);
  knobs.value_bytes = random.chance(1, 4) ? 200 : 8;
  knobs.operation_timeout = random.between(milliseconds(1000), Duration(milliseconds(8000)));
  knobs.read_percent = random.between(uint64_t{10}, 80);
  knobs.swap_percent = random.below(40);
  knobs.delete_percent = random.below(30);
  if (random.chance(2, 3)) knobs.compact_per_thousand = static_cast<uint32_t>(random.between(uint64_t{10}, 200));
  if (random.coin()) {
    knobs.replica.history.age_max = random.between(milliseconds(2000), Duration(seconds(30)));
    knobs.replica.history.bytes_max = uint64_t{4096} << random.below(8);
  }
  // Sometimes make the queues small enough to overflow.
  static constexpr size_t kPendingMax[] = {2, 8, 65'536, 65'536};
  knobs.replica.writes_pending_max = kPendingMax[random.below(4)];
  knobs.replica.reads_pending_max = kPendingMax[random.below(4)];
  static constexpr uint32_t kReads[] = {1, 16, 2048};
  knobs.replica.reads_per_turn = kReads[random.below(3)];
  // These rates are low enough to delay expiries, but high enough to avoid a growing backlog.
  if (random.chance(1, 3)) {
    knobs.replica.leases.expiries_per_second = random.between(uint64_t{10}, 100);
    knobs.replica.leases.inherited_expiries_per_second = random.between(uint64_t{2}, 20);
  }
  knobs.is_spare = draw_knobs(parameters).is_spare;
  if (random.coin()) knobs.membership_per_thousand = static_cast<uint32_t>(random.between(uint64_t{10}, 200));
  if (random.chance(2, 3)) knobs.transfer_per_thousand = static_cast<uint32_t>(random.between(uint64_t{10}, 200));
  // Leader lease reads are safe only if clock drift is bounded.
  if (random.coin() && !parameters.enabled[FaultKind::kDriftBeyondBound]) {
    knobs.clock_lease_per_thousand = static_cast<uint32_t>(random.between(uint64_t{10}, 200));
  }
  if (knobs.membership_per_thousand == 0) knobs.upgrade_of_all_after = random.below(4) * std::chrono::seconds(4);
  knobs.lock_clients = random.below(9);
  knobs.locks = 1 + random.below(3);
  if (random.coin()) knobs.election_timeout_per_thousand = static_cast<uint32_t>(random.between(uint64_t{50}, 300));
  knobs.adds_replicas = knobs.upgrade_of_all_after == Duration() && random.chance(2, 3);
  if (random.chance(1, 3)) knobs.preferred_leader = random.below(parameters.nodes);
  return knobs;
}

namespace {

std::string describe(const NodeKnobs& knobs) {
  return fmt::format(
      " | election={}ms uncommitted={} per-turn={} snapshot={} segment={} chunk={} clients={} leases={} "
      "lock-clients={} locks={} session-clients={}x{}",
      to_milliseconds(knobs.replica.raft.election_timeout), knobs.replica.raft.uncommitted_bytes_max,
      knobs.replica.entries_per_turn, knobs.replica.snapshot_threshold_bytes, knobs.storage.segment_bytes,
      knobs.storage.chunk_bytes, knobs.clients, knobs.lease_clients, knobs.lock_clients, knobs.locks,
      knobs.session_clients, knobs.sessions_per_client);
}

}  // namespace

RunResult run_node_cluster(RunContext& context, const SwarmParameters& parameters, const NodeKnobs& knobs,
                           const NodeRunOptions& options) {
  RunResult result;
  result.parameters = describe(parameters) + describe(knobs);
  NodeServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  NodeCluster cluster(world, knobs, options.is_fault_free, result);
  Nemesis nemesis(world);
  if (options.prepare) options.prepare(world, cluster);
  cluster.install();
  cluster.start_clients();
  RunPhases phases = make_phases(cluster, parameters, context.time,
                                 std::max<Duration>(seconds(60), 30 * knobs.replica.raft.election_timeout));
  phases.extra_liveness_time = [&] { return cluster.catch_up_time() + options.extra_liveness_time; };
  if (options.heals_all_nodes) {
    phases.choose_machines_to_heal = [&] { return std::vector<bool>(cluster.choose_machines_to_heal().size(), true); };
  }
  run_two_phases(world, nemesis, phases, result);
  result.time_under_load = std::min(result.simulated_time, context.time);
  cluster.count(result);
  if (cluster.check().has_silent_loss()) {
    count_silent_loss(parameters, result);
  } else {
    finish_run(cluster, world, context, result);
  }
  return result;
}

SwarmParameters draw_workload_parameters(uint64_t seed) {
  return draw_swarm_parameters(
      seed,
      {.nodes_min = 3, .nodes_max = 5, .allowed = SwarmLimits::everything().allowed, .unbounded_damage_percent = 0});
}

RunResult run_workloads(RunContext& context, const SwarmParameters& parameters, NodeKnobs knobs,
                        std::optional<size_t> outage_of) {
  knobs.is_spare.assign(parameters.nodes, false);
  knobs.upgrade_of_all_after = {};
  RunResult result;
  result.parameters = describe(parameters);
  NodeServer::set_verbose(context.verbose);
  World world(parameters, *context.decisions);
  NodeCluster cluster(world, knobs, false, result);
  Nemesis nemesis(world);
  cluster.install();
  cluster.start_workloads();
  if (outage_of) {
    world.scheduler().schedule(world.now() + context.time / 2, [&world, node = *outage_of] {
      if (world.is_running(node)) world.request_crash(node, CrashMode::kPowerLoss, seconds(4));
    });
  }
  const RunPhases phases{
      .safety_duration = context.time,
      .liveness_timeout = kWorkloadLivenessTimeout,
      .violation = [&] { return cluster.check().violation(); },
      .on_healed = [&](const std::vector<bool>&) { cluster.begin_liveness_phase_of_workloads(); },
      .has_converged = [&] { return cluster.describe_pending_workload().empty(); },
      .describe_stall = [&] { return cluster.describe_pending_workload(); },
      .choose_machines_to_heal = [&] { return std::vector<bool>(world.size(), true); },
      .should_stop_early = [&] { return cluster.check().has_silent_loss(); },
  };
  run_two_phases(world, nemesis, phases, result);
  result.time_under_load = std::min(result.simulated_time, context.time);
  cluster.count(result);
  if (!cluster.check().has_silent_loss()) finish_run(cluster, world, context, result);
  return result;
}

namespace {

RunResult run_node(RunContext& context) {
  if (context.setting("calm", 0) != 0) {
    // Use default settings without faults, for measuring the simulator's speed.
    const SwarmParameters parameters = fault_free_parameters(context.seed, context.setting("nodes", 3));
    NodeKnobs knobs;
    knobs.is_spare.assign(parameters.nodes, false);
    knobs.mean_think_time = milliseconds(80);
    // Use small segments, or zero-filling them on the simulated disk would dominate the measurement.
    knobs.storage.segment_bytes = uint64_t{1} << 20;
    return run_node_cluster(context, parameters, knobs, {.is_fault_free = true});
  }
  const SwarmParameters parameters = draw_swarm_parameters(context.seed, SwarmLimits::everything());
  NodeKnobs knobs = draw_node_knobs(parameters);
  knobs.grants_leases_again = true;
  return run_node_cluster(context, parameters, knobs, {});
}

// Returns the faults that damage durable data or make a server reread it.
FaultSet damage_faults() {
  using enum FaultKind;
  FaultSet faults;
  for (const FaultKind kind :
       {kCorruptSector, kStaleSector, kMisdirectedWrite, kMisdirectedRead, kUnreadableSector, kMissingFile, kLostDisk,
        kRolledBackDisk, kKill, kPowerLoss, kPowerLossAll, kCrashInDiskCall, kUnsyncedLost, kNameLost, kTornWrite}) {
    faults[kind] = true;
  }
  return faults;
}

// Damages one replica's disk at random under load, and cuts the power of one or all machines. No data may be lost, and
// every server must repair itself by the end.
RunResult run_damage(RunContext& context) {
  SwarmParameters parameters = draw_swarm_parameters(
      context.seed, {.nodes_min = 3, .nodes_max = 5, .allowed = damage_faults(), .unbounded_damage_percent = 0});
  const size_t victim = context.seed % parameters.nodes;
  for (size_t node = 0; node < parameters.nodes; ++node) parameters.damageable[node] = node == victim;
  NodeKnobs knobs = draw_node_knobs(parameters);
  knobs.membership_per_thousand = 0;
  knobs.is_spare.assign(parameters.nodes, false);
  return run_node_cluster(context, parameters, knobs, {.heals_all_nodes = true});
}

}  // namespace

void add_node_suite() {
  Suite suite{
      .name = "node", .description = "full servers and etcd clients under every kind of fault", .run = &run_node};
  suite.expected = SwarmLimits::everything().allowed;
  suite.coverage_mark_files = {"src/node/"};
  suite.expected_counts = {"calls served by a replica", "election timeouts changed", "upgrades of all servers"};
  suite.rare_coverage_marks = {"change_queue_full", "change_passed_by", "leader_disk_full", "leader_unwilling_again",
                               // The suite node-space demands this mark.
                               "log_released_for_space",
                               // This suite moves no namespace.
                               "move_renewal_refused",
                               // Only schedules need the wall clocks, and the schedules suite demands this mark.
                               "leader_hands_over_for_its_clock",
                               // This suite has no sessions, long leases or API-only reads. The layers suite and
                               // node_test cover them.
                               "lingering_end_again", "long_lease_renewed", "read_here_without_leader",
                               "storage_discarded", "storage_hole_without_term", "storage_older_snapshot_serves",
                               "storage_transfer_was_bad", "storage_snapshot_without_space",
                               "storage_transfer_without_space"};
  suite.default_last_seed = 100;
  add_suite(std::move(suite));
  Suite damage{.name = "node-damage",
               .description = "full servers, one of which has a disk that loses and corrupts data",
               .run = &run_damage};
  damage.expected = damage_faults();
  damage.default_last_seed = 100;
  add_suite(std::move(damage));
}

}  // namespace conclave::sim
