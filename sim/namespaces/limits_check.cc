#include "sim/namespaces/limits_check.h"

#include <algorithm>
#include <iterator>
#include <ranges>
#include <utility>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

constexpr size_t kRecentWritesMax = 200;

}  // namespace

LimitsCheck::LimitsCheck(NodeCheck& check, std::string name, const keyspace::Usage& limits, uint64_t write_rate)
    : check_(check), name_(std::move(name)), limits_(limits), write_rate_(write_rate) {
  check.add_observer(*this);
}

void LimitsCheck::on_command(const NodeCheck::AppliedCommand& command) {
  const auto found = command.namespace_usage.find(name_);
  if (found != command.namespace_usage.end() && found->second != usage_from_.rbegin()->second)
    usage_from_[command.index] = found->second;
  if (write_rate_ != 0 && command.header.term != Term() && command.body.contains("schedule/" + name_))
    check_rate_of_schedules(command.now, command.body.size());
}

void LimitsCheck::on_event(int64_t /*revision*/, const NodeCheck::Event& event) {
  if (event.is_put && event.key.starts_with(name_ + "/jobs/")) ++scheduled_runs_;
}

// The newest command is paid for after it has begun. The margin is a second's burst and the time to commit.
void LimitsCheck::check_rate_of_schedules(Instant now, size_t bytes) {
  size_t cost = 0;
  for (const auto& [since, earlier_bytes] : std::views::reverse(recent_schedule_commands_)) {
    cost += earlier_bytes;
    if (cost <= write_rate_ * static_cast<uint64_t>(to_milliseconds(now - since) + 1500) / 1000) continue;
    check_.report_violation(
        fmt::format("the schedules of namespace {} wrote {} bytes in {} ms, at a rate of {} a second", name_, cost,
                    to_milliseconds(now - since), write_rate_));
  }
  recent_schedule_commands_.emplace_back(now, bytes);
  if (recent_schedule_commands_.size() > kRecentWritesMax) recent_schedule_commands_.pop_front();
}

void LimitsCheck::note_write(const Write& write) {
  // The answers may come in any order, so one of a key's trades may lack room, whichever it is.
  if (!has_fitted(write) && (write.traded_key == 0 || !traded_keys_.insert(write.traded_key).second))
    check_.report_violation(fmt::format("entry {} was admitted beyond a limit of namespace {}", write.index, name_));
  if (write_rate_ != 0) check_rate(write);
  std::deque<Write>& recent = recent_writes_[write.server];
  recent.push_back(write);
  if (recent.size() > kRecentWritesMax) recent.pop_front();
}

bool LimitsCheck::fitted_at(const Write& write, LogIndex applied, keyspace::Usage usage) const {
  usage.add(write.growth);
  if (const auto recent = recent_writes_.find(write.server); recent != recent_writes_.end()) {
    for (const Write& earlier : recent->second) {
      // A server that restarts may be behind the writes that it has answered.
      if (earlier.answered_at < write.sent_at || earlier.traded_key != 0) continue;
      // Calls of different kinds may overtake each other before they are admitted.
      if (earlier.call < write.call && earlier.index > applied && earlier.growth == write.growth)
        usage.add(earlier.growth);
    }
  }
  if (write.growth.sessions > 0) return usage.sessions <= limits_.sessions;
  if (write.growth.leases > 0) return usage.leases <= limits_.leases;
  return usage.stored_bytes <= limits_.stored_bytes;
}

bool LimitsCheck::has_fitted(const Write& write) const {
  for (LogIndex applied = write.applied_when_sent; applied < write.index; ++applied) {
    if (fitted_at(write, applied, std::prev(usage_from_.upper_bound(applied))->second)) return true;
  }
  return false;
}

// A second's worth may begin at once, and a write is paid for after it has begun.
void LimitsCheck::check_rate(const Write& write) {
  size_t cost = 0;
  Instant since = write.sent_at;
  for (const Write& earlier : std::views::reverse(recent_writes_[write.server])) {
    since = std::min(since, earlier.sent_at);
    const auto allowed = write_rate_ * static_cast<uint64_t>(to_milliseconds(write.answered_at - since) + 1100) / 1000;
    if (cost > allowed) {
      return check_.report_violation(fmt::format("namespace {} wrote {} bytes in {} ms, at a rate of {} a second",
                                                 name_, cost, to_milliseconds(write.answered_at - since), write_rate_));
    }
    cost += earlier.cost;
  }
}

}  // namespace conclave::sim
