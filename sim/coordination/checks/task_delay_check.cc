#include "sim/coordination/checks/task_delay_check.h"

#include <algorithm>
#include <cmath>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

constexpr double kDefaultBackoffMs = 1000;
constexpr double kDefaultBackoffMaxMs = 600'000;
constexpr double kBackoffJitter = 0.25;
// An attempt that is not counted must not be repeated in a tight loop, so it may wait this long whatever was requested.
constexpr Duration kRefusedAttemptDelay = std::chrono::seconds(1);
constexpr Duration kFullQuotaAttemptDelay = std::chrono::seconds(5);

Duration whole_milliseconds(double count) {
  return std::chrono::milliseconds(static_cast<int64_t>(count));
}

Duration requested_delay(const v1::SessionRequest& request, const std::string& task) {
  uint64_t delay_ms = request.enqueue().delay_ms();
  for (const v1::NewTask& one : request.enqueue_many().tasks()) {
    if (one.task() == task) delay_ms = one.delay_ms();
  }
  return std::chrono::milliseconds(delay_ms);
}

}  // namespace

void TaskDelayCheck::on_step(const QueueHistory::Step& step) {
  const Instant now = step.command.now;
  for (const auto& [name, task] : step.deleted) requested_.erase(name);
  for (const auto& [name, before] : step.put) {
    requested_.erase(name);
    const Duration delay = step.request == nullptr ? Duration() : requested_delay(*step.request, name.second);
    if (delay > Duration()) begin(name, {.began = now, .least = delay, .most = delay});
    // Any delay that the servers record now was not asked for.
    if (delay == Duration()) pending_[name] = {.began = now};
  }
  for (const auto& [name, owner] : step.assigned) {
    const auto delay = requested_.extract(name);
    if (!delay || delay.mapped().least == Duration()) continue;
    ++ended_count_;
    // The leader's clock may run 1 % fast.
    const Duration early = delay.mapped().began + delay.mapped().least / 10'102 * 10'000 - now;
    if (early > Duration() && !unbounded_clock_drift_) {
      history_.report(name, fmt::format("was handed out {} us before it was due", early.count() / 1000));
    }
  }
  for (const auto& [name, owner] : step.released) {
    const auto task = history_.tasks().find(name);
    if (step.reported_token(name) == 0 || task == history_.tasks().end() || task->second.mod_revision > owner.token)
      continue;
    const Duration put_off = std::chrono::milliseconds(step.request->postpone().delay_ms());
    begin(name, step.request->has_failed()
                    ? retry_delay(step, name)
                    : Delay{.began = now, .least = put_off, .most = put_off, .is_retry = step.request->has_postpone()});
  }
  if (step.author == QueueHistory::Author::kOperator) {
    std::erase_if(requested_,
                  [&](const auto& each) { return each.second.is_retry && step.changes_record("task/", each.first); });
  }
  std::erase_if(pending_, [this](const auto& each) { return !history_.is_delayed(each.first); });
  for (const NodeCheck::RecordChange& change : step.command.records) {
    const auto name = QueueHistory::task_of_record("later/", change.key);
    if (name && !change.is_put && history_.is_delayed(*name)) ++converted_count_;
  }
}

void TaskDelayCheck::begin(const Name& name, const Delay& delay) {
  requested_[name] = delay;
  if (delay.most > Duration() || !pending_.contains(name)) pending_[name] = delay;
}

TaskDelayCheck::Delay TaskDelayCheck::retry_delay(const QueueHistory::Step& step, const Name& name) const {
  Delay delay{.began = step.command.now, .is_retry = true};
  const v1::Failed& failed = step.request->failed();
  if (failed.was_refused()) delay.most = kRefusedAttemptDelay;
  if (blame_.was_quota_ever_tight()) delay.most = kFullQuotaAttemptDelay;
  const QueueHistory::Task& task = history_.tasks().at(name);
  const SettingsHistory& settings = history_.settings(name.first);
  const SettingsHistory::Range longest = settings.range("backoff_max_ms", task.put_at, kDefaultBackoffMaxMs);
  if (blame_.may_be_unable_to_die(name)) {
    // After its last attempt it gets the longest back-off, whatever its worker has asked for.
    delay.most = std::max<Duration>(
        {kFullQuotaAttemptDelay, whole_milliseconds(longest.most), std::chrono::milliseconds(failed.retry_after_ms())});
    return delay;
  }
  if (failed.has_retry_after_ms()) {
    delay.least = std::chrono::milliseconds(failed.retry_after_ms());
    delay.most = std::max(delay.most, delay.least);
    return delay;
  }
  const SettingsHistory::Range first = settings.range("backoff_ms", task.put_at, kDefaultBackoffMs);
  const BlameCheck::Attempts attempts = blame_.attempts_of(name);
  const auto after = [](double first_ms, uint32_t failures) {
    return first_ms * std::exp2(std::max(failures, 1U) - 1);
  };
  delay.least = whole_milliseconds(
      std::max(first.least, std::min(after(first.least, attempts.certain), longest.least) * (1 - kBackoffJitter)));
  const double most_ms = after(first.most, attempts.possible()) * (1 + kBackoffJitter);
  delay.most = std::max(delay.most, whole_milliseconds(std::min(most_ms, longest.most)));
  return delay;
}

void TaskDelayCheck::check_delays_end(const ServiceTime& service) const {
  for (const auto& [name, delay] : pending_) {
    if (!service.is_overdue(delay.began, delay.most)) continue;
    history_.report(name, fmt::format("was delayed by at most {} ms, and is overdue", to_milliseconds(delay.most)));
  }
}

bool TaskDelayCheck::waits_for_retry(const Name& name) const {
  const auto found = requested_.find(name);
  return found != requested_.end() && found->second.is_retry;
}

}  // namespace conclave::sim
