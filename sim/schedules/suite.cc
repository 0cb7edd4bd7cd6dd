#include "sim/schedules/suite.h"

#include <algorithm>
#include <array>
#include <utility>

#include "etcd/rpc.pb.h"
#include "sim/node/node_cluster.h"
#include "sim/node/node_suite.h"
#include "sim/schedules/check.h"
#include "sim/schedules/runs_check.h"
#include "sim/schedules/worker.h"
#include "sim/timeline/reader.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr size_t kScheduleCount = 6;
// The first of kPeriodicExpressions are due within seconds.
constexpr size_t kShortPeriodCount = 3;

// Changes the schedules, finishes and retries their tasks, and sets the wall clocks.
class ScheduleOperator final : public Workload {
 public:
  ScheduleOperator(World& world, NodeCluster& cluster, bool is_fault_free, RunResult& result)
      : world_(world),
        cluster_(cluster),
        is_fault_free_(is_fault_free),
        result_(result),
        random_(world.decisions().generator("schedules.operator")),
        check_(world, cluster, is_fault_free, result),
        runs_(world, cluster.check(), is_fault_free, result),
        worker_(world, cluster) {}

  void start() override {
    repeat(milliseconds(150), &ScheduleOperator::change_a_schedule);
    repeat(seconds(4), &ScheduleOperator::finish_tasks);
    repeat(seconds(1), &ScheduleOperator::send_worker);
    repeat(seconds(5), &ScheduleOperator::retry_tasks);
    if (!is_fault_free_) repeat(seconds(3), &ScheduleOperator::set_clocks);
    watch_clocks();
  }

  // All clocks become right but the leader's, so it has to hand over. Two voters could not outvote it.
  void begin_liveness_phase() override {
    is_healed_ = true;
    set_clocks_right();
    const size_t leader = cluster_.leader();
    has_one_wrong_clock_ = leader != SIZE_MAX && !is_fault_free_ && cluster_.fewest_voters() >= 3;
    if (has_one_wrong_clock_) world_.machine(leader).clock.jump_wall_clock(std::chrono::hours(random_.coin() ? 1 : -1));
    for (size_t i = 0; i < kScheduleCount; ++i) runs_when_healed_.at(i) = check_.runs_of(name_of(i));
  }

  // A run that was decided before the healing may be committed after it, so two are needed.
  [[nodiscard]] std::string describe_pending_work() const override {
    for (size_t i = 0; i < kScheduleCount; ++i) {
      if (check_.runs_of(name_of(i)) < runs_when_healed_.at(i) + 2) return name_of(i) + " does not fire";
    }
    return {};
  }

  [[nodiscard]] std::string check_at_end() override {
    for (size_t node = 0; node < world_.size(); ++node) {
      const auto timeline = cluster_.service(node) == nullptr ? std::nullopt : read_timeline(world_, cluster_, node);
      if (const std::string wrong = timeline ? runs_.compare_with(*timeline) : ""; !wrong.empty())
        return fmt::format("server {}: {}", node + 1, wrong);
    }
    return cluster_.check().violation();
  }

 private:
  static std::string name_of(size_t number) { return fmt::format("s{}", number); }

  void repeat(Duration mean, void (ScheduleOperator::*step)()) {
    world_.scheduler().schedule(world_.now() + random_.exponential(mean), [this, mean, step] {
      if (cluster_.are_workloads_done()) return;
      (this->*step)();
      repeat(mean, step);
    });
  }
  void set_clocks_right() {
    check_.read_clocks();
    agree_on(NodeClock(world_.scheduler(), {}, 0).wall_milliseconds());
  }
  void watch_clocks() {
    // A removal that was asked for before the healing can still leave two voters.
    if (has_one_wrong_clock_ && cluster_.fewest_voters() < 3) {
      has_one_wrong_clock_ = false;
      set_clocks_right();
    }
    check_.read_clocks();
    world_.scheduler().schedule(world_.now() + milliseconds(20), [this] { watch_clocks(); });
  }
  void call(const std::string& path, const NodeCluster::Request& request) {
    ++result_.operations_attempted;
    cluster_.call(cluster_.pick_server(), path, request, [this](const NodeResponse& response) {
      if (response.is_ok()) ++result_.operations_acknowledged;
    });
  }

  void declare(size_t number, size_t expression, bool replaces) {
    v1::CreateSchedule request;
    request.set_name(name_of(number));
    request.set_replace(replaces);
    v1::ScheduleSettings& settings = *request.mutable_settings();
    settings.set_expression(kPeriodicExpressions[expression].text);
    settings.set_time_zone(std::string(number % 2 == 0 ? "UTC" : kDisputedZone));
    settings.set_queue(std::string(kScheduledQueue));
    settings.set_allow_overlap(number % 3 != 0);
    settings.set_late_max_ms(number == 1 || number == 3 ? 1000 : 0);
    settings.set_start_within_ms(number < 2 ? 1000 + 2000 * number : 0);
    if (replaces) settings.set_paused(false);
    call("/conclave.v1.Schedules/Create", request);
  }
  void update(size_t number, bool resets, std::optional<bool> paused) {
    v1::UpdateSchedule request;
    request.set_name(name_of(number));
    request.set_reset(resets);
    // Another workload may have taken the creator's rights away.
    request.set_take_over(is_healed_ && cluster_.has_own_clients());
    if (paused) request.mutable_settings()->set_paused(*paused);
    if (!paused && !resets) request.mutable_settings()->set_value("=" + cluster_.next_value());
    call("/conclave.v1.Schedules/Update", request);
  }
  template <class Request>
  void call_by_name(const std::string& method, size_t number) {
    Request request;
    request.set_name(name_of(number));
    call("/conclave.v1.Schedules/" + method, request);
  }

  void change_a_schedule() {
    const size_t number = random_.below(kScheduleCount);
    if (is_healed_)
      return random_.coin() ? declare(number, number % kShortPeriodCount, true) : update(number, true, std::nullopt);
    const uint64_t percent = random_.below(100);
    if (percent < 25) return declare(number, number % std::size(kPeriodicExpressions), false);
    if (percent < 30) return declare(number, random_.below(std::size(kPeriodicExpressions)), true);
    if (percent < 35) return update(number, false, true);
    if (percent < 55) return update(number, false, false);
    if (percent < 80) return update(number, false, std::nullopt);
    if (percent < 88) return update(number, true, std::nullopt);
    if (percent < 98) return call_by_name<v1::RunSchedule>("Run", number);
    call_by_name<v1::DeleteSchedule>("Delete", number);
  }

  void send_worker() { worker_.visit(); }
  void retry_tasks() {
    v1::RetryTasks request;
    request.set_queue(std::string(kScheduledQueue));
    call("/conclave.v1.Queues/Retry", request);
  }
  void finish_tasks() {
    v1::UpdateQueue opening;
    opening.set_name(std::string(kScheduledQueue));
    opening.mutable_settings()->set_open(true);
    call("/conclave.v1.Queues/Update", opening);
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(fmt::format("{}/", kScheduledQueue));
    request.set_range_end(fmt::format("{}0", kScheduledQueue));
    call("/etcdserverpb.KV/DeleteRange", request);
  }

  void agree_on(int64_t wall_ms) {
    for (size_t node = 0; node < world_.size(); ++node) {
      NodeClock& clock = world_.machine(node).clock;
      clock.jump_wall_clock(milliseconds(wall_ms - clock.wall_milliseconds()));
    }
  }
  // Small steps back are the ones that could repeat an instant, and a step of over a year takes several commands.
  void set_clocks() {
    if (is_healed_) return;
    check_.read_clocks();
    constexpr std::array<int64_t, 10> kStepSeconds{0, 0, -2, -4, -8, 3, 30, -90, 7200, int64_t{500} * 86'400};
    const int64_t step_ms = 1000 * kStepSeconds.at(random_.below(kStepSeconds.size()));
    const size_t leader = cluster_.leader();
    const size_t node = leader != SIZE_MAX && random_.coin() ? leader : random_.below(world_.size());
    NodeClock& clock = world_.machine(node).clock;
    if (random_.chance(1, 3)) return clock.jump_wall_clock(milliseconds(step_ms));
    agree_on(world_.machine((node + 1) % world_.size()).clock.wall_milliseconds() + step_ms);
  }

  World& world_;
  NodeCluster& cluster_;
  const bool is_fault_free_;
  RunResult& result_;
  Random random_;
  SchedulesCheck check_;
  RunsCheck runs_;
  VisitingWorker worker_;
  bool is_healed_ = false;
  bool has_one_wrong_clock_ = false;
  std::array<uint64_t, kScheduleCount> runs_when_healed_{};
};

RunResult run_schedules(RunContext& context) {
  // Only without faults may no run be missed.
  const bool is_fault_free = context.seed % 8 == 0;
  const SwarmParameters parameters =
      is_fault_free ? fault_free_parameters(context.seed, 3) : draw_workload_parameters(context.seed);
  NodeKnobs knobs = is_fault_free ? NodeKnobs() : draw_node_knobs(parameters);
  add_schedules(knobs, is_fault_free);
  return run_workloads(context, parameters, knobs);
}

}  // namespace

void add_schedules(NodeKnobs& knobs, bool is_fault_free) {
  knobs.timeline_bytes = 16 << 20;
  knobs.timeline_pending_bytes = 1 << 20;
  if (!is_fault_free) {
    knobs.time_zone_rules = {knobs.sessions.rules_of_zone,
                             [](std::string_view zone) { return zone == kDisputedZone ? "Etc/GMT-2" : zone; }};
  }
  knobs.replica.raft.uncommitted_bytes_max = std::max<size_t>(knobs.replica.raft.uncommitted_bytes_max, 8192);
  knobs.replica.snapshot_threshold_bytes = 4096;
  knobs.storage.segment_bytes = std::min<uint64_t>(knobs.storage.segment_bytes, uint64_t{1} << 20);
  knobs.workloads.push_back(workload<ScheduleOperator>(is_fault_free));
}

void add_schedules_suite() {
  Suite suite{.name = "schedules",
              .description = "schedules under crashes, partitions and jumping clocks",
              .run = &run_schedules};
  suite.expected_counts = {"runs fired",
                           "schedules reset",
                           "skips: MISSED",
                           "skips: OVERLAP",
                           "skips: TOO_LATE",
                           "snapshots installed",
                           "runs at fixed times",
                           "runs started",
                           "runs dropped",
                           "dead runs retried",
                           "records of schedules checked"};
  suite.coverage_mark_files = {"src/coordination/schedule/", "src/node/health/wall_clocks"};
  suite.default_last_seed = 100;
  add_suite(std::move(suite));
}

}  // namespace conclave::sim
