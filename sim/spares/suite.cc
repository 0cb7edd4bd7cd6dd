#include "sim/spares/suite.h"

#include <algorithm>
#include <array>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/cluster.pb.h"
#include "sim/run/runner.h"
#include "sim/run/swarm.h"
#include "sim/spares/check.h"
#include "wal/log.h"

namespace conclave::sim {
namespace {

using namespace std::chrono_literals;

constexpr Duration kSparesPollInterval = 10ms;
constexpr Duration kReplacedSilenceMax = 60s;
constexpr Duration kPlannedStop = 15s;
// A script gives up on a call after this time, by which the servers have dropped the request too.
constexpr Duration kScriptPatience = 25s;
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
        machines_(voters_ + spares_ + 1),
        rules_{.voters = voters_, .replica = machines_.size() - 1, .replace_after = 5s * (1 + random_.below(3))},
        knobs_(draw_knobs(change)),
        world_(fault_free_parameters(context.seed, machines_.size()), *context.decisions),
        cluster_(world_, knobs_, false, result),
        check_(world_, cluster_, knobs_, rules_, result) {}

  void run() {
    const Instant begun = world_.now();
    NodeServer::set_verbose(context_.verbose);
    cluster_.install();
    cluster_.start_clients();
    set_up();
    for (size_t node = 0; node < machines_.size(); ++node) after(random_.exponential(20s), [this, node] { ask(node); });
    inject_fault();
    run_until(world_.now() + context_.time, [] { return false; });
    heal();
    if (!run_until(world_.now() + kFullStrengthTimeMax, [this] { return why_not_whole().empty(); })) {
      result_.verdict = Verdict::kLiveness;
      result_.message = why_not_whole();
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
  struct MachineState {
    bool is_dead = false;  // for good
    uint64_t stop_count = 0;
    uint64_t call_number = 0;  // tells the script's current call from those that it has given up on
    bool has_rebooted_since_healing = false;
  };

  NodeKnobs draw_knobs(const ChangeKnobs& change) {
    NodeKnobs knobs;
    knobs.is_spare.assign(machines_.size(), true);
    std::fill_n(knobs.is_spare.begin(), voters_, false);
    if (random_.chance(2, 3)) {
      for (size_t node = 0; node < machines_.size(); ++node) knobs.zones.push_back(fmt::format("zone{}", node));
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
      world_.run_for(kSparesPollInterval);
      check_.poll();
    }
    return false;
  }

  void insist(std::string_view path, const NodeCluster::Request& request) {
    bool is_done = false;
    for (int attempt = 0; attempt < 10 && !is_done; ++attempt) {
      const auto id = cluster_.call(0, path, request, [&is_done](const NodeResponse& got) { is_done = got.is_ok(); });
      run_until(world_.now() + 2s, [&is_done] { return is_done; });
      cluster_.cancel(id);
    }
    if (!is_done) cluster_.check().report_violation(fmt::format("{} fails without any fault", path));
  }

  void set_up() {
    world_.run_for(3s);
    v1::ChangeSettingsRequest settings;
    settings.mutable_settings()->set_replace_after_ms(to_milliseconds(rules_.replace_after));
    insist("/conclave.v1.Cluster/ChangeSettings", settings);
    for (size_t node = voters_; node < machines_.size(); ++node) {
      v1::AddMemberRequest request;
      request.set_name(peer_address_of(node));
      request.set_address(request.name());
      request.set_replica(true);
      request.set_spare(node != rules_.replica);
      insist("/conclave.v1.Cluster/AddMember", request);
    }
  }

  // ---- Machines ----

  void stop(size_t node, bool is_planned, Duration downtime) {
    // Frames that a slow link holds back would make a dead machine look alive.
    for (size_t other = 0; other < machines_.size(); ++other) {
      if (other != node) world_.network().unclog(node, other);
    }
    check_.note_stop(node, is_planned);
    world_.crash(node, is_planned || random_.coin() ? CrashMode::kProcessKilled : CrashMode::kPowerLoss);
    after(downtime, [this, node, count = ++machines_[node].stop_count] {
      if (machines_[node].is_dead || machines_[node].stop_count != count) return;
      check_.note_start(node);
      world_.start(node);
    });
  }

  // ---- The scripts that reboot them ----

  void ask(size_t node) {
    MachineState& machine = machines_[node];
    if (machine.is_dead || check_.was_removed(node) || machine.has_rebooted_since_healing) return;
    v1::PermitStopRequest request;
    request.set_id(member_id_of(node).value());
    request.set_duration_ms(to_milliseconds(kPlannedStop));
    const auto next = [this, node, number = ++machine.call_number, asked_at = world_.now()](const NodeResponse& got) {
      if (machines_[node].call_number != number) return;
      ++machines_[node].call_number;
      if (got.is_ok() && parse_answer<v1::PermitStopResponse>(got.message).may_stop()) {
        check_.note_permit(node, asked_at, kPlannedStop);
        after(random_.between(0s, Duration(3s)), [this, node] { use_permit(node); });
      } else {
        const bool may_still_be_granted = got.outcome == NodeOutcome::kUnknown;
        after(may_still_be_granted ? knobs_.replica.request_timeout : random_.exponential(1s),
              [this, node] { ask(node); });
      }
    };
    const auto id = cluster_.call(cluster_.pick_server(), "/conclave.v1.Cluster/PermitStop", request, next);
    after(kScriptPatience, [this, id, next] {
      cluster_.cancel(id);
      next({});
    });
  }

  void use_permit(size_t node) {
    if (!is_healed_ && random_.chance(1, 10)) {
      ++result_.counts["permits cancelled"];
      check_.note_permit_returned(node);
      v1::CancelPermitRequest request;
      request.set_id(member_id_of(node).value());
      cluster_.call(cluster_.pick_server(), "/conclave.v1.Cluster/CancelPermit", request);
      // If the cancellation fails, the next reboot ends the permit.
      return after(kScriptPatience, [this, node] { ask(node); });
    }
    const bool runs_overtime = !is_healed_ && random_.chance(1, 6);
    const Duration downtime =
        runs_overtime ? random_.between(Duration(15s), 40s) : random_.between(Duration(200ms), 12s);
    stop(node, true, downtime);
    machines_[node].has_rebooted_since_healing = is_healed_;
    // Some scripts ask again while their machine is still starting.
    after(downtime + (random_.chance(1, 4) ? 0s : random_.exponential(is_healed_ ? 1s : 30s)),
          [this, node] { ask(node); });
  }

  // ---- Faults ----

  void inject_fault() {
    if (is_healed_) return;
    after(random_.exponential(6s), [this] { inject_fault(); });
    const size_t node = random_.below(machines_.size());
    const size_t leader = cluster_.leader();
    const Duration time = random_.between(Duration(1s), 2 * rules_.replace_after);
    switch (random_.below(7)) {
      case 0:
        return kill_for_good(node);
      case 1:
        if (world_.is_running(node)) stop(node, false, time);
        return;
      case 2:
        if (leader != SIZE_MAX) stop(leader, false, time / 4);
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
    for (size_t node = 0; node < machines_.size(); ++node) {
      dead += machines_[node].is_dead ? 1 : 0;
      dead_voters += machines_[node].is_dead && may_be_voter(node) ? 1 : 0;
    }
    if (dead + 1 >= spares_ || dead_voters >= voters_ / 2 || world_.now() < last_death_at_ + 10s) return;
    ++result_.counts["machines dead for good"];
    last_death_at_ = world_.now();
    machines_[victim].is_dead = true;
    stop(victim, false, {});
  }

  [[nodiscard]] bool may_be_voter(size_t node) {
    for (size_t other = 0; other < machines_.size(); ++other) {
      if (machines_[other].is_dead) continue;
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
    for (size_t other = 0; other < machines_.size(); ++other) {
      if (other == node) continue;
      world_.network().set_open(CutLayer::kCut, node, other, is_open);
      world_.network().set_open(CutLayer::kCut, other, node, is_open);
    }
    if (!is_over) after(random_.exponential(2s), [this, node, until] { flap(node, until); });
  }

  void slow_down(size_t node, Duration time) {
    check_.note_trouble(node, world_.now() + time);
    for (size_t other = 0; other < machines_.size(); ++other) {
      if (other != node) world_.network().clog(other, node, world_.now() + time);
    }
  }

  void partition(Duration time) {
    using enum FaultKind;
    constexpr std::array kShapes = {kPartition, kPartitionPartial, kPartitionBridge, kIsolation};
    const FaultKind shape = kShapes.at(random_.below(kShapes.size()));
    world_.network().set_topology(CutLayer::kPartition, make_partition(shape, machines_.size(), random_));
    after(time, [this] { world_.network().clear(CutLayer::kPartition); });
  }

  // ---- The end ----

  void heal() {
    is_healed_ = true;
    world_.network().heal(std::vector<bool>(machines_.size(), true));
    // Heavy workloads come to an end, because the minutes until full strength would take too long to simulate.
    if (!knobs_.workloads.empty()) cluster_.begin_liveness_phase(std::vector<bool>(machines_.size(), true));
  }

  [[nodiscard]] std::string why_not_whole() {
    const size_t leader = cluster_.leader();
    if (leader == SIZE_MAX) return "there is no leader";
    const node::Replica& replica = *cluster_.server(leader)->replica();
    const node::UpkeepRecord& record = replica.upkeep().record();
    for (size_t node = 0; node < machines_.size(); ++node) {
      const NodeId id = member_id_of(node);
      const Member* const member = replica.raft().membership().find(id);
      if (member == nullptr) continue;
      const char* wrong = nullptr;
      if (record.replacement_of(id) != nullptr) {
        wrong = "is neither back nor removed";
      } else if (machines_[node].is_dead) {
        if (member->role == MemberRole::kVoter) wrong = "is dead, and still a voter";
      } else if (!machines_[node].has_rebooted_since_healing) {
        wrong = "gets no permit";
      } else if (record.permit_of(id) != nullptr) {
        wrong = "still has its permit";
      } else if (member->role != MemberRole::kVoter && node != rules_.replica && !replica.is_spare(id)) {
        wrong = "is neither a voter nor a spare";
      }
      if (wrong != nullptr)
        return fmt::format("server {} {}, in {}", SimNetwork::id_of(node), wrong,
                           replica.raft().membership().describe());
    }
    return {};
  }

  const RunContext& context_;
  RunResult& result_;
  Random random_;
  const size_t voters_;
  const size_t spares_;
  std::vector<MachineState> machines_;
  const SparesCheck::Rules rules_;
  const NodeKnobs knobs_;
  World world_;
  NodeCluster cluster_;
  SparesCheck check_;
  Instant last_death_at_{};
  bool is_healed_ = false;
};

}  // namespace

RunResult run_spares_scenario(RunContext& context, const ChangeKnobs& change) {
  RunResult result;
  SparesScenario(context, change, result).run();
  return result;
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
