#include "sim/coordination/checks/idle_check.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

constexpr Duration kQuietPeriod = std::chrono::seconds(2);
// The clock ticks twice a second.
constexpr Duration kTickSpacingMin = std::chrono::milliseconds(300);

bool belongs_to_cluster(const std::string& record) {
  return record == "feature-level" || record.starts_with("member") || record.starts_with("setting/") ||
         record.starts_with("namespace/") || record.starts_with("auth/") || record == "moved-claims-since";
}

}  // namespace

void IdleCheck::on_command(const NodeCheck::AppliedCommand& command) {
  if (is_needed_tick(command)) {
    last_tick_at_ = command.now;
  } else if (command.header.kind == keyspace::CommandKind::kInternal) {
    last_write_at_ = command.now;
    last_write_index_ = command.index;
  }
  for (const NodeCheck::RecordChange& change : command.records) {
    if (change.is_put) {
      records_[change.key] = change.value;
    } else {
      records_.erase(change.key);
    }
  }
}

bool IdleCheck::is_needed_tick(const NodeCheck::AppliedCommand& command) const {
  const auto timer = records_.lower_bound("timer/");
  return command.records.size() == 1 && command.records.front().key == "clock" && timer != records_.end() &&
         timer->first.starts_with("timer/") && command.now >= last_tick_at_ + kTickSpacingMin;
}

void IdleCheck::on_event(int64_t, const NodeCheck::Event& event) {
  if (event.is_put) {
    keys_.insert(event.key);
  } else {
    keys_.erase(event.key);
  }
}

std::string IdleCheck::record(std::string_view key) const {
  const auto found = records_.find(key);
  return found == records_.end() ? std::string() : found->second;
}

std::string IdleCheck::describe_activity(Instant now) const {
  if (now >= last_write_at_ + kQuietPeriod) return {};
  return fmt::format("there is nothing to do, but the servers have just written entry {}", last_write_index_);
}

std::string IdleCheck::describe_leftover() const {
  const auto key = std::ranges::find_if(keys_, [](const std::string& one) { return !one.starts_with("key"); });
  if (key != keys_.end()) return fmt::format("everything was deleted, but key {} is left", *key);
  const auto left = std::ranges::find_if(records_, [](const auto& one) { return !belongs_to_cluster(one.first); });
  if (left == records_.end()) return {};
  std::string name = left->first;
  std::ranges::replace(name, '\0', '/');
  return fmt::format("everything was deleted, but record {} is left", name);
}

}  // namespace conclave::sim
