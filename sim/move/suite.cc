#include "sim/move/suite.h"

#include <algorithm>
#include <array>
#include <list>
#include <optional>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/namespaces.pb.h"
#include "conclave/v1/pool.pb.h"
#include "conclave/v1/queue.pb.h"
#include "etcd/rpc.pb.h"
#include "sim/families/workload.h"
#include "sim/move/caller.h"
#include "sim/move/client.h"
#include "sim/move/mover_process.h"
#include "sim/region/administrator.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using keyspace::MoveState;
using MoverJob = mover::MoverOptions::Job;

constexpr Duration kMoveStep = std::chrono::milliseconds(5);
constexpr uint64_t kMoveStepsPerSecond = 200;
constexpr size_t kMoversMax = 4;
// Without faults, a command needs the grace, a TTL and the delays.
constexpr Duration kCommandTimeMax = std::chrono::seconds(30);

class MoveRun final : private env::Clock {
 public:
  MoveRun(const RunContext& context, RunResult& result, bool has_families)
      : random_(context.seed),
        is_verbose_(context.verbose),
        result_(result),
        administrators_{
            {{kMovingNamespace, context.seed, result.counts}, {kMovingNamespace, ~context.seed, result.counts}}} {
    for (uint64_t count = 8 + random_.below(6); count > 0; --count)
      clients_.emplace_back(static_cast<MoveClient::Job>(count % 4), random_.fork(), check_, result.counts);
    if (has_families) {
      families_.emplace(kMovingNamespace, context.seed, result.counts);
      for (RegionAdministrator& administrator : administrators_) administrator.use_large_quota();
    }
  }

  void run(Duration time) {
    const Instant began = now_;
    set_up(0);
    set_up(1);
    has_faults_ = true;
    while (now_ - began < time && check_.violation().empty()) step();
    has_faults_ = false;
    movers_.clear();
    resolve();
    if (families_ && result_.message.empty()) let_families_end(*families_);
    if (!check_.violation().empty()) {
      result_.verdict = Verdict::kSafety;
      result_.message = check_.violation();
    } else if (!result_.message.empty()) {
      result_.verdict = Verdict::kLiveness;
    }
    result_.simulated_time = now_ - began;
    result_.operations_attempted = result_.operations_acknowledged = check_.uses();
    result_.digest = random_.next() ^ check_.uses() ^ state(0).digest() ^ state(1).digest();
  }

 private:
  struct Put {
    std::shared_ptr<RegionCall> call;
    std::string key;
    bool is_task = false;
    Instant deadline;
  };

  Instant now() override { return now_; }
  int64_t wall_milliseconds() override { return to_milliseconds(now_ - Instant()); }

  [[nodiscard]] keyspace::Keyspace& state(size_t side) { return regions_.at(side)->newest_keyspace(); }
  [[nodiscard]] keyspace::MoveRecord move_at(size_t side) {
    const keyspace::Namespace* const space = moving_namespace_in(state(side));
    return space == nullptr ? keyspace::MoveRecord() : space->move;
  }
  [[nodiscard]] bool is_open(size_t side) {
    const keyspace::Namespace* const space = moving_namespace_in(state(side));
    return space != nullptr && !space->is_closed;
  }
  [[nodiscard]] bool happens_every(uint64_t mean_seconds) {
    return random_.chance(1, mean_seconds * kMoveStepsPerSecond);
  }
  [[nodiscard]] Instant within(int64_t seconds) {
    return now_ + random_.between(Duration(), Duration(std::chrono::seconds(seconds)));
  }
  std::shared_ptr<RegionCall> call(size_t side, std::string_view path, const google::protobuf::MessageLite& request,
                                   bool is_root) {
    return regions_.at(side)->call(random_.below(Region::kVoters), path, request.SerializeAsString(), is_root);
  }

  // ---- One step of the world ----

  void step() {
    now_ += kMoveStep;
    if (has_faults_) {
      inject_faults();
      act_as_operators();
    }
    write();
    open_after_giving_up();
    std::erase_if(late_calls_, [this](const LateCall& late) {
      if (late.arrives_at > now_ || reachable_.at(late.side) == nullptr) return false;
      reachable_.at(late.side)->call(random_.below(Region::kVoters), late.call.path, late.call.request, true);
      return true;
    });
    for (std::optional<Region>& region : regions_) {
      region->step();
      check_.violate(region->work_violation());
    }
    check_.check_states({&state(0), &state(1)});
    for (size_t side = 0; side < reachable_.size(); ++side) {
      if (Region* const region = reachable_.at(side))
        check_.violate(administrators_.at(side).step(now_, *region, has_faults_));
    }
    count_states();
    for (MoveClient& client : clients_) client.step(now_, reachable_);
    caller_.step(now_, reachable_);
    if (is_open(1 - home_)) home_ = 1 - home_;
    if (families_) check_.violate(families_->step(now_, reachable_.at(home_), has_faults_));
    for (MoverProcess& mover : movers_) mover.step(now_, reachable_, has_faults_);
    std::erase_if(movers_, [this](const MoverProcess& mover) {
      if (mover.end() != nullptr && is_verbose_)
        fmt::print(stderr, "{} {}\n", wall_milliseconds(), mover.end()->message);
      return mover.end() != nullptr;
    });
  }

  void count_states() {
    for (size_t side = 0; side < regions_.size(); ++side) {
      const MoveState current = move_at(side).state;
      const MoveState before = std::exchange(states_.at(side), current);
      if (before == current) continue;
      const std::string& name = v1::MoveStatus::State_Name(static_cast<v1::MoveStatus::State>(current));
      if (is_verbose_) fmt::print(stderr, "{} cluster {}: {}\n", wall_milliseconds(), side, name);
      ++result_.counts[name];
      if (current == MoveState::kOpened) administrators_.at(side).count_features("moves", state(side));
      if (current == MoveState::kOpened && side == 0) ++result_.counts["moves back"];
      if (current != MoveState::kNone || before > MoveState::kCommitted) continue;
      ++result_.counts[before == MoveState::kCommitted ? "destinations given up" : "aborts"];
    }
  }

  // Founds the cluster, and creates the namespaces before any client can reach it. The id stays, as with one --join.
  void set_up(size_t side) {
    reachable_.at(side) = nullptr;
    keyspace::Keyspace empty;
    empty.skip(LogIndex(1));
    const uint64_t seed = random_.next();
    Region& region = regions_.at(side).emplace(static_cast<env::Clock&>(*this), save_state(empty), seed,
                                               keyspace::ClusterHistory{.id = side + 1, .generation = seed | 1U});
    const auto insist = [&](std::string_view path, const google::protobuf::MessageLite& request) {
      for (std::shared_ptr<RegionCall> made; made == nullptr || made->responses.empty();) {
        if (made == nullptr || made->has_ended()) made = call(side, path, request, true);
        if (has_faults_) {
          step();
        } else {
          now_ += kMoveStep;
          region.step();
        }
      }
    };
    v1::CreateNamespace space;
    space.set_name(kMovingNamespace);
    space.set_closed(side == 1);
    insist("/conclave.v1.Namespaces/Create", space);
    if (side == 0) {
      space.set_name(kStayingNamespace);
      insist("/conclave.v1.Namespaces/Create", space);
      v1::CreatePool pool;
      pool.set_name(kMovingPool);
      pool.mutable_settings()->set_delay_ms(static_cast<uint32_t>(to_milliseconds(MoveClient::kPoolDelay)));
      insist("/conclave.v1.Pools/Create", pool);
      v1::CreateQueue queue;
      queue.set_name(kMovingQueue);
      queue.mutable_settings()->set_attempts(kMovingQueueAttempts);
      queue.mutable_settings()->set_keep_result_ms(3'600'000);
      queue.mutable_settings()->set_open(true);
      insist("/conclave.v1.Queues/Create", queue);
      for (int item = 0; item < 4; ++item) {
        etcdserverpb::PutRequest put;
        put.set_key(fmt::format("{}/item{}", kMovingPool, item));
        insist("/etcdserverpb.KV/Put", put);
      }
    }
    reachable_.at(side) = &region;
  }

  // ---- Faults ----

  void inject_faults() {
    Region* const region = reachable_.at(random_.below(2));
    if (region != nullptr && happens_every(6)) {
      const size_t voter = random_.below(Region::kVoters);
      region->cut_off(voter, within(3));
    }
    if (region != nullptr && happens_every(6)) {
      ++result_.counts["crashes"];
      region->crash(random_.below(Region::kVoters));
    }
    if (happens_every(1)) {
      MoveClient& client = clients_[random_.below(clients_.size())];
      client.cut_off(within(6));
    }
    if (!movers_.empty() && happens_every(8)) movers_.pop_front();
    // Once the second cluster has opened it has the only copy, which no protocol could save.
    const MoveState second = move_at(1).state;
    const bool is_spare = second == MoveState::kArriving || second == MoveState::kCopied || second == MoveState::kMoved;
    const bool has_no_open_in_flight = move_at(0).state != MoveState::kOpened && !is_open(1);
    const bool is_committed = move_at(0).state == MoveState::kCommitted;
    if (reachable_[1] != nullptr && is_spare && has_no_open_in_flight && happens_every(is_committed ? 1 : 20)) {
      ++result_.counts["destinations set up anew"];
      set_up(1);
    }
  }

  // ---- Operators ----

  void start_mover(MoverJob job, size_t source) {
    const Duration grace = random_.between(Duration(), Duration(std::chrono::seconds(2)));
    movers_.emplace_back(mover::MoverOptions{.job = job, .name = kMovingNamespace, .grace = grace}, source,
                         random_.fork(), late_calls_);
  }
  [[nodiscard]] bool has_lost_destination() {
    return move_at(0).state == MoveState::kCommitted && move_at(0).destination != regions_[1]->history();
  }

  void act_as_operators() {
    const size_t side = random_.below(2);
    if (reachable_.at(side) == nullptr) return;
    if (movers_.size() < kMoversMax && happens_every(1)) {
      const uint64_t draw = random_.below(8);
      start_mover(draw > 1 ? MoverJob::kMove : draw == 0 ? MoverJob::kAbort : MoverJob::kAbortAndDiscard, side);
    }
    if (has_lost_destination() && happens_every(2)) give_up();
    // Root, who knows nothing of the move. A cluster without a move would obey, so it asks only a server that has one.
    const size_t server = random_.below(Region::kVoters);
    const keyspace::Namespace* const space = moving_namespace_in(regions_.at(side)->keyspace(server));
    if (space == nullptr || space->move.state != MoveState::kMoved || !happens_every(1)) return;
    v1::UpdateNamespace update;
    update.set_name(kMovingNamespace);
    update.set_closed(false);
    regions_.at(side)->call(server, "/conclave.v1.Namespaces/Update", update.SerializeAsString(), true);
  }

  // The operator's word is true only of the move that they have looked at, so the step names that one.
  void give_up() {
    const keyspace::MoveRecord move = move_at(0);
    v1::MoveStep step;
    step.set_action(v1::MoveStep::GIVE_UP);
    v1::MoveStatus& expected = *step.mutable_expected();
    expected.set_name(kMovingNamespace);
    expected.mutable_cluster()->set_id(move.source.id);
    expected.mutable_cluster()->set_generation(move.source.generation);
    expected.set_state(v1::MoveStatus::COMMITTED);
    expected.set_id(move.id);
    expected.set_version(move.version);
    late_calls_.push_back(
        {.arrives_at = within(2), .call = {.path = mover::kStepPath, .request = step.SerializeAsString()}});
  }

  void open_after_giving_up() {
    if (reachable_[0] == nullptr || is_open(0) || move_at(0).state != MoveState::kNone || !random_.chance(1, 20))
      return;
    v1::UpdateNamespace update;
    update.set_name(kMovingNamespace);
    update.set_closed(false);
    call(0, "/conclave.v1.Namespaces/Update", update, true);
  }

  // One put at a time, to either cluster, and now and then as root.
  void write() {
    if (put_ && (put_->call->has_ended() || now_ >= put_->deadline)) {
      const bool is_acknowledged = !put_->call->responses.empty();
      if (is_acknowledged && put_->is_task) check_.note_task(put_->key.substr(put_->key.find('/') + 1));
      if (is_acknowledged && !put_->is_task) check_.note_key(put_->key, true);
      put_->call->cancel();
      put_.reset();
    }
    const size_t side = random_.below(2);
    if (put_ || reachable_.at(side) == nullptr || !random_.chance(1, 10)) return;
    const bool is_task = random_.chance(1, 5);
    etcdserverpb::PutRequest put;
    // The names are in another order than the keys' creation.
    put.set_key(fmt::format("{}/{:x}", is_task ? kMovingQueue : "pay/keys", random_.next()));
    put.set_value(put.key());
    const size_t server = random_.below(Region::kVoters);
    // Root may write to a namespace that is merely closed, which is not where the team's keys are.
    const keyspace::Namespace* const space = moving_namespace_in(regions_.at(side)->keyspace(server));
    const bool is_root = space != nullptr && (!space->is_closed || space->move.blocks_writes()) && random_.chance(1, 4);
    put_ = {.call = regions_.at(side)->call(server, "/etcdserverpb.KV/Put", put.SerializeAsString(), is_root),
            .key = put.key(),
            .is_task = is_task,
            .deadline = now_ + std::chrono::seconds(1)};
  }

  // ---- The end ----

  void run_command(MoverJob job, size_t source) {
    start_mover(job, source);
    for (const Instant end = now_ + kCommandTimeMax; !movers_.empty() && check_.violation().empty(); step()) {
      if (now_ < end) continue;
      result_.message = "a command does not end";
      movers_.clear();
    }
  }

  // Does what the manual says for each state. The late calls are delivered first.
  void resolve() {
    for (LateCall& late : late_calls_) late.arrives_at = std::min(late.arrives_at, within(3));
    for (const Instant end = now_ + std::chrono::seconds(8); now_ < end && check_.violation().empty();) step();
    for (const size_t side : {size_t{0}, size_t{1}, size_t{0}, size_t{1}}) {
      const keyspace::MoveRecord move = move_at(side);
      const bool cannot_arrive = move.destination != regions_.at(1 - side)->history() || is_open(1 - side);
      if (side == 0 && has_lost_destination()) {
        run_command(MoverJob::kGiveUpOtherSide, side);
        while (!is_open(0) && move_at(0).state == MoveState::kNone && check_.violation().empty()) step();
      } else if (move.state == MoveState::kNone || (move.state <= MoveState::kDrained && cannot_arrive)) {
        run_command(MoverJob::kAbortAndDiscard, side);
      } else if (move.state <= MoveState::kMoved) {
        run_command(MoverJob::kMove, side);
      }
    }
    const uint64_t uses_before = check_.uses();
    const size_t home = is_open(0) ? 0 : 1;
    const Revision settled = state(home).revision();
    for (const Instant end = now_ + std::chrono::seconds(5); now_ < end && check_.violation().empty();) step();
    if (!is_open(0) && !is_open(1)) {
      result_.message = "the namespace is closed in both clusters";
    } else if (move_at(0).is_unfinished() || move_at(1).is_unfinished()) {
      result_.message = "no command has finished the move";
    } else if (moving_namespace_in(state(is_open(0) ? 1 : 0))->usage.keys != 0) {
      result_.message = "the closed namespace still has keys";
    } else if (check_.uses() == uses_before) {
      result_.message = "the clients have not gone on";
    } else if (administrators_.at(home).is_schedule_stuck(state(home), settled)) {
      result_.message = "the schedule does not fire after the move";
    } else {
      check_.check_content(state(is_open(0) ? 0 : 1));
    }
  }

  void let_families_end(const FamilyWorkload& families) {
    for (const Instant end = now_ + FamilyWorkload::kTimeToEndMax; now_ < end && check_.violation().empty(); step()) {
      result_.message = families.why_unfinished(*reachable_.at(home_));
      if (result_.message.empty()) return;
    }
  }

  Random random_;
  const bool is_verbose_;
  RunResult& result_;
  std::array<RegionAdministrator, 2> administrators_;
  Instant now_{std::chrono::seconds(1000)};
  bool has_faults_ = false;
  MoveCheck check_;
  std::vector<MoveClient> clients_;
  MoveCaller caller_{random_.fork(), check_, result_.counts};
  std::optional<FamilyWorkload> families_;
  size_t home_ = 0;  // where the namespace was last open
  std::vector<LateCall> late_calls_;
  std::list<MoverProcess> movers_;
  std::optional<Put> put_;
  std::array<std::optional<Region>, 2> regions_;
  std::array<Region*, 2> reachable_{};  // null until the cluster has its namespaces
  std::array<MoveState, 2> states_{};
};

RunResult run_move(RunContext& context) {
  RunResult result;
  MoveRun(context, result, false).run(context.time);
  return result;
}

}  // namespace

RunResult run_move_with_families(RunContext& context) {
  RunResult result;
  MoveRun(context, result, true).run(context.time);
  return result;
}

void add_move_suite() {
  add_suite({.name = "move",
             .description = "a namespace moves between two clusters, by several movers at once, under running clients",
             .run = &run_move,
             .expected_counts = {"DISCARDING", "EXPIRING", "MOVED", "aborts", "crashes", "destinations given up",
                                 "holders asked to give back", "moves back", "tasks completed while draining",
                                 "moves with access control", "moves with limits", "moves with a schedule",
                                 "results read after a move", "deaths read after a move", "moves after a swap",
                                 "moves during a permit"}});
}

}  // namespace conclave::sim
