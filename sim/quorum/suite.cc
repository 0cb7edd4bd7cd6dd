#include "sim/quorum/suite.h"

#include <algorithm>
#include <set>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/cluster.pb.h"
#include "sim/node/node_cluster.h"
#include "sim/run/swarm.h"
#include "wal/log.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

constexpr int kOperatorRounds = 4;
constexpr size_t kNewMachines = 2;
// By then the servers have dropped a request, also one that they have forwarded.
constexpr Duration kStepOutcomeTime = 25s;
// This is how long a script may take between its permit and the stop.
constexpr Duration kPackageUpdateTime = 70s;

class QuorumScenario {
 public:
  QuorumScenario(RunContext& context, const ChangeKnobs& change, RunResult& result)
      : result_(result),
        random_(context.seed),
        next_new_machine_(3 + random_.below(3)),
        knobs_(knobs_for(next_new_machine_, change)),
        world_(fault_free_parameters(context.seed, knobs_.is_spare.size()), *context.decisions),
        cluster_(world_, knobs_, false, result) {}

  void run() {
    const Instant begun = world_.now();
    const bool is_busy = random_.coin() || !knobs_.workloads.empty();
    result_.parameters = fmt::format("voters={} busy={}", next_new_machine_, is_busy);
    cluster_.install();
    if (is_busy) cluster_.start_clients();
    world_.run_for(5s);
    require_write();
    // A round can last for minutes, which take long to simulate beside workloads.
    const int rounds = knobs_.workloads.empty() ? kOperatorRounds : 1;
    for (int round = 0; round < rounds && cluster_.check().violation().empty(); ++round) run_round();
    result_.message = cluster_.check().violation();
    if (result_.message.empty()) result_.message = cluster_.check_history();
    if (!result_.message.empty()) result_.verdict = Verdict::kSafety;
    result_.simulated_time = world_.now() - begun;
    result_.digest = world_.digest().value();
    result_.events = world_.scheduler().events_run();
  }

 private:
  static NodeKnobs knobs_for(size_t voters, const ChangeKnobs& change) {
    NodeKnobs knobs;
    knobs.is_spare.assign(voters, false);
    knobs.is_spare.resize(voters + kNewMachines, true);
    knobs.replica.snapshot_threshold_bytes = 16'384;
    knobs.storage.segment_bytes = wal::kSegmentBytesMin;
    knobs.replica.batch_bytes_max = knobs.replica.raft.bytes_per_message_max = knobs.storage.segment_bytes / 4;
    knobs.clients = 2;
    knobs.lock_clients = knobs.lease_clients = knobs.watchers = 0;
    knobs.mean_think_time = 300ms;
    if (change) change(knobs);
    return knobs;
  }

  void run_round() {
    if (random_.chance(1, 4)) {
      ask_during_a_pause();
    } else {
      while (random_.chance(2, 3)) inject_fault();
      world_.run_for(random_.coin() ? 1ms : random_.between(Duration(1ms), 5s));
    }
    for (uint64_t steps = 1 + random_.below(3); steps > 0; --steps) ask_for_step();
    await_outcomes();
    for (const size_t node : permitted_) world_.crash(node, CrashMode::kProcessKilled);
    for (const size_t node : removed_) world_.crash(node, CrashMode::kProcessKilled);
    require_write();
    for (const size_t node : std::exchange(permitted_, {})) {
      if (!faulty_.contains(node) && !removed_.contains(node)) world_.start(node);
    }
    world_.run_for(8s);
    require_write();
  }

  void note(const char* count, size_t node) {
    ++result_.counts[count];
    story_ += fmt::format("; {}: {}", count, SimNetwork::id_of(node));
  }
  size_t any_voter() { return voters_[random_.below(voters_.size())]; }
  size_t healthy_voter() {
    size_t node = any_voter();
    for (int tries = 0; tries < 100 && (faulty_.contains(node) || !world_.is_running(node)); ++tries)
      node = any_voter();
    return node;
  }

  // The faults themselves always leave a majority.
  void inject_fault() {
    const size_t node = healthy_voter();
    const auto is_left = [&](size_t voter) { return voter != node && !faulty_.contains(voter); };
    if (static_cast<size_t>(std::ranges::count_if(voters_, is_left)) <= voters_.size() / 2) return;
    faulty_.insert(node);
    switch (random_.below(6)) {
      case 0:
        note("dead voters", node);
        return world_.crash(node, CrashMode::kPowerLoss);
      case 1:
        note("paused voters", node);
        return world_.freeze(node);
      default:
        note("hanging disks", node);
        return world_.machine(node).disk.hang_until(world_.now() + 24h);
    }
  }

  // The server is silent just when its machine asks, and goes on as the same process.
  void ask_during_a_pause() {
    const size_t node = healthy_voter();
    note("short pauses", node);
    world_.freeze(node);
    world_.run_for(3s);
    ask_for_permit(node);
    world_.run_for(3s);
    world_.thaw(node);
    world_.run_for(kPackageUpdateTime);
  }

  void ask_for_permit(size_t node) {
    v1::PermitStopRequest request;
    request.set_id(member_id_of(node).value());
    request.set_wait_ms(2000);
    ++unsettled_steps_;
    cluster_.call(healthy_voter(), "/conclave.v1.Cluster/PermitStop", request, [this, node](const NodeResponse& got) {
      const bool is_granted = got.is_ok() && parse_answer<v1::PermitStopResponse>(got.message).may_stop();
      note(is_granted ? "permits granted" : "permits refused", node);
      if (is_granted) permitted_.insert(node);
      if (got.outcome != NodeOutcome::kUnknown) --unsettled_steps_;
    });
  }

  void ask_for_step() {
    const size_t node = any_voter();
    if (random_.coin()) return ask_for_permit(node);
    node::MemberChange change{.kind = node::MemberChangeKind::kRemove, .id = member_id_of(node)};
    const bool replaces = random_.coin() && next_new_machine_ < world_.size();
    if (replaces)
      change = {
          .kind = node::MemberChangeKind::kReplace, .id = member_id_of(next_new_machine_++), .replaced = change.id};
    ++unsettled_steps_;
    cluster_.change_members(healthy_voter(), change, [this, node, replaces](const NodeResponse& got) {
      if (got.outcome == NodeOutcome::kUnknown) return note("changes with an unknown outcome", node);
      --unsettled_steps_;
      if (!got.is_ok()) return note("changes refused", node);
      note(replaces ? "voters replaced" : "voters removed", node);
      if (faulty_.contains(node)) ++result_.counts["faulty voters taken out"];
      removed_.insert(node);
    });
  }

  void await_outcomes() {
    for (const Instant end = world_.now() + kStepOutcomeTime; unsettled_steps_ > 0 && world_.now() < end;)
      world_.run_for(50ms);
    unsettled_steps_ = 0;
  }

  // It also learns the voters, from the server that has applied the write.
  void require_write() {
    bool is_written = false;
    for (int attempt = 0; attempt < 15 && !is_written; ++attempt) {
      const size_t node = cluster_.leader();
      const uint64_t number = ++last_write_;
      if (node != SIZE_MAX) {
        cluster_.put(node, "operator", cluster_.next_value(), {}, [this, number](const NodeResponse& got) {
          if (got.is_ok()) last_done_write_ = std::max(last_done_write_, number);
        });
      }
      world_.run_for(1s);
      is_written = last_done_write_ == number;
      if (!is_written) continue;
      voters_.clear();
      for (const Member& member : cluster_.server(node)->replica()->raft().membership().members()) {
        if (member.role == MemberRole::kVoter) voters_.push_back(machine_of(member.id));
      }
    }
    if (!is_written) cluster_.check().report_violation("nothing can be written" + story_);
  }

  RunResult& result_;
  Random random_;
  size_t next_new_machine_;
  const NodeKnobs knobs_;
  World world_;
  NodeCluster cluster_;
  std::vector<size_t> voters_;
  std::set<size_t> faulty_;
  std::set<size_t> permitted_;
  std::set<size_t> removed_;
  int unsettled_steps_ = 0;
  uint64_t last_write_ = 0;
  uint64_t last_done_write_ = 0;
  std::string story_;
};

}  // namespace

RunResult run_quorum_scenario(RunContext& context, const ChangeKnobs& change) {
  NodeServer::set_verbose(context.verbose);
  RunResult result;
  QuorumScenario(context, change, result).run();
  return result;
}

void add_quorum_suite() {
  add_suite({.name = "quorum",
             .description = "an operator removes, replaces and reboots servers beside hanging disks",
             .run = [](RunContext& context) { return run_quorum_scenario(context, {}); },
             .expected_counts = {"changes refused", "faulty voters taken out", "hanging disks", "permits granted",
                                 "permits refused", "short pauses", "voters removed", "voters replaced"}});
}

}  // namespace conclave::sim
