// Holds back the workers that come soon after crashes (planner.h). A process that crashes in a loop may have a new name
// each time, and would take a share from the healthy workers while its dead predecessors still hold theirs.
//
// A worker on *probation* is the last choice, so it gets only items that nobody else has room for. It is on probation
//
// - for its first seconds, while a worker that is away still has items, and
// - until it has lived twice as long as they did, if two earlier workers of its host have crashed lately, and not both
//   after a long life. Towards the end it gets one item, in case that it crashes of any.
//
// A worker that is away counts as crashed already, because a quick loop has many rounds before the first session
// expires.
#include <algorithm>
#include <chrono>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "coordination/pool/planner.h"

namespace conclave::coordination {
namespace {

constexpr Duration kProbationMin = std::chrono::seconds(5);
// A healthy worker beside one that keeps crashing has its share within two minutes.
constexpr Duration kProbationMax = std::chrono::seconds(100);
// A supervisor may start the next process before the second crash is known.
constexpr Duration kTimeToNoticeCrash = std::chrono::seconds(1);
constexpr Duration kTrialTime = std::chrono::seconds(5);
// This outlasts a supervisor's longest back-off.
constexpr Duration kCrashMemory = std::chrono::minutes(15);
constexpr size_t kCrashedHostsMax = 4096;

Duration life_until(Instant end, Instant joined_at) {
  return joined_at == Instant::min() ? kProbationMax : end - joined_at;
}

}  // namespace

Planner::Crash Planner::crash_of(Instant now, const WorkerState& member) {
  return {.at = now,
          .joined_at = member.joined_at,
          .life = life_until(member.is_away ? member.away_since : now, member.joined_at)};
}

void Planner::record_crash(Instant now, const WorkerState& member) {
  if (member.host.empty() || now < member.excused_until) return;
  if (last_crashes_by_host_.size() == kCrashedHostsMax) last_crashes_by_host_.clear();
  const auto crashes =
      last_crashes_by_host_.try_emplace(member.host, std::array{Crash{Instant::min()}, Crash{Instant::min()}}).first;
  crashes->second = {crashes->second.back(), crash_of(now, member)};
}

std::map<LeaseId, Planner::Probation> Planner::probations(Instant now) const {
  if (now >= last_join_at_ + kProbationMax || (away_workers_.empty() && last_crashes_by_host_.empty())) return {};
  std::map<std::string_view, std::vector<Crash>> hosts;
  bool are_items_unserved = false;
  for (const LeaseId lease : away_workers_) {
    const WorkerState& away = workers_.at(lease);
    are_items_unserved = are_items_unserved || away.owned_items > 0;
    if (away.is_registered && !away.host.empty()) hosts[away.host].push_back(crash_of(now, away));
  }
  for (const auto& [host, crashes] : last_crashes_by_host_) {
    for (const Crash& crash : crashes) {
      if (now < crash.at + kCrashMemory) hosts[host].push_back(crash);
    }
  }
  std::map<LeaseId, Probation> found;
  for (const auto& [lease, member] : workers_) {
    if (!is_active(member) || now >= member.joined_at + kProbationMax) continue;
    const Instant quick_end = member.joined_at + kProbationMin;
    Probation probation{.ends_at = are_items_unserved ? quick_end : now, .trial_at = quick_end};
    size_t predecessors = 0;
    std::optional<Duration> longest_life;
    for (const Crash& crash : hosts[member.host]) {
      // A healthy worker that was there before the loop began must not be mistaken for its next round.
      if (crash.joined_at >= member.joined_at) continue;
      ++predecessors;
      if (crash.life < kProbationMax) longest_life = std::max(longest_life.value_or(crash.life), crash.life);
    }
    if (predecessors > 0) probation.ends_at = std::max(probation.ends_at, member.joined_at + kTimeToNoticeCrash);
    if (predecessors > 1 && longest_life) {
      probation.ends_at = std::min(quick_end + (2 * *longest_life) + kTrialTime, member.joined_at + kProbationMax);
      probation.trial_at = probation.ends_at - kTrialTime;
    }
    if (now < probation.ends_at) found.emplace(lease, probation);
  }
  return found;
}

// If nobody else has room for an item that has to leave, such a worker gets it anyway, and had better prepare it.
Planner::WorkerState* Planner::choose_worker_on_probation() {
  for (const LoadRank& rank : last_choices_) {
    WorkerState& member = workers_.at(rank.lease);
    if (member.prepares && !member.is_set_aside && room_of(member) == Room::kSpare) return &member;
  }
  return nullptr;
}

void Planner::review_probations(Instant now) {
  const std::map<LeaseId, Probation> current = probations(now);
  const auto set_limit = [this](LeaseId lease, std::optional<uint32_t> items) {
    WorkerState& member = workers_.at(lease);
    if (std::exchange(member.items_on_probation, items) != items) reindex_worker(&member);
  };
  for (const LeaseId lease : std::exchange(workers_on_probation_, {})) {
    if (!current.contains(lease)) set_limit(lease, std::nullopt);
  }
  for (const auto& [lease, probation] : current) {
    workers_on_probation_.insert(lease);
    set_limit(lease, now < probation.trial_at ? 0 : 1);
    plan_again_at(now < probation.trial_at ? std::min(probation.trial_at, probation.ends_at) : probation.ends_at);
  }
}

}  // namespace conclave::coordination
