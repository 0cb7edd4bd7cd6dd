#include "coordination/queue/attempt_history.h"

#include <algorithm>
#include <functional>

namespace conclave::coordination {
namespace {

constexpr int64_t kChartedMinutes = 60;
constexpr int kFailingScore = 10;
// Eight successes in a row end an outage of any length.
constexpr int kFailureScoreMax = 40;
constexpr int kScorePerSuccess = 4;
constexpr Duration kFailingTimeMin = std::chrono::minutes(1);
// Attempts that run into a long timeout fail minutes apart.
constexpr Duration kFailureIsRecentFor = std::chrono::minutes(5);
// It exceeds the longest default back-off.
constexpr Duration kFailuresAreForgottenAfter = std::chrono::minutes(15);

}  // namespace

AttemptHistory::Counts& AttemptHistory::counts_at(Instant now) {
  const int64_t number = minute_of(last_counted_at_ = now);
  if (minutes_.empty() || minutes_.back().number < number) {
    std::erase_if(minutes_, [&](const Minute& minute) { return minute.number <= number - kChartedMinutes; });
    minutes_.push_back({.number = number, .counts = {}});
  }
  return minutes_.back().counts;
}

void AttemptHistory::on_success(Instant now) {
  ++counts_at(now).done;
  if (score_ == 0) return;
  score_ = std::max(0, score_ - kScorePerSuccess);
  if (score_ < kFailingScore) failing_since_ = kNever;
}

void AttemptHistory::on_failure(Instant now, std::string_view task) {
  ++counts_at(now).failed;
  if (now - last_failure_at_ > kFailuresAreForgottenAfter) {
    score_ = 0;
    failing_since_ = kNever;
  }
  last_failure_at_ = now;
  const size_t hash = std::hash<std::string_view>()(task);
  if (score_ == 0) first_task_hash_ = hash;
  has_second_task_ = score_ > 0 && (has_second_task_ || hash != first_task_hash_);
  score_ = std::min(score_ + 1, kFailureScoreMax);
  if (score_ >= kFailingScore && has_second_task_) failing_since_ = std::min(failing_since_, now);
}

void AttemptHistory::on_undated_attempt(Instant now) {
  const int64_t last = minute_of(now);
  for (int64_t minute = std::max(minute_of(last_counted_at_), last - kChartedMinutes + 1); minute <= last; ++minute)
    counts_at(start_ + std::chrono::minutes(minute)).is_unknown = true;
}

std::vector<AttemptHistory::Counts> AttemptHistory::by_minute(Instant now) const {
  const int64_t last = std::max<int64_t>(minute_of(now), 0);
  const int64_t first = std::max<int64_t>(last - kChartedMinutes + 1, 0);
  std::vector<Counts> counts(static_cast<size_t>(last - first + 1));
  for (const Minute& minute : minutes_) {
    if (minute.number >= first && minute.number <= last)
      counts[static_cast<size_t>(minute.number - first)] = minute.counts;
  }
  return counts;
}

Duration AttemptHistory::failing_for(Instant now, bool has_retrying_tasks) const {
  if (failing_since_ == kNever) return {};
  if (now - last_failure_at_ > (has_retrying_tasks ? kFailuresAreForgottenAfter : kFailureIsRecentFor)) return {};
  const Duration length = (has_retrying_tasks ? now : last_failure_at_) - failing_since_;
  return length < kFailingTimeMin ? Duration() : length;
}

}  // namespace conclave::coordination
