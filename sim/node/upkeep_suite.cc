#include "sim/node/upkeep_suite.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>

#include "sim/node/node_cluster.h"
#include "sim/run/runner.h"
#include "sim/run/swarm.h"
#include "sim/world/world.h"
#include "wal/log.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kWarmUpTime = seconds(5);
constexpr Duration kPollInterval = milliseconds(10);
// Limits on stalls and response times, in election timeouts. They allow for detecting a lost leader and one split vote.
constexpr int kStallTimeoutsMax = 3;
constexpr int kResponseTimeoutsMax = 2;

class UpkeepScenario {
 public:
  UpkeepScenario(RunContext& context, RunResult& result)
      : seed_(context.seed),
        result_(result),
        parameters_(fault_free_parameters(context.seed, 3 + 2 * (context.seed / 3 % 2))),
        knobs_(knobs_of(parameters_.nodes)),
        world_(parameters_, *context.decisions),
        cluster_(world_, knobs_, false, result),
        random_(context.seed) {}

  void run() {
    const Instant begun = world_.now();
    cluster_.install();
    cluster_.start_clients();
    world_.run_for(kWarmUpTime);
    // Stalls during the warm-up do not count, so the longest stall is reset below.
    run_and_track_stalls(kPollInterval);
    began_at_ = world_.now();
    longest_stall_ = {};
    switch (seed_ % 3) {
      case 0:
        fill_a_disk();
        break;
      case 1:
        remove_members();
        break;
      default:
        shut_down_all();
        break;
    }
    result_.simulated_time = world_.now() - begun;
    result_.digest = world_.digest().value();
    result_.events = world_.scheduler().events_run();
    if (result_.verdict == Verdict::kOk && !cluster_.check().violation().empty()) {
      fail(Verdict::kSafety, cluster_.check().violation());
    }
  }

 private:
  static NodeKnobs knobs_of(size_t nodes) {
    NodeKnobs knobs;
    knobs.is_spare.assign(nodes, false);
    // Use small segments, because a full disk is noticed only when a new segment is allocated.
    knobs.storage.segment_bytes = wal::kSegmentBytesMin;
    // Every batch must fit into one segment, or a server that catches up would crash on it.
    knobs.replica.batch_bytes_max = knobs.replica.raft.bytes_per_message_max = knobs.storage.segment_bytes / 4;
    knobs.value_bytes = 200;
    knobs.clients = 16;
    // The clients' timeout is long, so that an unanswered request shows up as a high latency.
    knobs.operation_timeout = seconds(10);
    return knobs;
  }
  void fail(Verdict verdict, const std::string& message) {
    if (result_.verdict != Verdict::kOk) return;
    result_.verdict = verdict;
    result_.message = message;
  }

  // Advances time and tracks the longest period without a completed write.
  void run_and_track_stalls(Duration time) {
    for (const Instant end = world_.now() + time; world_.now() < end;) {
      world_.run_for(kPollInterval);
      const uint64_t done = cluster_.completed_write_count();
      if (done != completed_write_count_) last_write_at_ = world_.now();
      completed_write_count_ = done;
      longest_stall_ = std::max(longest_stall_, world_.now() - last_write_at_);
    }
  }
  void check_availability(const std::string& during, int timeouts = kStallTimeoutsMax) {
    const Duration limit = timeouts * knobs_.replica.raft.election_timeout;
    if (longest_stall_ > limit) {
      fail(Verdict::kLiveness, fmt::format("{}: no write was done for {} ms", during, to_milliseconds(longest_stall_)));
    }
  }

  // Keeps one random disk full while leaders step down and crash.
  void fill_a_disk() {
    const size_t full = random_.below(parameters_.nodes);
    world_.machine(full).disk.set_capacity(world_.machine(full).disk.used_bytes());
    for (int round = 0; round < 6; ++round) {
      run_and_track_stalls(seconds(3));
      const size_t leads = cluster_.leader();
      if (leads == SIZE_MAX) continue;
      if (round > 0 && leads == full)
        fail(Verdict::kLiveness, "the leader's disk is full, although other servers have space");
      if (round % 2 == 0) {
        cluster_.move_leader(leads);
      } else if (leads != full) {
        world_.crash(leads, CrashMode::kProcessKilled);
        run_and_track_stalls(seconds(2));
        world_.start(leads);
      }
    }
    // Three servers have no quorum until the crashed one is back, which then waits one timeout for the full one.
    check_availability("with a full disk", kStallTimeoutsMax + (parameters_.nodes == 3 ? 1 : 0));
  }

  // Removes the leader and, in a cluster of five, one more member.
  void remove_members() {
    const size_t removed = parameters_.nodes == 5 ? 2 : 1;
    for (size_t i = 0; i < removed; ++i) {
      const size_t leads = cluster_.leader();
      if (leads == SIZE_MAX) return fail(Verdict::kLiveness, "there is no leader");
      const size_t gone = i == 0 ? leads : (leads + 1) % parameters_.nodes;
      cluster_.change_members(leads, {.kind = node::MemberChangeKind::kRemove, .id = member_id_of(gone)});
      run_and_track_stalls(seconds(5));
    }
    check_availability("when members were removed");
    // The latency also covers requests to a removed member, which must reject them immediately.
    const Duration slowest = cluster_.max_latency(began_at_);
    if (slowest > kResponseTimeoutsMax * knobs_.replica.raft.election_timeout) {
      fail(Verdict::kLiveness,
           fmt::format("when members were removed: an answer took {} ms", to_milliseconds(slowest)));
    }
  }

  // Shuts all servers down. Each may transfer leadership at most once, and never to a server that is also stopping.
  void shut_down_all() {
    const auto term = [this] {
      Term newest;
      for (size_t node = 0; node < parameters_.nodes; ++node) {
        newest = std::max(newest, cluster_.server(node)->replica()->raft().status().term);
      }
      return newest;
    };
    const Term before = term();
    for (size_t node = 0; node < parameters_.nodes; ++node) {
      cluster_.server(node)->retire();
      // Stagger the shutdowns slightly, as happens in practice.
      run_and_track_stalls(random_.between(Duration::zero(), Duration(milliseconds(20))));
    }
    run_and_track_stalls(seconds(2));
    const uint64_t elections = term().value() - before.value();
    if (elections > parameters_.nodes) {
      fail(Verdict::kLiveness, fmt::format("{} elections while all servers end", elections));
    }
    check_availability("while all servers end");
  }

  const uint64_t seed_;
  RunResult& result_;
  const SwarmParameters parameters_;
  const NodeKnobs knobs_;
  World world_;
  NodeCluster cluster_;
  Random random_;
  uint64_t completed_write_count_ = 0;
  Instant last_write_at_{};
  Instant began_at_{};
  Duration longest_stall_{};
};

RunResult run_upkeep(RunContext& context) {
  RunResult result;
  UpkeepScenario(context, result).run();
  return result;
}

}  // namespace

void add_upkeep_suite() {
  Suite suite{.name = "node-upkeep",
              .description = "availability with a full disk, during member removal and during shutdown",
              .run = &run_upkeep};
  suite.default_last_seed = 30;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
