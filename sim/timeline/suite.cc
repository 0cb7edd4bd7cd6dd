#include "sim/timeline/suite.h"

#include <optional>

#include "sim/node/node_cluster.h"
#include "sim/node/node_suite.h"
#include "sim/timeline/check.h"
#include "sim/timeline/reader.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Each server is down for so long that it needs a snapshot.
constexpr Duration kRestartDowntime = seconds(4);
constexpr Duration kRestartInterval = seconds(8);

NodeKnobs draw_timeline_knobs(const SwarmParameters& parameters, bool has_faults) {
  NodeKnobs knobs = has_faults ? draw_node_knobs(parameters) : NodeKnobs();
  Random random(parameters.knobs_seed ^ 0x74696d65);
  if (!has_faults) {
    knobs.is_spare.assign(parameters.nodes, false);
    knobs.replica.snapshot_threshold_bytes = 8192;
    knobs.storage.segment_bytes = wal::kSegmentBytesMin;
    knobs.replica.batch_bytes_max = knobs.replica.raft.bytes_per_message_max = wal::kSegmentBytesMin / 4;
  }
  knobs.upgrade_of_all_after = {};
  knobs.replica.reads_pending_max = std::max<size_t>(knobs.replica.reads_pending_max, 64);
  knobs.replica.leases.expiries_per_second = std::max<uint64_t>(knobs.replica.leases.expiries_per_second, 100);
  knobs.replica.leases.inherited_expiries_per_second =
      std::max<uint64_t>(knobs.replica.leases.inherited_expiries_per_second, 50);
  knobs.clients = 4;
  knobs.mean_think_time = milliseconds(80);
  knobs.lease_clients = 1;
  knobs.lock_clients = random.below(3);
  knobs.watchers = 0;
  knobs.session_clients = 4 + random.below(4);
  knobs.elections = 2;
  knobs.shared_percent = random.below(60);
  knobs.groups = knobs.pools = 1;
  knobs.items = 2 + random.below(10);
  knobs.queues = 1 + random.below(2);
  knobs.tasks = 4 + random.below(20);
  knobs.changes_settings = true;
  knobs.has_crashing_task = random.coin();
  add_timeline(knobs, random, has_faults);
  return knobs;
}

void schedule_rolling_restart(World& world, NodeCluster& cluster) {
  for (size_t node = 0; node < world.size(); ++node) {
    const Instant at = world.now() + seconds(3) + kRestartInterval * static_cast<int64_t>(node);
    world.scheduler().schedule(at, [&cluster, node] { cluster.server(node)->retire(); });
    world.scheduler().schedule(at + milliseconds(500), [&world, node] {
      world.request_crash(node, CrashMode::kProcessKilled, kRestartDowntime);
    });
  }
}

std::string check_servers(World& world, NodeCluster& cluster, const TimelineCheck& check, bool has_faults,
                          RunResult& result) {
  for (size_t node = 0; node < world.size(); ++node) {
    if (cluster.service(node) == nullptr || !cluster.is_caught_up(node)) continue;
    const std::optional<TimelineCheck::Answer> answer = read_timeline(world, cluster, node);
    if (!answer && has_faults) continue;
    if (!answer) return fmt::format("server {} does not answer a query of the timeline", node + 1);
    // Slow links and changed clocks move the times, which no server can know.
    std::optional<int64_t> epoch_ms;
    if (!has_faults) {
      epoch_ms = world.machine(node).clock.wall_milliseconds() - to_milliseconds(world.now().time_since_epoch());
    }
    std::string wrong = check.check(*answer, epoch_ms, result.counts);
    if (wrong.empty() && !has_faults && !answer->gaps.empty()) {
      wrong = "there is a gap without a fault: " + answer->gaps.front().ShortDebugString();
    }
    if (!wrong.empty()) return fmt::format("server {}: {}", node + 1, wrong);
    ++result.counts["timelines checked"];
    for (const v1::TimelineGap& gap : answer->gaps) ++result.counts["timeline: gaps of " + gap.why()];
  }
  return "";
}

class TimelineReader final : public Workload {
 public:
  TimelineReader(World& world, NodeCluster& cluster, bool has_faults, RunResult& result)
      : world_(world), cluster_(cluster), has_faults_(has_faults), result_(result) {
    cluster.check().add_observer(check_);
  }
  [[nodiscard]] std::string check_at_end() override {
    return check_servers(world_, cluster_, check_, has_faults_, result_);
  }

 private:
  World& world_;
  NodeCluster& cluster_;
  const bool has_faults_;
  RunResult& result_;
  TimelineCheck check_;
};

// With `calm=1` only the clients have faults. `rolling=1` adds a restart of each server in turn.
RunResult run_timeline(RunContext& context) {
  const bool is_rolling = context.setting("rolling", 0) != 0;
  const bool has_faults = !is_rolling && context.setting("calm", 0) == 0;
  const SwarmParameters parameters = has_faults ? draw_swarm_parameters(context.seed, SwarmLimits::everything())
                                                : fault_free_parameters(context.seed, 3);
  NodeRunOptions options;
  if (is_rolling) options.prepare = schedule_rolling_restart;
  return run_node_cluster(context, parameters, draw_timeline_knobs(parameters, has_faults), options);
}

}  // namespace

void add_timeline(NodeKnobs& knobs, Random& random, bool has_faults) {
  knobs.timeline_bytes = has_faults && random.chance(1, 4) ? 48 << 10 : 16 << 20;
  knobs.timeline_pending_bytes = has_faults && random.chance(1, 4) ? 2048 : 1 << 20;
  knobs.workloads.push_back(workload<TimelineReader>(has_faults));
}

void add_timeline_suite() {
  add_suite({.name = "timeline",
             .description = "like layers, and compares the timeline with what the clients saw",
             .run = &run_timeline,
             .expected = SwarmLimits::everything().allowed,
             .default_last_seed = 100});
}

}  // namespace conclave::sim
