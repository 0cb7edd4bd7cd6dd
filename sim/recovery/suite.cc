#include "sim/recovery/suite.h"

#include <algorithm>
#include <array>
#include <optional>
#include <vector>

#include <fmt/format.h>

#include "conclave/v1/pool.pb.h"
#include "conclave/v1/queue.pb.h"
#include "etcd/rpc.pb.h"
#include "node/leases/retire_sessions.h"
#include "node/membership/placement.h"
#include "node/membership/upkeep_record.h"
#include "sim/families/workload.h"
#include "sim/recovery/client.h"
#include "sim/region/administrator.h"
#include "sim/run/runner.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kRecoveryStep = milliseconds(5);
constexpr uint64_t kStepsPerSecond = 200;
// After this time, no client trusts what the old cluster has granted.
constexpr Duration kTrustMax = RecoveryClient::kTtlMax + RecoveryClient::kLockDelayMax;
// Enough for the last fault to end, for an election, and for every old session to expire.
constexpr Duration kCalmTime = seconds(20) + kTrustMax;

class RecoveryRun final : private env::Clock {
 public:
  RecoveryRun(uint64_t seed, RunResult& result, bool has_families)
      : random_(seed), result_(result), administrator_("team", seed, result.counts) {
    for (uint64_t count = 8 + random_.below(8); count > 0; --count) {
      clients_.emplace_back(static_cast<RecoveryClient::Job>(count % 4), random_.fork(), check_, result.counts);
    }
    if (has_families) {
      families_.emplace("team", seed, result.counts);
      administrator_.use_large_quota();
    }
  }

  void run(Duration time) {
    const Instant began = now_;
    keyspace::Keyspace empty;
    empty.skip(LogIndex(1));
    region_.emplace(clock(), save_state(empty), random_.next());
    while (now_ - began < time && check_.violation().empty()) {
      // A short life ends before the sessions of the last restore have, and a swap needs a long one.
      is_life_long_ = random_.chance(1, 4);
      const Duration life_max = seconds(is_life_long_ ? 60 : 20);
      run_for(random_.between(seconds(1), life_max), true);
      lose_and_restore();
    }
    const uint64_t uses_before = check_.uses();
    const Revision restored = region_->newest_keyspace().revision();
    run_for(kCalmTime, false);
    const Instant families_end_by = now_ + FamilyWorkload::kTimeToEndMax;
    while (!why_families_go_on().empty() && now_ < families_end_by && check_.violation().empty())
      run_for(seconds(1), false);
    if (administrator_.is_schedule_stuck(region_->newest_keyspace(), restored))
      check_.violate("the schedule does not fire after the restore");
    if (!check_.violation().empty()) {
      result_.verdict = Verdict::kSafety;
      result_.message = check_.violation();
    } else if (result_.message = why_not_recovered(uses_before); !result_.message.empty()) {
      result_.verdict = Verdict::kLiveness;
    }
    result_.simulated_time = now_ - began;
    result_.operations_attempted = result_.operations_acknowledged = check_.uses();
    result_.counts["claims inherited"] = check_.inherited_claims();
    result_.digest = random_.next() ^ check_.uses() ^ region_->newest_keyspace().digest();
  }

 private:
  Instant now() override { return now_; }
  int64_t wall_milliseconds() override { return to_milliseconds(now_ - Instant()); }
  env::Clock& clock() { return *this; }

  void run_for(Duration time, bool has_faults) {
    for (const Instant end = now_ + time; now_ < end && check_.violation().empty(); now_ += kRecoveryStep) {
      if (region_) {
        if (has_faults) inject_faults();
        act_as_other_users();
        region_->step();
        check_.violate(region_->work_violation());
        check_.check_state(now_, region_->newest_keyspace());
        check_.violate(administrator_.step(now_, *region_, has_faults));
      }
      for (RecoveryClient& client : clients_) client.step(now_, region_ ? &*region_ : nullptr);
      if (families_) check_.violate(families_->step(now_, region_ ? &*region_ : nullptr, has_faults));
    }
  }

  [[nodiscard]] bool happens_every(uint64_t mean_seconds) { return random_.chance(1, mean_seconds * kStepsPerSecond); }
  [[nodiscard]] Instant within(Duration most) { return now_ + random_.between(Duration::zero(), most); }

  void inject_faults() {
    if (happens_every(8)) {
      const size_t voter = random_.below(Region::kVoters);
      region_->cut_off(voter, within(seconds(3)));
    }
    if (happens_every(is_life_long_ ? 40 : 6)) region_->cut_off(Region::kStandby, within(seconds(10)));
    if (happens_every(1)) {
      RecoveryClient& client = clients_[random_.below(clients_.size())];
      client.cut_off(within(seconds(8)));
    }
    if (happens_every(5)) backups_.push_back(save_state(region_->newest_keyspace()));
  }

  void act_as_other_users() {
    if (!random_.chance(5, kStepsPerSecond)) return;
    const size_t server = random_.below(Region::kVoters);
    v1::CreatePool pool;
    pool.set_name(kRecoveryPool);
    region_->call(server, "/conclave.v1.Pools/Create", pool.SerializeAsString());
    v1::CreateQueue queue;
    queue.set_name(kRecoveryQueue);
    queue.mutable_settings()->set_open(true);
    region_->call(server, "/conclave.v1.Queues/Create", queue.SerializeAsString());
    etcdserverpb::PutRequest put;
    const bool is_item = random_.coin();
    put.set_key(is_item ? fmt::format("{}/item{}", kRecoveryPool, random_.below(8))
                        : fmt::format("{}/task{}", kRecoveryQueue, ++last_task_));
    region_->call(server, "/etcdserverpb.KV/Put", put.SerializeAsString());
    // A program that also uses etcd's API needs no secret to renew its session's lease.
    for (const LeaseId lease : check_.old_leases()) {
      etcdserverpb::LeaseKeepAliveRequest renewal;
      renewal.set_id(lease.value());
      region_->call(server, "/etcdserverpb.Lease/LeaseKeepAlive", renewal.SerializeAsString());
    }
  }

  [[nodiscard]] std::string choose_source() {
    const uint64_t draw = random_.below(3);
    if (draw == 0 && !backups_.empty()) {
      ++result_.counts["restores of a backup"];
      return random_.coin() ? backups_.back() : backups_[random_.below(backups_.size())];
    }
    ++result_.counts[draw == 1 ? "recoveries from a voter" : "promotions of the standby"];
    return save_state(region_->keyspace(draw == 1 ? random_.below(Region::kVoters) : Region::kStandby));
  }

  // Does to the state what server::rebuild_cluster() does.
  void lose_and_restore() {
    const std::unique_ptr<keyspace::Keyspace> state = load_state(choose_source());
    if (state->revision() < region_->newest_keyspace().revision()) ++result_.counts["sources that were stale"];
    administrator_.count_features("restores", *state);
    region_.reset();
    for (RecoveryClient& client : clients_) client.note_disaster();
    // Either the cluster's pause covers the clients' TTLs, or the operator waits as docs/operate/backup.md asks.
    const bool has_waited = random_.coin();
    ++result_.counts[has_waited ? "restores after a wait" : "restores without a wait"];
    if (has_waited) run_for(kTrustMax, false);
    check_.note_restore(now_, *state);
    node::retire_sessions(*state);
    node::pause_grants(*state, has_waited ? Duration(milliseconds(500)) : kTrustMax);
    node::forget_members(state->tables());
    if (state->system_record(node::kUpkeepRecordKey) != nullptr) check_.violate("a restore has kept permits or swaps");
    state->bump_revision(wall_milliseconds() * 1000 - state->revision().value());
    while (state->run_background_slice()) {
    }
    region_.emplace(clock(), save_state(*state), random_.next());
  }

  [[nodiscard]] std::string why_families_go_on() { return families_ ? families_->why_unfinished(*region_) : ""; }

  [[nodiscard]] std::string why_not_recovered(uint64_t uses_before) {
    if (!check_.old_leases().empty()) {
      return fmt::format("session {:x} is from before the restore, and never ends",
                         check_.old_leases().begin()->value());
    }
    if (std::ranges::any_of(clients_, &RecoveryClient::has_old_session)) return "a client has not heard of its loss";
    return check_.uses() == uses_before ? "the clients have not gone on" : why_families_go_on();
  }

  Random random_;
  RunResult& result_;
  RegionAdministrator administrator_;
  Instant now_{seconds(1000)};
  RecoveryCheck check_;
  std::vector<RecoveryClient> clients_;
  std::optional<FamilyWorkload> families_;
  std::optional<Region> region_;  // unset between a loss and the restore
  std::vector<std::string> backups_;
  uint64_t last_task_ = 0;
  bool is_life_long_ = false;  // the standby is then seldom cut off, so that it can take over as a spare
};

RunResult run_recovery(RunContext& context) {
  RunResult result;
  RecoveryRun(context.seed, result, false).run(context.time);
  return result;
}

}  // namespace

RunResult run_recovery_with_families(RunContext& context) {
  RunResult result;
  RecoveryRun(context.seed, result, true).run(context.time);
  return result;
}

void add_recovery_suite() {
  add_suite({.name = "recovery",
             .description = "restores, recoveries and promotions from stale state, under running clients",
             .run = &run_recovery,
             .expected_counts = {"claims inherited", "losses heard while riding out", "promotions of the standby",
                                 "recoveries from a voter", "restores of a backup", "sources that were stale",
                                 "restores with access control", "restores with limits", "restores with a schedule",
                                 "restores after a swap", "restores during a permit", "restores without a wait"}});
}

}  // namespace conclave::sim
