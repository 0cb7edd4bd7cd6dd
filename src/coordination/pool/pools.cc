#include "coordination/pool/pools.h"

#include <algorithm>

#include "base/assert.h"
#include "base/key_layout.h"
#include "base/key_strings.h"
#include "base/mark.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/outage.h"
#include "coordination/common/recipe.h"
#include "coordination/pool/pool_commands.h"
#include "coordination/pool/pool_upkeep.h"
#include "coordination/timer/timers.h"
#include "coordination/work/balance_records.h"
#include "keyspace/tables/clearance.h"

namespace conclave::coordination {
namespace {

using std::chrono::milliseconds;

// Limits the items that one command changes, so that its events fit into the watchers' queues
// (keyspace/common/limits.h).
constexpr size_t kStepsPerCommandMax = keyspace::kQueuedRevisionEventsMax;
// A failed proposal is planned again after this delay.
constexpr Duration kRetryDelay = milliseconds(100);

std::optional<Planner::Offer> offer_of(const keyspace::View& view, ByteView pool, ByteView item) {
  const keyspace::Record* const record =
      view.may_have_records(kOfferRecordPrefix) ? view.system_record(offer_record_key(pool, item)) : nullptr;
  OfferRecord offer;
  if (record == nullptr || !decode(record->value, offer)) return std::nullopt;
  return Planner::Offer{.to = record->lease, .token = offer.token};
}

}  // namespace

Planner::Settings planner_settings_of(const keyspace::View& view, ByteView pool, const v1::PoolSettings& settings) {
  return {.delay = with_drift_margin(milliseconds(settings.delay_ms())),
          .rejoin_window = with_drift_margin(milliseconds(settings.rejoin_ms())),
          .is_being_deleted = settings.ends(),
          .moves_per_minute = balance_of(view, pool).moves_per_minute,
          .prepare_time = milliseconds(settings.prepare_ms() == 0 ? kPoolPrepareMsDefault : settings.prepare_ms()),
          .start_wait = milliseconds(settings.start_wait_ms())};
}

// ---- The index ----

void Pools::begin_rebuild() {
  pools_.clear();
  owner_changes_.clear();
  pending_changes_.clear();
  pools_to_load_.clear();
  pools_to_plan_.clear();
  pool_deadlines_.clear();
  begin_load_phase(LoadPhase::kWorkers);
  is_listing_pools_ = true;
  next_key_to_list_.assign(kPoolKeyPrefix);
}

void Pools::on_event(Instant now, const keyspace::View& view, const keyspace::Version& event, bool expired) {
  const ByteView key = event.key->bytes();
  if (has_prefix(key, kPoolKeyPrefix)) {
    pending_changes_.push_back({.pool = std::string(key.substr(kPoolKeyPrefix.size())), .item = {}});
    return;
  }
  if (pools_.empty()) return;
  const bool is_owner = has_prefix(key, kOwnershipKeyPrefix);
  const std::optional<PoolItemName> name = parse_item_key(is_owner ? key.substr(kOwnershipKeyPrefix.size()) : key);
  if (!name) return;
  const auto found = pools_.find(name->pool);
  if (found == pools_.end() || !is_item_name(name->item)) return;
  // Ignore a change of a known item's value, such as a checkpoint.
  if (!is_owner && !event.is_tombstone() && event.lease() == 0 &&
      found->second->planner.has_item(name->item, Revision(event.create))) {
    return;
  }
  PendingChange changed{.pool = found->first, .item = std::string(name->item)};
  if (!is_owner) return pending_changes_.push_back(std::move(changed));
  Ownership ownership{.at = now};
  if (!event.is_tombstone()) {
    ownership.token = Revision(event.create);
    ownership.lease = LeaseId(event.lease());
    ownership.value = event.value();
  } else if (expired) {
    ownership.cause = Planner::Cause::kExpired;
  } else {
    ownership.loss = recorded_loss(now, view, changed);
  }
  owner_changes_.emplace_back(std::move(changed), std::move(ownership));
}

void Pools::on_record(Instant now, const keyspace::View& view, ByteView key, bool expired) {
  std::optional<PoolItemName> changed = parse_loss_timer_key(key);
  if (!changed) changed = parse_part_record_key(kOfferRecordPrefix, key);
  if (changed) {
    if (pools_.contains(changed->pool))
      pending_changes_.push_back({std::string(changed->pool), std::string(changed->item)});
  } else if (key.starts_with(kPoolSequencerRecordPrefix)) {
    const auto found = pools_.find(key.substr(kPoolSequencerRecordPrefix.size()));
    const keyspace::Record* const record = view.system_record(key);
    ReleaseRecord release;
    if (found == pools_.end() || record == nullptr || !decode(record->value, release)) return;
    REACHED(pool_items_released);
    found->second->planner.release_held_back(now, release.item, release.to);
    pools_to_plan_.insert(found->first);
  } else if (const std::optional<PoolItemName> item = parse_part_record_key(kWeightRecordPrefix, key)) {
    refresh_weight(*item);
  } else if (key.starts_with(kBalanceRecordPrefix)) {
    pending_changes_.push_back({.pool = std::string(key.substr(kBalanceRecordPrefix.size())), .item = {}});
  } else if (const std::optional<FailingRecordKey> failing = parse_failing_record_key(key)) {
    refresh_streak(now, view, *failing);
  } else if (const std::optional<WorkerName> drained = parse_drain_record_key(key)) {
    const auto found = pools_.find(drained->pool);
    if (found == pools_.end()) return;
    found->second->planner.set_drained_name(now, drained->worker, is_drain_remembered(view, *drained));
    pools_to_plan_.insert(found->first);
  } else {
    refresh_worker(now, view, key, expired ? Planner::Cause::kExpired : Planner::Cause::kOrdinaryChange);
  }
}

void Pools::refresh_weight(const PoolItemName& item) {
  const auto found = pools_.find(item.pool);
  if (found == pools_.end()) return;
  found->second->has_had_weights = true;
  pending_changes_.push_back({.pool = found->first, .item = std::string(item.item)});
}

void Pools::refresh_streak(Instant now, const keyspace::View& view, const FailingRecordKey& key) {
  const auto found = pools_.find(key.name);
  if (found == pools_.end()) return;
  pools_to_plan_.insert(found->first);
  // The leader knows better than its own record, and the end of a session does not end a streak of crashes.
  if (leader_term_ != Term() || !view.lease(key.lease)) return;
  found->second->planner.set_recorded_streak(now, key.lease, recorded_streak(view, key));
}

void Pools::on_outage(Instant now) {
  outage_at_ = now;
  for (const auto& [name, pool] : pools_) pool->planner.on_outage(now);
}

void Pools::refresh_worker(Instant now, const keyspace::View& view, ByteView key, Planner::Cause cause) {
  const std::optional<WorkerName> name = parse_worker_record_key(key);
  if (!name) return;
  const auto found = pools_.find(name->pool);
  if (found == pools_.end()) return;
  Planner& planner = found->second->planner;
  pools_to_plan_.insert(found->first);
  const Planner::Worker* const before = planner.find_worker(name->worker);
  const LeaseId lease_before = before == nullptr ? LeaseId() : before->lease;
  read_worker(now, view, key, *name, cause, planner);
  const Planner::Worker* const after = planner.find_worker(name->worker);
  if (!lease_before.is_set() || (after != nullptr && after->lease == lease_before)) return;
  // Two concurrent Serves can give a session two names. When it loses one, it serves under the other.
  const std::string prefix = worker_record_key(name->pool, {});
  view.scan_lease_records(lease_before, prefix, 1, [&](ByteView other, const keyspace::Record&) {
    if (other != key && other.starts_with(prefix)) refresh_worker(now, view, other, cause);
    return false;
  });
}

void Pools::read_worker(Instant now, const keyspace::View& view, ByteView key, const WorkerName& name,
                        Planner::Cause cause, Planner& planner) {
  const std::string worker(name.worker);
  const keyspace::Record* const record = view.system_record(key);
  WorkerRecord decoded;
  if (record == nullptr || !decode(record->value, decoded)) {
    planner.remove_worker(now, worker, cause);
    return;
  }
  const bool is_allowed = may_work_(record->lease, name.pool);
  const bool wants_items = decoded.capacity > 0;
  // A session from before access control has no user until its client has logged in, which must not cost it its items.
  if (!is_allowed && view.system_record(keyspace::session_user_key(session_of(record->lease))) != nullptr) {
    decoded.capacity = 0;
  }
  // The libraries begin the description of a session with the name of its host.
  const keyspace::Session* const session = view.session(session_of(record->lease));
  const ByteView description = session == nullptr ? ByteView() : ByteView(session->description);
  planner.set_worker(now, worker,
                     {.lease = record->lease,
                      .record_written_at = record->last_write_index,
                      .capacity = decoded.is_drained ? 0 : decoded.capacity,
                      .weight = decoded.weight,
                      .outage_grace = outage_grace_of(view, record->lease),
                      .takes_no_more = !is_allowed,
                      .is_drained = wants_items && (decoded.is_drained || decoded.capacity == 0),
                      .is_away = is_away(view, record->lease),
                      .prepares = decoded.prepares,
                      .host = description.substr(0, description.find(' ')),
                      .is_loaded_at_rebuild = cause == Planner::Cause::kLoadedAtRebuild});
}

void Pools::begin_load_phase(LoadPhase phase) {
  load_phase_ = phase;
  next_key_to_load_.clear();
}

void Pools::forget_pool(const std::string& name) {
  const auto found = pools_.find(name);
  if (found == pools_.end()) return;
  set_deadline(name, *found->second, kNever);
  pools_.erase(found);
  pools_to_plan_.erase(name);
  // If the pool was being loaded, start loading the next pool from its beginning.
  if (!pools_to_load_.empty() && pools_to_load_.front() == name) begin_load_phase(LoadPhase::kWorkers);
  std::erase(pools_to_load_, name);
}

void Pools::reload(Instant now, const keyspace::View& view, const std::string& name) {
  if (!contains(name)) return;
  forget_pool(name);
  std::erase_if(owner_changes_, [&](const auto& change) { return change.first.pool == name; });
  refresh_settings(now, view, name);
}

void Pools::refresh_settings(Instant now, const keyspace::View& view, const std::string& name) {
  const std::optional<v1::PoolSettings> settings = pool_settings(view, name);
  const auto found = pools_.find(name);
  if (!settings) return forget_pool(name);
  if (found != pools_.end()) {
    found->second->planner.set_settings(now, planner_settings_of(view, name, *settings));
    pools_to_plan_.insert(name);
    return;
  }
  auto pool = std::make_unique<Pool>(planner_settings_of(view, name, *settings));
  pool->number = ++last_pool_number_;
  pool->steps_max = kStepsPerCommandMax;
  pools_.emplace(name, std::move(pool));
  pools_to_load_.push_back(name);
}

void Pools::refresh_item(Instant now, const keyspace::View& view, const PendingChange& changed, Planner::Cause cause) {
  if (changed.item.empty()) {
    refresh_settings(now, view, changed.pool);
    return;
  }
  if (const std::optional<keyspace::KeyValue> owned = view.get(ownership_key(changed.pool, changed.item))) {
    tell_planner(
        view, changed,
        {.at = now, .cause = cause, .token = owned->create, .lease = owned->lease, .value = std::string(owned->value)});
  } else {
    tell_planner(view, changed, {.at = now, .cause = cause, .loss = recorded_loss(now, view, changed)});
  }
}

void Pools::tell_planner(const keyspace::View& view, const PendingChange& changed, const Ownership& ownership) {
  const auto found = pools_.find(changed.pool);
  if (found == pools_.end()) return;
  pools_to_plan_.insert(found->first);
  const Revision created = item_created_at(view, changed.pool, changed.item);
  std::optional<Planner::Owner> owner;
  if (ownership.token != Revision()) {
    const OwnerValue value = owner_value_of(ownership.value);
    owner = {.token = ownership.token, .lease = ownership.lease, .worker = value.worker, .next = value.next};
  }
  // While the pool is loading, the cause of a change is unknown unless we saw the session expire.
  const bool is_known = found->second->is_loaded || ownership.cause == Planner::Cause::kExpired;
  Planner& planner = found->second->planner;
  uint32_t weight = 1;
  if (found->second->has_had_weights) {
    weight = weight_of(view, changed.pool, changed.item);
    if (weight == 1 && view.system_record(weight_record_key(changed.pool, changed.item)) != nullptr) {
      found->second->ended_weights.insert(changed.item);
    } else {
      found->second->ended_weights.erase(changed.item);
    }
  }
  planner.set_item(ownership.at, changed.item, created, owner,
                   is_known ? ownership.cause : Planner::Cause::kLoadedAtRebuild, ownership.loss, weight,
                   offer_of(view, changed.pool, changed.item));
  if (std::optional<std::string> ignored = planner.take_ignored_item()) {
    pending_changes_.push_back({.pool = found->first, .item = std::move(*ignored)});
  }
}

std::optional<Planner::Loss> Pools::recorded_loss(Instant now, const keyspace::View& view,
                                                  const PendingChange& item) const {
  const std::string key = loss_timer_key(item.pool, item.item);
  const keyspace::Record* const record = view.system_record(key);
  const std::optional<TimerRecord> timer = record == nullptr ? std::nullopt : decode_timer(record->value);
  LossRecord loss;
  if (!timer || !decode(timer->payload, loss)) return std::nullopt;
  const Duration passed = std::max(loss.length - timers_.time_left(now, key).value_or(loss.length), Duration());
  return Planner::Loss{.at = now - with_drift_margin(passed),
                       .worker = std::move(loss.worker),
                       .kept_for = with_drift_margin(loss.kept_for),
                       .lease = loss.lease};
}

std::optional<std::string> Pools::read_losses(Instant now, const keyspace::View& view, ByteView prefix, ByteView from,
                                              size_t keys_max) {
  std::optional<std::string> next;
  view.scan_records(prefix, from, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    if (keys_max-- == 0) {
      next.emplace(key);
      return false;
    }
    if (const std::optional<PoolItemName> lost = parse_loss_timer_key(key)) {
      refresh_item(now, view, {std::string(lost->pool), std::string(lost->item)}, Planner::Cause::kOrdinaryChange);
    }
    return true;
  });
  return next;
}

void Pools::after_entry(Instant now, const keyspace::View& view, size_t keys_max) {
  if (owner_changes_.empty() && pending_changes_.empty()) return;
  if (owner_changes_.size() + pending_changes_.size() <= keys_max) process_changes(now, view, keys_max);
}

void Pools::work(Instant now, const keyspace::View& view, size_t keys_max) {
  keys_max -= process_changes(now, view, keys_max);
  if (keys_max == 0) return;
  if (is_listing_pools_) {
    list_pools(now, view, keys_max);
  } else if (!pools_to_load_.empty()) {
    load_next_batch(now, view, keys_max);
  } else if (next_loss_to_reread_) {
    next_loss_to_reread_ = read_losses(now, view, kLossTimerPrefix, *next_loss_to_reread_, keys_max);
  } else if (leader_term_ == Term() && !pools_to_plan_.empty()) {
    end_waits_as_follower(now);
  }
}

size_t Pools::process_changes(Instant now, const keyspace::View& view, size_t keys_max) {
  const size_t before = keys_max;
  for (; keys_max > 0 && !owner_changes_.empty(); --keys_max) {
    tell_planner(view, owner_changes_.front().first, owner_changes_.front().second);
    owner_changes_.pop_front();
  }
  for (; keys_max > 0 && !pending_changes_.empty(); --keys_max) {
    refresh_item(now, view, pending_changes_.front(), Planner::Cause::kOrdinaryChange);
    pending_changes_.pop_front();
  }
  return before - keys_max;
}

void Pools::list_pools(Instant now, const keyspace::View& view, size_t keys_max) {
  std::vector<std::string> names;
  const std::string end = claim_prefix_end(kPoolKeyPrefix);
  const std::optional<std::string> next =
      view.scan(keyspace::KeyRange::of(next_key_to_list_, end), keys_max, [&](const keyspace::KeyValue& key) {
        names.emplace_back(key.key.substr(kPoolKeyPrefix.size()));
        return true;
      });
  for (const std::string& name : names) refresh_settings(now, view, name);
  is_listing_pools_ = next.has_value();
  if (next) next_key_to_list_ = *next;
}

// There are at most a thousand weights, and a streak and a drain for each worker.
void Pools::load_records(Instant now, const keyspace::View& view, const std::string& name, Pool& pool) {
  const std::string prefix = weight_record_key(name, {});
  view.scan_records(prefix, {}, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    refresh_weight({.pool = name, .item = key.substr(prefix.size())});
    return true;
  });
  for (const std::string& worker : remembered_drains(view, name)) pool.planner.set_drained_name(now, worker, true);
  for (const auto& [lease, streak] : recorded_streaks(view, name)) pool.planner.set_recorded_streak(now, lease, streak);
}

// Loads a batch of the next pool: first its workers, then its items, then the owners and timers of deleted items.
void Pools::load_next_batch(Instant now, const keyspace::View& view, size_t keys_max) {
  const std::string name = pools_to_load_.front();
  Pool& pool = *pools_.find(name)->second;
  if (load_phase_ == LoadPhase::kWorkers) {
    std::vector<std::string> records;
    view.scan_records(worker_record_key(name, {}), next_key_to_load_, keys_max,
                      [&](ByteView key, const keyspace::Record&) {
                        records.emplace_back(key);
                        return true;
                      });
    for (const std::string& record : records) refresh_worker(now, view, record, Planner::Cause::kLoadedAtRebuild);
    if (records.size() < keys_max) {
      load_records(now, view, name, pool);
      return begin_load_phase(LoadPhase::kItems);
    }
    next_key_to_load_ = records.back() + '\0';
    return;
  }
  if (load_phase_ == LoadPhase::kLosses) {
    const std::optional<std::string> next =
        read_losses(now, view, loss_timer_key(name, {}), next_key_to_load_, keys_max);
    if (next) {
      next_key_to_load_ = *next;
      return;
    }
    begin_load_phase(LoadPhase::kWorkers);
    pools_to_load_.pop_front();
    pool.is_loaded = true;
    pool.planner.finish_loading(now);
    pool.planner.on_outage(outage_at_);
    pools_to_plan_.insert(name);
    return;
  }
  const std::string prefix = load_phase_ == LoadPhase::kItems ? item_key(name, {}) : ownership_key(name, {});
  if (next_key_to_load_.empty()) next_key_to_load_ = prefix;
  std::vector<std::string> items;
  const std::optional<std::string> next =
      scan_direct_children(view, prefix, next_key_to_load_, keys_max, [&](ByteView item, const keyspace::KeyValue&) {
        if (is_item_name(item)) items.emplace_back(item);
        return true;
      });
  for (std::string& item : items) {
    refresh_item(now, view, {.pool = name, .item = std::move(item)}, Planner::Cause::kLoadedAtRebuild);
  }
  if (next) {
    next_key_to_load_ = *next;
  } else {
    begin_load_phase(load_phase_ == LoadPhase::kItems ? LoadPhase::kOwners : LoadPhase::kLosses);
  }
}

// ---- Decisions ----

void Pools::set_leader_term(Term term) {
  if (leader_term_ == term) return;
  leader_term_ = term;
  if (term != Term()) next_loss_to_reread_.emplace();
  for (const auto& [name, pool] : pools_) pools_to_plan_.insert(name);
}

void Pools::set_deadline(const std::string& name, Pool& pool, Instant deadline) {
  if (pool.deadline == deadline) return;
  if (pool.deadline != kNever) pool_deadlines_.erase({pool.deadline, name});
  pool.deadline = deadline;
  if (deadline != kNever) pool_deadlines_.emplace(deadline, name);
}

void Pools::tick(Instant now) {
  while (!pool_deadlines_.empty() && pool_deadlines_.begin()->first <= now) {
    const std::string name = pool_deadlines_.begin()->second;
    set_deadline(name, *pools_.find(name)->second, kNever);
    pools_to_plan_.insert(name);
  }
}

// A follower assigns nothing, but it must give the same reason as the leader for an item that has no owner.
void Pools::end_waits_as_follower(Instant now) {
  const std::string name = std::move(pools_to_plan_.extract(pools_to_plan_.begin()).value());
  const auto found = pools_.find(name);
  if (found != pools_.end() && found->second->is_loaded)
    set_deadline(name, *found->second, found->second->planner.end_waits(now));
}

std::optional<Pools::Decision> Pools::next_proposal(Instant now, const keyspace::View& view) {
  // Plan only when the index has caught up with all changes.
  if (leader_term_ == Term() || !is_current()) return std::nullopt;
  tick(now);
  while (!pools_to_plan_.empty()) {
    const std::string name = *pools_to_plan_.begin();
    pools_to_plan_.erase(pools_to_plan_.begin());
    const auto found = pools_.find(name);
    // A skipped pool is queued again when it has been loaded or its command completes.
    if (found == pools_.end() || !found->second->is_loaded || found->second->has_command_in_flight) continue;
    Pool& pool = *found->second;
    std::optional<std::string> command = build_next_command(now, view, name, pool);
    set_deadline(name, pool, pool.planner.next_deadline());
    if (!command) continue;
    pool.has_command_in_flight = true;
    return Decision{.pool = name, .number = pool.number, .command = std::move(*command)};
  }
  return std::nullopt;
}

std::optional<std::string> Pools::build_next_command(Instant now, const keyspace::View& view, const std::string& name,
                                                     Pool& pool) {
  const std::vector<Planner::Step> steps = pool.planner.take_steps(now, pool.steps_max);
  // An earlier command with an unknown outcome may still be applied. This guard lets only one of the two take effect.
  CommandBuilder command;
  const std::string decided = pool_sequencer_key(name);
  const keyspace::Record* const last = view.system_record(decided);
  command.if_record_written_at(decided, last == nullptr ? LogIndex() : last->last_write_index);
  // These come first, because a step may make a new offer of the same item.
  bool has_upkeep = add_erasures_of_offers(view, name, pool.planner.ended_offers(), command);
  add_steps(view, name, pool, steps, command);
  if (!pool.planner.settings().is_being_deleted) {
    add_losses(now, name, pool, pool.steps_max - steps.size(), command);
    has_upkeep |= add_failing_records(view, name, pool.planner.failing_workers(), command);
    has_upkeep |= add_timers_of_absent_drains(view, name, command);
    has_upkeep |= add_erasures_of_weights(view, name, pool.ended_weights, command);
  }
  if (!pool.items.empty() || has_upkeep) {
    command.put_record(decided, "\1", {});
    return command.build();
  }
  if (!pool.planner.settings().is_being_deleted || pool.planner.owned() > 0) return std::nullopt;
  const std::string key = pool_key(name);
  const std::optional<keyspace::KeyValue> settings = view.get(key);
  if (!settings) return std::nullopt;
  command.if_create_revision(key, settings->create);
  if (!add_erasures_of_pool(view, name, command)) return command.build();
  REACHED(pool_deleted);
  return command.erase(key).erase_record(decided).build();
}

// A server that starts later reads from these timers how long the items still wait, and for whom.
void Pools::add_losses(Instant now, const std::string& name, Pool& pool, size_t count_max, CommandBuilder& command) {
  const Planner::Settings& settings = pool.planner.settings();
  for (auto& [item, loss] : pool.planner.take_unrecorded_losses(count_max)) {
    REACHED(pool_loss_recorded);
    const Duration wait = std::max({settings.delay, settings.rejoin_window, loss.kept_for});
    const LossRecord record{.worker = loss.worker,
                            .kept_for = std::chrono::round<milliseconds>(without_drift_margin(loss.kept_for)),
                            .lease = loss.lease};
    // The sequencer keeps grants out, so the loss is still the item's last one.
    command.put_record(loss_timer_key(name, item), encode_loss_timer(record, wait, without_drift_margin(now - loss.at)),
                       {});
    pool.items.push_back(std::move(item));
  }
}

void Pools::add_steps(const keyspace::View& view, const std::string& name, Pool& pool,
                      const std::vector<Planner::Step>& steps, CommandBuilder& command) {
  std::set<LeaseId> workers;
  pool.items.clear();
  for (const Planner::Step& step : steps) {
    pool.items.emplace_back(step.item);
    const std::string key = ownership_key(name, step.item);
    const Planner::Worker& worker = *step.worker;
    if (step.kind == Planner::Step::Kind::kGrant) {
      // Require, once for each worker, that its record is unchanged.
      if (workers.insert(worker.lease).second) {
        command.if_record_written_at(worker_record_key(name, worker.name), worker.record_written_at);
      }
      command.if_create_revision(key, Revision())
          .if_create_revision(item_key(name, step.item), step.created)
          .put(key, encode_owner(worker.name, {}), worker.lease);
      const std::string timer = loss_timer_key(name, step.item);
      if (view.system_record(timer) != nullptr) command.erase_record(timer);
      continue;
    }
    if (step.kind == Planner::Step::Kind::kOffer) {
      add_offer(name, step.item, step.token, *step.next, command);
      continue;
    }
    const std::string_view next = step.next == nullptr ? kNoNextOwner : step.next->name;
    // Reuse the worker name that the ownership key already has, because a session can briefly have two names.
    const std::optional<keyspace::KeyValue> owned = view.get(key);
    const ByteView owner = owned ? owner_value_of(owned->value).worker : ByteView(worker.name);
    command.if_create_revision(key, step.token).put(key, encode_owner(owner, next), worker.lease);
  }
}

void Pools::on_proposal_finished(Instant now, const std::string& name, uint64_t number, ProposalOutcome outcome) {
  const auto found = pools_.find(name);
  if (found == pools_.end() || found->second->number != number) return;
  Pool& pool = *found->second;
  pool.has_command_in_flight = false;
  std::vector<std::string> items = std::exchange(pool.items, {});
  pools_to_plan_.insert(name);
  if (outcome == ProposalOutcome::kDone) {
    pool.steps_max = std::min(2 * pool.steps_max, kStepsPerCommandMax);
    return;  // the command's events update the planner
  }
  // The planner assumed that the steps would succeed, so read the items again.
  for (std::string& item : items) pending_changes_.push_back({.pool = name, .item = std::move(item)});
  if (outcome == ProposalOutcome::kGuardFailed && pool.steps_max > 1) {
    // A smaller batch is less likely to conflict with users who keep creating and deleting items.
    REACHED(pool_steps_not_so);
    pool.steps_max /= 2;
    return;
  }
  pools_to_plan_.erase(name);
  set_deadline(name, pool, now + kRetryDelay);
}

// ---- Status and metrics ----

const Planner* Pools::find(std::string_view pool) const {
  const auto found = pools_.find(pool);
  return found == pools_.end() || !found->second->is_loaded ? nullptr : &found->second->planner;
}

void Pools::for_each(const std::function<void(const std::string& name, const Planner& planner)>& visit) const {
  for (const auto& [name, pool] : pools_) {
    if (pool->is_loaded) visit(name, pool->planner);
  }
}

}  // namespace conclave::coordination
