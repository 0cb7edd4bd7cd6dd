#include "sim/coordination/checks/pool_delay_check.h"

#include <algorithm>

#include <fmt/format.h>

namespace conclave::sim {
namespace {

// A server that starts later than this after the wait may apply the whole delay again.
constexpr Duration kWaitRecordLifetime = std::chrono::minutes(1);

}  // namespace

void PoolDelayCheck::on_settings(LogIndex index, const std::string& pool, const std::string& json) {
  settings_[pool].add(index, json);
  if (json.empty() || settings_[pool].get("ends") != 0) {
    std::erase_if(waits_, [&pool](const auto& each) { return each.first.first == pool; });
  }
}

void PoolDelayCheck::on_item_freed(const NodeCheck::AppliedCommand& command, const Name& item,
                                   const std::string& worker, Duration keep, bool has_heir) {
  const SettingsHistory& settings = settings_[item.first];
  if (settings.get("ends") != 0) return;
  waits_[item] = {.began = command.now,
                  .began_at = command.index,
                  .worker = worker,
                  .keep = keep,
                  .has_had_heir = has_heir,
                  .needs_record = keep > Duration() || settings.get("delay_ms") + settings.get("rejoin_ms") > 0};
}

void PoolDelayCheck::on_item_deleted(const Name& item) {
  if (const auto wait = waits_.find(item); wait != waits_.end()) wait->second.was_deleted = true;
}

void PoolDelayCheck::on_worker_joined(const Name& worker) {
  for (auto& [item, wait] : waits_) wait.has_had_heir = wait.has_had_heir || Name(item.first, wait.worker) == worker;
}

void PoolDelayCheck::on_records(const NodeCheck::AppliedCommand& command) {
  for (const NodeCheck::RecordChange& change : command.records) {
    if (!change.is_put || !change.key.starts_with("timer/item/")) continue;
    for (auto& [item, wait] : waits_) {
      // A leader that loaded the pool after the loss records only the delay, because it does not know the worker.
      if (change.key == "timer/item/" + item.first + '\0' + item.second && change.value.contains(wait.worker)) {
        wait.is_recorded = true;
      }
    }
  }
}

std::pair<Duration, Duration> PoolDelayCheck::setting_range(const Name& item, const Wait& wait,
                                                            std::string_view field) {
  const auto [least, most] = settings_[item.first].range(field, wait.began_at);
  return {std::chrono::milliseconds(static_cast<int64_t>(least)),
          std::chrono::milliseconds(static_cast<int64_t>(most))};
}

void PoolDelayCheck::on_granted(Instant now, const Name& item, const std::string& worker) {
  const auto found = waits_.extract(item);
  if (!found || options_.unbounded_clock_drift) return;
  const Wait& wait = found.mapped();
  const bool was_lost = wait.keep == Duration();
  Duration least = was_lost ? setting_range(item, wait, "delay_ms").first : Duration();
  if (wait.is_recorded && !wait.has_had_heir && !wait.was_deleted) {
    least = std::max(least, was_lost ? setting_range(item, wait, "rejoin_ms").first : wait.keep);
  }
  if (now >= wait.began + least) return;
  check_.report_violation(fmt::format("{} of {} had to wait {} ms after {} had gone, but was given to {} after {} us",
                                      item.second, item.first, to_milliseconds(least), wait.worker, worker,
                                      (now - wait.began).count() / 1000));
}

void PoolDelayCheck::check_delays_end(Instant now, const ServiceTime& service,
                                      const std::function<bool(const Name&)>& can_be_granted) {
  for (auto& [item, wait] : waits_) {
    if (!wait.needs_record || wait.was_deleted || !service.began_before(wait.began) ||
        now > wait.began + kWaitRecordLifetime)
      continue;
    wait.grantable_since = can_be_granted(item) ? std::min(wait.grantable_since, now) : kNever;
    if (wait.grantable_since == kNever || !service.is_overdue(wait.grantable_since, {})) continue;
    const Duration most = std::max(
        {wait.keep, setting_range(item, wait, "delay_ms").second, setting_range(item, wait, "rejoin_ms").second});
    // A leader that reloads forgets when it saw the loss. Like a new leader, it counts from the item's timer, which a
    // stall may have held up.
    const Duration excused = options_.reloads_pools ? service.stalled_since(wait.began) : Duration();
    if (!service.is_overdue(wait.began, most + excused)) continue;
    check_.report_violation(fmt::format("{} of {} had to wait at most {} ms after entry {}, and is overdue",
                                        item.second, item.first, to_milliseconds(most), wait.began_at));
  }
}

}  // namespace conclave::sim
