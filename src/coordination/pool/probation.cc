// Holds back the workers that come soon after crashes (planner.h). A process that crashes in a loop may have a new name
// each time, and would take a share from the healthy workers while its dead predecessors still hold theirs.
//
// A worker on *probation* is the last choice, so it gets only items that nobody else has room for. It is on probation
//
// - for its first seconds, while a worker that is away still has items, and
// - until it has lived twice as long as they did, if two workers of its host have crashed lately. Towards the end it
//   gets one item, in case that it crashes of any.
//
// A worker that is away counts as crashed already, because a quick loop has many rounds before the first session
// expires.
#include <algorithm>
#include <chrono>
#include <map>

#include "coordination/pool/planner.h"

namespace conclave::coordination {
namespace {

constexpr Duration kProbationMin = std::chrono::seconds(5);
// A healthy worker beside one that keeps crashing has its share within two minutes.
constexpr Duration kProbationMax = std::chrono::seconds(100);
constexpr Duration kTrialTime = std::chrono::seconds(5);
// This outlasts a supervisor's longest back-off.
constexpr Duration kCrashMemory = std::chrono::minutes(15);
constexpr size_t kCrashedHostsMax = 4096;

struct CrashesOfHost {
  size_t count = 0;
  Duration longest_life{};

  void add(Duration life) {
    ++count;
    longest_life = std::max(longest_life, life);
  }
};

Duration life_until(Instant end, Instant joined_at) {
  return joined_at == Instant::min() ? kProbationMax : end - joined_at;
}

}  // namespace

void Planner::record_crash(Instant now, const WorkerState& member) {
  if (member.host.empty() || now < member.excused_until) return;
  if (last_crashes_by_host_.size() == kCrashedHostsMax) last_crashes_by_host_.clear();
  const auto crashes =
      last_crashes_by_host_.try_emplace(member.host, std::array{Crash{Instant::min()}, Crash{Instant::min()}}).first;
  crashes->second = {crashes->second.back(),
                     Crash{.at = now, .life = life_until(member.is_away ? member.away_since : now, member.joined_at)}};
}

std::map<LeaseId, Planner::Probation> Planner::probations(Instant now) const {
  if (now >= last_join_at_ + kProbationMax || (away_workers_.empty() && last_crashes_by_host_.empty())) return {};
  std::map<std::string_view, CrashesOfHost> hosts;
  bool are_items_unserved = false;
  for (const LeaseId lease : away_workers_) {
    const WorkerState& away = workers_.at(lease);
    are_items_unserved = are_items_unserved || away.owned_items > 0;
    if (away.is_registered && !away.host.empty()) hosts[away.host].add(life_until(away.away_since, away.joined_at));
  }
  for (const auto& [host, crashes] : last_crashes_by_host_) {
    for (const Crash& crash : crashes) {
      if (now < crash.at + kCrashMemory) hosts[host].add(crash.life);
    }
  }
  std::map<LeaseId, Probation> found;
  for (const auto& [lease, member] : workers_) {
    if (!is_active(member) || now >= member.joined_at + kProbationMax) continue;
    const Instant quick_end = member.joined_at + kProbationMin;
    Probation probation{.ends_at = are_items_unserved ? quick_end : now, .trial_at = quick_end};
    if (const auto host = hosts.find(member.host); host != hosts.end() && host->second.count > 1) {
      probation.ends_at =
          std::min(quick_end + (2 * host->second.longest_life) + kTrialTime, member.joined_at + kProbationMax);
      probation.trial_at = probation.ends_at - kTrialTime;
    }
    if (now < probation.ends_at) found.emplace(lease, probation);
  }
  return found;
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
    plan_again_at(now < probation.trial_at ? probation.trial_at : probation.ends_at);
  }
}

}  // namespace conclave::coordination
