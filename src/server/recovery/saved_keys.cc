#include "server/recovery/saved_keys.h"

#include <algorithm>
#include <chrono>
#include <functional>
#include <iterator>
#include <optional>
#include <utility>

#include "access/records.h"
#include "base/key_layout.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/timer_record.h"
#include "coordination/move/facts.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/on_dead.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "keyspace/interface.h"
#include "server/recovery/snapshot_file.h"

namespace conclave::server {
namespace {

void for_each_key_with_prefix(const keyspace::View& view, std::string_view prefix,
                              const std::function<void(const keyspace::KeyValue&)>& visit) {
  constexpr size_t kKeysPerScan = 4096;
  std::optional<std::string> next = std::string(prefix);
  while (next && next->starts_with(prefix)) {
    const std::string from = std::move(*next);
    next = view.scan({.begin = from, .kind = keyspace::KeyRange::Kind::kFrom}, kKeysPerScan,
                     [&](const keyspace::KeyValue& key) {
                       if (key.key.starts_with(prefix)) visit(key);
                       return true;
                     });
  }
}

// The stored clock lags behind the real one, so the result is never too short.
Duration time_left_of_timer(const keyspace::View& view, ByteView value) {
  const coordination::TimerRecord timer = coordination::decode_timer(value).value_or(coordination::TimerRecord());
  const keyspace::Record* const clock = view.system_record(coordination::kClockRecordKey);
  if (!timer.is_started || clock == nullptr) return timer.time;
  return timer.time - coordination::decode_clock(clock->value).value_or(Duration());
}

uint64_t saved_delay_ms(const keyspace::View& view, const coordination::TaskName& name,
                        const keyspace::KeyValue& task) {
  const auto find_delay = [&](std::string_view kind) {
    const keyspace::Record* const record = view.system_record(coordination::record_key_of_task(kind, name));
    return record != nullptr && coordination::delay_applies_to(kind, record->value, task) ? record : nullptr;
  };
  int64_t left_ms = 0;
  if (const keyspace::Record* const timer = find_delay(coordination::kTaskTimerPrefix)) {
    left_ms = std::chrono::ceil<std::chrono::milliseconds>(
                  coordination::with_drift_margin(time_left_of_timer(view, timer->value)))
                  .count();
  }
  // Before feature level 6 a delay is a lease, and a backup does not say how much of it has passed.
  if (const keyspace::Record* const old = find_delay(coordination::kDelayRecordPrefix)) {
    left_ms = std::max<int64_t>(left_ms, view.lease(old->lease).value_or(keyspace::LeaseInfo()).ttl_ms);
  }
  return std::min(static_cast<uint64_t>(std::max<int64_t>(left_ms, 0)), coordination::kTaskDelayMsMax);
}

SavedKey saved_key_of(const keyspace::View& view, const keyspace::KeyValue& key) {
  SavedKey saved{.key = std::string(key.key),
                 .value = std::string(key.value),
                 .create_revision = key.create.value(),
                 .mod_revision = key.mod.value()};
  const std::optional<coordination::PoolItemName> name = coordination::parse_item_key(key.key);
  if (!name || !coordination::is_item_name(name->item) || coordination::validate_name(name->pool)) return saved;
  saved.parent = name->pool;
  saved.delay_ms = saved_delay_ms(view, {.queue = name->pool, .task = name->item}, key);
  saved.facts = coordination::facts_of_task(view, {.queue = name->pool, .task = name->item});
  return saved;
}

// Many parents may await the same tasks, whose results then come back with the first of them.
void add_awaited_results(const keyspace::View& view, SavedKey& key, std::set<std::string>& names_seen) {
  const auto found = std::ranges::find_if(key.facts, &v1::Fact::has_after);
  const v1::After after = found == key.facts.end() ? v1::After() : found->after();
  for (const v1::Awaited& awaited : after.awaited()) {
    if (names_seen.insert(awaited.name()).second)
      std::ranges::move(coordination::facts_of_awaited(view, awaited.name()), std::back_inserter(key.facts));
  }
}

// `queue delete` leaves the tasks, and beyond the limit on queues a task is stored without a declaration.
void add_undeclared_queue(const SavedKey& key, SavedKeys& saved) {
  if ((key.delay_ms == 0 && key.facts.empty()) || saved.pools.contains(key.parent)) return;
  const std::string origin = queue_of_dead_letters(key.parent);
  const std::string& queue = origin.empty() || key.delay_ms > 0 ? key.parent : origin;
  if (const auto [added, is_new] = saved.queues.try_emplace(queue); is_new) added->second.set_open(true);
}

}  // namespace

std::string queue_of_dead_letters(std::string_view name) {
  const std::string suffix = coordination::dead_letter_queue_name({});
  return name.ends_with(suffix) ? std::string(name.substr(0, name.size() - suffix.size())) : "";
}

Result<SavedKeys> read_saved_keys(const std::string& path, std::string_view prefix) {
  ASSIGN_OR_RETURN(const LoadedSnapshot file, load_snapshot_file(path));
  const keyspace::KeyspaceView view(*file.keyspace);
  SavedKeys saved{.backup_id = file.id.value(), .revision = view.revision().value()};
  for_each_key_with_prefix(view, kQueueKeyPrefix, [&](const keyspace::KeyValue& key) {
    const ByteView name = key.key.substr(kQueueKeyPrefix.size());
    v1::QueueSettings settings = coordination::decode_queue_settings(key.value);
    // A queue that comes back must take the puts that it took then.
    if (coordination::is_open(view, name)) settings.set_open(true);
    if (const std::string setter = coordination::setter_of_on_dead(view, name);
        !setter.empty() && setter != access::kRoot) {
      saved.withheld_on_dead.emplace(name, SavedKeys::OnDead{.target = settings.on_dead(), .setter = setter});
      settings.clear_on_dead();
    }
    saved.queues.emplace(name, std::move(settings));
  });
  for_each_key_with_prefix(view, kPoolKeyPrefix, [&](const keyspace::KeyValue& key) {
    saved.pools.emplace(key.key.substr(kPoolKeyPrefix.size()));
  });
  for_each_key_with_prefix(view, kScheduleKeyPrefix, [&](const keyspace::KeyValue& key) {
    const std::string name(key.key.substr(kScheduleKeyPrefix.size()));
    if ((name + '/').starts_with(prefix)) saved.schedules.insert(name);
  });
  std::set<std::string> awaited_names;
  for_each_key_with_prefix(view, prefix, [&](const keyspace::KeyValue& key) {
    if (key.key.starts_with(kReservedKeyPrefix)) return;
    if (key.lease.is_set()) {
      ++saved.leased_keys;
      return;
    }
    add_undeclared_queue(saved.keys.emplace_back(saved_key_of(view, key)), saved);
    add_awaited_results(view, saved.keys.back(), awaited_names);
  });
  if (const std::string queue(prefix.substr(0, prefix.size() - 1));
      prefix.ends_with('/') && saved.queues.contains(queue)) {
    const std::string dead = coordination::dead_letter_queue_name(queue) + '/';
    for_each_key_with_prefix(view, dead, [&](const keyspace::KeyValue&) { saved.dead_letter_prefix = dead; });
  }
  return saved;
}

}  // namespace conclave::server
