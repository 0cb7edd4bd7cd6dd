#include "layers/pools.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "layers/command_builder.h"
#include "layers/recipe.h"

namespace conclave::layers {
namespace {

using std::chrono::milliseconds;

// Limits the items that one command changes, so that its events fit into the watchers' queues (keyspace/limits.h).
constexpr size_t kStepsMax = keyspace::kQueuedRevisionEventsMax;
// A failed proposal is planned again after this delay.
constexpr Duration kAgain = milliseconds(100);

Planner::Settings settings_of(const v1::PoolSettings& settings) {
  return {.delay = milliseconds(settings.delay_ms()),
          .rejoin = milliseconds(settings.rejoin_ms()),
          .ends = settings.ends()};
}

// Returns the item's create revision, or zero if there is no item. A key with a lease is a claim or a member, not an
// item.
Revision created_of(const std::optional<keyspace::KeyValue>& item) {
  return item && !item->lease.is_set() ? item->create : Revision();
}

}  // namespace

// ---- The index ----

void Pools::begin_rebuild() {
  pools_.clear();
  lost_.clear();
  changed_.clear();
  to_read_.clear();
  to_decide_.clear();
  due_.clear();
  go_on_reading(Reading::kWorkers);
  is_listing_ = true;
  list_from_.assign(kPoolKeys);
}

void Pools::note(const keyspace::Version& event, bool expired) {
  const ByteView key = event.key->bytes();
  if (key.starts_with(kPoolKeys)) {
    changed_.push_back({.pool = std::string(key.substr(kPoolKeys.size())), .item = {}});
    return;
  }
  const bool is_owner = key.starts_with(kOwnedKeys);
  const std::optional<PoolItemName> name = split_item(is_owner ? key.substr(kOwnedKeys.size()) : key);
  if (!name) return;
  const auto found = pools_.find(name->pool);
  if (found == pools_.end() || !is_item_name(name->item)) return;
  // Ignore a change of a known item's value, such as a checkpoint.
  if (!is_owner && !event.is_tombstone() && event.lease() == 0 &&
      found->second->planner.knows(name->item, Revision(event.create))) {
    return;
  }
  auto& to = is_owner && expired && event.is_tombstone() ? lost_ : changed_;
  to.push_back({.pool = found->first, .item = std::string(name->item)});
}

void Pools::on_record(Instant now, const keyspace::View& view, ByteView key) {
  const std::optional<WorkerName> name = split_worker(key);
  if (!name) return;
  const auto found = pools_.find(name->pool);
  if (found == pools_.end()) return;
  Pool& pool = *found->second;
  to_decide_.insert(found->first);
  const std::string worker(name->worker);
  const keyspace::Record* const record = view.record(key);
  WorkerRecord decoded;
  if (record == nullptr || !decode(record->value, decoded)) {
    pool.planner.remove_worker(worker);
    return;
  }
  if (!may_work_(record->lease, name->pool)) decoded.capacity = 0;
  pool.planner.set_worker(now, worker,
                          {.lease = record->lease,
                           .record_at = record->written_at,
                           .capacity = decoded.is_drained ? 0 : decoded.capacity,
                           .weight = decoded.weight});
}

void Pools::go_on_reading(Reading what) {
  reading_ = what;
  read_from_.clear();
}

void Pools::look_at_settings(const keyspace::View& view, const std::string& name) {
  const std::optional<v1::PoolSettings> settings = pool_settings(view, name);
  const auto found = pools_.find(name);
  if (!settings) {
    if (found == pools_.end()) return;
    set_due(name, *found->second, kNever);
    pools_.erase(found);
    // If the deleted pool was being loaded, start loading the next pool from its beginning.
    if (!to_read_.empty() && to_read_.front() == name) go_on_reading(Reading::kWorkers);
    std::erase(to_read_, name);
    return;
  }
  if (found != pools_.end()) {
    found->second->planner.set_settings(settings_of(*settings));
    to_decide_.insert(name);
    return;
  }
  if (pools_.size() >= kPoolsMax) return;
  auto pool = std::make_unique<Pool>(settings_of(*settings));
  pool->number = ++last_number_;
  pool->most = kStepsMax;
  pools_.emplace(name, std::move(pool));
  to_read_.push_back(name);
}

void Pools::look_at(Instant now, const keyspace::View& view, const Changed& changed, Planner::Cause cause) {
  if (changed.item.empty()) {
    look_at_settings(view, changed.pool);
    return;
  }
  const auto found = pools_.find(changed.pool);
  if (found == pools_.end()) return;
  to_decide_.insert(found->first);
  const Revision created = created_of(view.get(item_key(changed.pool, changed.item)));
  std::optional<Planner::Owner> owner;
  const std::optional<keyspace::KeyValue> owned = view.get(owned_key(changed.pool, changed.item));
  if (owned) {
    const OwnerValue value = owner_value_of(owned->value);
    owner = {.token = owned->create, .lease = owned->lease, .worker = value.worker, .next = value.next};
  }
  // While the pool is loading, the cause of a change is unknown unless we saw the session expire.
  const bool is_known = found->second->is_read || cause == Planner::Cause::kExpired;
  found->second->planner.set_item(now, changed.item, created, owner, is_known ? cause : Planner::Cause::kFound);
}

void Pools::follow(Instant now, const keyspace::View& view, size_t keys_max) {
  if (lost_.size() + changed_.size() <= keys_max) look_at_changed(now, view, keys_max);
}

void Pools::work(Instant now, const keyspace::View& view, size_t keys_max) {
  keys_max -= look_at_changed(now, view, keys_max);
  if (keys_max == 0) return;
  if (is_listing_) {
    list_pools(view, keys_max);
  } else if (!to_read_.empty()) {
    read(now, view, keys_max);
  }
}

size_t Pools::look_at_changed(Instant now, const keyspace::View& view, size_t keys_max) {
  const size_t before = keys_max;
  for (; keys_max > 0 && !lost_.empty(); --keys_max) {
    look_at(now, view, lost_.front(), Planner::Cause::kExpired);
    lost_.pop_front();
  }
  for (; keys_max > 0 && !changed_.empty(); --keys_max) {
    look_at(now, view, changed_.front(), Planner::Cause::kUsual);
    changed_.pop_front();
  }
  return before - keys_max;
}

void Pools::list_pools(const keyspace::View& view, size_t keys_max) {
  std::vector<std::string> names;
  const std::string end = claim_prefix_end(kPoolKeys);
  const std::optional<std::string> next =
      view.scan(keyspace::KeyRange::of(list_from_, end), keys_max, [&](const keyspace::KeyValue& key) {
        names.emplace_back(key.key.substr(kPoolKeys.size()));
        return true;
      });
  for (const std::string& name : names) look_at_settings(view, name);
  is_listing_ = next.has_value();
  if (next) list_from_ = *next;
}

// Loads a batch of the next pool: first its workers, then its items, then the owners of deleted items.
void Pools::read(Instant now, const keyspace::View& view, size_t keys_max) {
  const std::string name = to_read_.front();
  Pool& pool = *pools_.find(name)->second;
  if (reading_ == Reading::kWorkers) {
    std::vector<std::string> records;
    view.scan_records(worker_record_key(name, {}), read_from_, keys_max, [&](ByteView key, const keyspace::Record&) {
      records.emplace_back(key);
      return true;
    });
    for (const std::string& record : records) on_record(now, view, record);
    if (records.size() < keys_max) return go_on_reading(Reading::kItems);
    read_from_ = records.back() + '\0';
    return;
  }
  const std::string prefix = reading_ == Reading::kItems ? item_key(name, {}) : owned_key(name, {});
  if (read_from_.empty()) read_from_ = prefix;
  std::vector<std::string> items;
  const std::optional<std::string> next =
      scan_below(view, prefix, read_from_, keys_max, [&](ByteView item, const keyspace::KeyValue&) {
        if (is_item_name(item)) items.emplace_back(item);
        return true;
      });
  for (std::string& item : items) {
    look_at(now, view, {.pool = name, .item = std::move(item)}, Planner::Cause::kFound);
  }
  if (next) {
    read_from_ = *next;
  } else if (reading_ == Reading::kItems) {
    go_on_reading(Reading::kOwners);
  } else {
    go_on_reading(Reading::kWorkers);
    to_read_.pop_front();
    pool.is_read = true;
    pool.planner.set_complete(now);
    to_decide_.insert(name);
  }
}

// ---- Decisions ----

void Pools::lead(Term term) {
  if (term_ == term) return;
  term_ = term;
  for (const auto& [name, pool] : pools_) to_decide_.insert(name);
}

void Pools::set_due(const std::string& name, Pool& pool, Instant due) {
  if (pool.due == due) return;
  if (pool.due != kNever) due_.erase({pool.due, name});
  pool.due = due;
  if (due != kNever) due_.emplace(due, name);
}

std::optional<Pools::Decision> Pools::decide(Instant now, const keyspace::View& view) {
  // Plan only when the index has caught up with all changes.
  if (term_ == Term() || !lost_.empty() || !changed_.empty()) return std::nullopt;
  while (!due_.empty() && due_.begin()->first <= now) {
    const std::string name = due_.begin()->second;
    set_due(name, *pools_.find(name)->second, kNever);
    to_decide_.insert(name);
  }
  while (!to_decide_.empty()) {
    const std::string name = *to_decide_.begin();
    to_decide_.erase(to_decide_.begin());
    const auto found = pools_.find(name);
    // A skipped pool is queued again when it has been loaded or its command completes.
    if (found == pools_.end() || !found->second->is_read || found->second->is_under_way) continue;
    Pool& pool = *found->second;
    std::optional<std::string> command = command_for(now, view, name, pool);
    set_due(name, pool, pool.planner.next_deadline());
    if (!command) continue;
    pool.is_under_way = true;
    return Decision{.pool = name, .number = pool.number, .command = std::move(*command)};
  }
  return std::nullopt;
}

std::optional<std::string> Pools::command_for(Instant now, const keyspace::View& view, const std::string& name,
                                              Pool& pool) {
  const std::vector<Planner::Step> steps = pool.planner.take_steps(now, pool.most);
  // An earlier command with an unknown outcome may still be applied. This guard lets only one of the two take effect.
  CommandBuilder command;
  const std::string decided = std::string(kDecidedRecords) + name;
  const keyspace::Record* const last = view.record(decided);
  command.if_record_at(decided, last == nullptr ? LogIndex() : last->written_at);
  if (!steps.empty()) {
    command.put_record(decided, "\1", {});
    add_steps(view, name, pool, steps, command);
    return command.build();
  }
  if (!pool.planner.settings().ends || pool.planner.owned() > 0) return std::nullopt;
  const std::string key = pool_key(name);
  const std::optional<keyspace::KeyValue> settings = view.get(key);
  if (!settings) return std::nullopt;
  REACHED(pool_deleted);
  return command.if_created(key, settings->create).erase(key).erase_record(decided).build();
}

void Pools::add_steps(const keyspace::View& view, const std::string& name, Pool& pool,
                      const std::vector<Planner::Step>& steps, CommandBuilder& command) {
  std::set<LeaseId> workers;
  pool.items.clear();
  for (const Planner::Step& step : steps) {
    pool.items.emplace_back(step.item);
    const std::string key = owned_key(name, step.item);
    const Planner::Worker& worker = *step.worker;
    if (step.kind == Planner::Step::Kind::kGrant) {
      // Require, once for each worker, that its record is unchanged.
      if (workers.insert(worker.lease).second) {
        command.if_record_at(worker_record_key(name, worker.name), worker.record_at);
      }
      command.if_created(key, Revision())
          .if_created(item_key(name, step.item), step.created)
          .put(key, encode_owner(worker.name, {}), worker.lease);
      continue;
    }
    std::string_view next;
    if (step.kind == Planner::Step::Kind::kAskBack) next = step.next == nullptr ? kNobody : step.next->name;
    // Keep the worker name in the ownership key, because a session can briefly have two names.
    const std::optional<keyspace::KeyValue> owned = view.get(key);
    const ByteView owner = owned ? owner_value_of(owned->value).worker : ByteView(worker.name);
    command.if_created(key, step.token).put(key, encode_owner(owner, next), worker.lease);
  }
}

void Pools::on_decided(Instant now, const std::string& name, uint64_t number, Decided outcome) {
  const auto found = pools_.find(name);
  if (found == pools_.end() || found->second->number != number) return;
  Pool& pool = *found->second;
  pool.is_under_way = false;
  std::vector<std::string> items = std::exchange(pool.items, {});
  to_decide_.insert(name);
  if (outcome == Decided::kDone) {
    pool.most = std::min(2 * pool.most, kStepsMax);
    return;  // the command's events update the planner
  }
  // The planner assumed that the steps would succeed, so read the items again.
  for (std::string& item : items) changed_.push_back({.pool = name, .item = std::move(item)});
  if (outcome == Decided::kNotSo && pool.most > 1) {
    // A smaller batch is less likely to conflict with users who keep creating and deleting items.
    REACHED(pool_steps_not_so);
    pool.most /= 2;
    return;
  }
  to_decide_.erase(name);
  set_due(name, pool, now + kAgain);
}

// ---- Status and metrics ----

const Planner* Pools::find(std::string_view pool) const {
  const auto found = pools_.find(pool);
  return found == pools_.end() || !found->second->is_read ? nullptr : &found->second->planner;
}

void Pools::each(const std::function<void(const std::string& name, const Planner& planner)>& visit) const {
  for (const auto& [name, pool] : pools_) {
    if (pool->is_read) visit(name, pool->planner);
  }
}

}  // namespace conclave::layers
