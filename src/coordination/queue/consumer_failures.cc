#include "coordination/queue/consumer_failures.h"

#include <algorithm>

#include "base/mark.h"
#include "coordination/queue/blame.h"

namespace conclave::coordination {
namespace {

constexpr uint32_t kFailuresToSetAside = 5;
// One failure can be the task's fault, and is retried by whoever has room.
constexpr uint32_t kFailuresToDistrust = 2;
// A worker that has recovered is back within this time, even if only retries wait.
constexpr Duration kConsumerProbeInterval = std::chrono::seconds(3);
constexpr Duration kWorkerRestartTime = std::chrono::minutes(1);
// The streaks of sessions that have ended are dropped in bulk, once there are at least this many.
constexpr size_t kStreaksKeptMin = 128;

uint32_t late_attempts_of(uint32_t attempts_max) {
  return std::max<uint32_t>(1, attempts_max / 3);
}

}  // namespace

Backlog::Kind kind_of_task(const TaskRecord& record, uint32_t attempts_max) {
  if (enforced_runs_among_max(record) > 0) return Backlog::Kind::kSuspect;
  if (record.attempts == 0) return Backlog::Kind::kFresh;
  const bool is_late = record.attempts + late_attempts_of(attempts_max) >= attempts_max;
  return is_late ? Backlog::Kind::kLateRetry : Backlog::Kind::kRetry;
}

// ---- Counting ----

void ConsumerFailures::on_new_consumer(const keyspace::View& view, LeaseId lease, std::string_view worker) {
  if (const auto named = by_name_.find(worker); named != by_name_.end()) {
    by_session_.try_emplace(lease, named->second);
    has_changed_ |= named->second.count >= kFailuresToSetAside;
  }
  forget_ended_sessions(view);
}

void ConsumerFailures::on_failure(const keyspace::View& view, LeaseId lease, std::string_view worker,
                                  const std::string& task) {
  forget_ended_sessions(view);
  Streak& streak = by_session_[lease];
  if (streak.count == 0) streak.successes_before = successes_;
  has_changed_ |= ++streak.count == kFailuresToSetAside;
  streak.last = task;
  streak.lease = lease;
  streak.was_crash = false;
  by_name_[std::string(worker)] = streak;
}

void ConsumerFailures::on_crash(LeaseId lease, std::string_view worker, const std::string& task) {
  Streak& streak = by_name_[std::string(worker)];
  if (streak.was_crash && streak.lease == lease) return;
  if (streak.count == 0) streak.successes_before = successes_;
  streak.count = std::max(streak.count, count_of(lease)) + 1;
  streak.last = task;
  streak.lease = lease;
  streak.was_crash = true;
}

void ConsumerFailures::on_success(LeaseId lease, std::string_view worker, const std::set<LeaseId>& consumers) {
  const uint64_t successes_before = successes_++;
  if (const auto named = by_name_.find(worker); named != by_name_.end()) by_name_.erase(named);
  const auto own = by_session_.find(lease);
  if (own == by_session_.end()) return;
  const bool ends_outage = shortest_among(consumers) >= kFailuresToDistrust && own->second.count >= kFailuresToDistrust;
  has_changed_ |= ends_outage || own->second.count >= kFailuresToSetAside;
  by_session_.erase(own);
  if (!ends_outage) return;
  // Every worker was failing, so the cause lay elsewhere. Only one that failed while others succeeded stays suspect.
  const auto began_in_outage = [&](const auto& each) { return each.second.successes_before == successes_before; };
  std::erase_if(by_session_, began_in_outage);
  std::erase_if(by_name_, began_in_outage);
}

void ConsumerFailures::on_consumer_leaving(Instant now, LeaseId lease, const std::set<LeaseId>& consumers) {
  const auto is_set_aside = [&](const auto& each) {
    return each.second.count >= kFailuresToSetAside && consumers.contains(each.first);
  };
  if (count_of(lease) < kFailuresToDistrust && std::ranges::any_of(by_session_, is_set_aside))
    awaits_healthy_worker_until_ = now + kWorkerRestartTime;
}

void ConsumerFailures::set_recorded_streak(LeaseId lease, const FailureStreak& streak) {
  if (streak.count < kFailuresToSetAside) {
    if (count_of(lease) >= kFailuresToSetAside) by_session_.erase(lease);
  } else if (count_of(lease) < streak.count) {
    Streak& known = by_session_[lease];
    known.count = streak.count;
    known.last = streak.last;
    known.lease = lease;
    known.successes_before = successes_;
  }
}

void ConsumerFailures::forget_ended_sessions(const keyspace::View& view) {
  const auto forget = [&view](auto& streaks, size_t& size_before, const auto& lease_of) {
    if (streaks.size() < std::max(kStreaksKeptMin, 2 * size_before)) return;
    std::erase_if(streaks, [&](const auto& each) { return !view.lease(lease_of(each)); });
    size_before = streaks.size();
  };
  forget(by_session_, sessions_after_forgetting_, [](const auto& each) { return each.first; });
  // A worker that restarts again and again adds sessions but no names, so it stays known.
  forget(by_name_, names_after_forgetting_, [](const auto& each) { return each.second.lease; });
}

// ---- Deciding ----

ConsumerFailures::Trust ConsumerFailures::trust_in(LeaseId lease, uint32_t shortest, uint32_t attempts_max) const {
  const uint32_t count = count_of(lease);
  if (count >= kFailuresToSetAside && shortest < kFailuresToSetAside) return Trust::kSetAside;
  // With few attempts, two failures of one task would already make it wait for a worker that may be busy for hours.
  const bool is_distrusted = count >= kFailuresToDistrust && shortest < kFailuresToDistrust;
  return is_distrusted && late_attempts_of(attempts_max) > 1 ? Trust::kNoLateRetries : Trust::kFull;
}

uint32_t ConsumerFailures::count_of(LeaseId lease) const {
  const auto found = by_session_.find(lease);
  return found == by_session_.end() ? 0 : found->second.count;
}

uint32_t ConsumerFailures::shortest_among(const std::set<LeaseId>& consumers) const {
  uint32_t shortest = UINT32_MAX;
  for (auto lease = consumers.begin(); lease != consumers.end() && shortest > 0; ++lease)
    shortest = std::min(shortest, count_of(*lease));
  return shortest;
}

void ConsumerFailures::on_probe(Instant now, LeaseId lease) {
  REACHED(queue_worker_probed);
  by_session_.at(lease).next_probe_at = now + kConsumerProbeInterval;
}

StreaksBySession ConsumerFailures::failing() const {
  StreaksBySession failing;
  for (const auto& [lease, streak] : by_session_) {
    if (streak.count >= kFailuresToSetAside) failing[lease] = {.count = streak.count, .last = streak.last};
  }
  return failing;
}

StreaksBySession ConsumerFailures::set_aside_among(Instant now, const std::set<LeaseId>& consumers) const {
  if (shortest_among(consumers) >= kFailuresToSetAside && now >= awaits_healthy_worker_until_) return {};
  StreaksBySession set_aside = failing();
  std::erase_if(set_aside, [&](const auto& each) { return !consumers.contains(each.first); });
  return set_aside;
}

}  // namespace conclave::coordination
