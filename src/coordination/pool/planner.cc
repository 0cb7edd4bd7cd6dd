#include "coordination/pool/planner.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {

// ---- Items by name ----

Planner::Items::Items() {
  for (size_t i = 0; i < tables_.size(); ++i) {
    tables_[i].max_load_factor(1 + static_cast<float>(i) / static_cast<float>(tables_.size()));
  }
}

Planner::Entry* Planner::Items::find(ByteView name) {
  Table& table = table_of(name);
  const auto found = table.find(name);
  return found == table.end() ? nullptr : &*found;
}

Planner::Entry* Planner::Items::add(ByteView name) {
  ++size_;
  return &*table_of(name).emplace(std::string(name), Item()).first;
}

void Planner::Items::erase(const Entry& entry) {
  Table& table = table_of(entry.first);
  table.erase(table.find(entry.first));
  --size_;
}

// ---- Items by state ----

void Planner::ItemList::add(Entry& entry) {
  if (entry.second.weight > 1) {
    heavy[{entry.second.weight, entry.first}] = &entry;
    return;
  }
  entry.second.at = static_cast<uint32_t>(light.size());
  light.push_back(&entry);
}

void Planner::ItemList::remove(const Entry& entry) {
  const Item& item = entry.second;
  if (item.weight > 1) {
    heavy.erase({item.weight, entry.first});
    return;
  }
  light[item.at] = light.back();
  light[item.at]->second.at = item.at;
  light.pop_back();
}

bool Planner::ItemList::contains(const Entry& entry) const {
  const Item& item = entry.second;
  if (item.weight > 1) return heavy.contains({item.weight, entry.first});
  return item.at < light.size() && light[item.at] == &entry;
}

Planner::Entry& Planner::ItemList::at(size_t index) const {
  if (index < light.size()) return *light[index];
  return *std::next(heavy.begin(), static_cast<ptrdiff_t>(index - light.size()))->second;
}

// ---- Workers ----

Planner::WorkerState& Planner::worker_state_of(LeaseId lease, ByteView name) {
  const auto [found, is_new] = workers_.try_emplace(lease);
  if (is_new) {
    found->second.lease = lease;
    found->second.name = std::string(name);
  }
  return found->second;
}

Planner::WorkerState* Planner::find_serving_worker(std::string_view name) const {
  const auto found = serving_workers_.find(name);
  return found == serving_workers_.end() ? nullptr : found->second;
}

Planner::Room Planner::room_of(const WorkerState& member) const {
  const uint32_t taken = member.owned_items + member.incoming_items;
  if (!is_active(member) || taken - member.promised_items >= capacity_of(member)) return Room::kNone;
  return taken < capacity_of(member) && member.late_items == 0 ? Room::kSpare : Room::kPromised;
}

Planner::Filing Planner::filing_of(const WorkerState& member) const {
  const bool has_movable_items = !member.movable_items.empty();
  // Moving a probe away would keep its worker from ever being cleared.
  const bool is_being_probed = member.is_set_aside && !member.young_items.empty();
  const Room room = room_of(member);
  const bool is_on_probation =
      member.items_on_probation && member.owned_items + member.incoming_items >= *member.items_on_probation;
  return {.rank = {.load = member.load, .weight = member.weight, .lease = member.lease},
          .room = member.is_set_aside || is_on_probation ? std::min(room, Room::kLastChoice) : room,
          .is_donor = has_movable_items && !is_being_probed && !member.is_away,
          .is_over_capacity = member.owned_items - member.outgoing_items > capacity_of(member) && has_movable_items,
          .is_active = is_active(member),
          .is_leaver = !member.is_registered && member.owned_items > 0};
}

void Planner::reindex_worker(WorkerState* member) {
  const Filing filing = filing_of(*member);
  const Filing was = std::exchange(member->filed, filing);
  const bool moved = filing.rank != was.rank;
  const auto refile = [&](auto& ranking, bool was_in, bool is_in) {
    if (was_in && (!is_in || moved)) ranking.erase(was.rank);
    if (is_in && (!was_in || moved)) ranking.insert(filing.rank);
  };
  refile(available_workers_, was.room == Room::kSpare, filing.room == Room::kSpare);
  refile(promised_workers_, was.room == Room::kPromised, filing.room == Room::kPromised);
  refile(last_choices_, was.room == Room::kLastChoice, filing.room == Room::kLastChoice);
  refile(donor_workers_, was.is_donor, filing.is_donor);
  if (filing.is_over_capacity && !was.is_over_capacity) over_capacity_workers_.insert(member->lease);
  if (!filing.is_over_capacity && was.is_over_capacity) over_capacity_workers_.erase(member->lease);
  if (filing.is_leaver) ++leaver_count_;
  if (was.is_leaver) --leaver_count_;
  if (member->is_registered || member->owned_items > 0 || member->incoming_items > 0) return;
  away_workers_.erase(member->lease);
  workers_on_probation_.erase(member->lease);
  workers_.erase(member->lease);
}

void Planner::set_settings(Instant now, const Settings& settings) {
  const bool has_other_waits = settings.delay != settings_.delay || settings.rejoin_window != settings_.rejoin_window;
  settings_ = settings;
  must_review_offers_ = true;
  if (settings.start_wait == Duration()) start_wait_ends_at_ = Instant::min();
  std::vector<Entry*> withheld;
  if (has_other_waits) {
    for (const auto& [deadline, item] : item_deadlines_) withheld.push_back(items_.find(item));
  }
  for (Entry* const entry : withheld) {
    if (entry->second.state != ItemState::kWithheld) continue;
    histories_.at(entry).is_loss_recorded = false;  // the timer may be too short now
    reconsider_withheld_item(now, *entry);
  }
  std::vector<WorkerState*> all;
  for (auto& [lease, member] : workers_) all.push_back(&member);
  for (WorkerState* const member : all) {
    if (member->is_registered) failures_.set_worker(now, member->who(), is_active(*member));
    reindex_worker(member);
  }
  review_workers();
}

void Planner::set_worker(Instant now, const std::string& name, const WorkerRegistration& serving) {
  WorkerState* const before = find_serving_worker(name);
  WorkerState& member = worker_state_of(serving.lease, name);
  if (member.is_registered && member.name != name) serving_workers_.erase(member.name);
  const bool had_room = member.filed.room > Room::kLastChoice;
  if (!member.is_registered && !serving.is_loaded_at_rebuild) {
    member.joined_at = last_join_at_ = now;
    if (serving_workers_.empty() && owned_count_ == 0 && settings_.start_wait > Duration())
      start_wait_ends_at_ = now + settings_.start_wait;
  }
  if (serving.is_away && away_workers_.insert(member.lease).second) member.away_since = now;
  if (!serving.is_away) away_workers_.erase(member.lease);
  must_review_offers_ = true;
  member.host = serving.host;
  member.prepares = serving.prepares;
  member.name = name;
  member.record_written_at = serving.record_written_at;
  member.capacity = serving.capacity;
  member.takes_no_more = serving.takes_no_more;
  member.is_drained = serving.is_drained;
  member.is_away = serving.is_away;
  member.weight = serving.weight;
  member.outage_grace = serving.outage_grace;
  member.is_registered = true;
  serving_workers_[name] = &member;
  const bool is_new = before != &member;
  if (is_new) member.is_set_aside = false;
  reindex_worker(&member);
  if (is_new && before != nullptr) {
    // A new session has taken over the worker's name, so the old session's items are recalled.
    REACHED(pool_worker_replaced);
    before->is_registered = false;
    if (before->is_away) record_crash(now, *before);
    failures_.remove_worker(now, before->lease);
    reindex_worker(before);
  }
  // A restart may have mended a worker that gave its items back. It is no news about one that crashes.
  if (is_new) failures_.forgive_orderly_restart(name);
  failures_.set_worker(now, member.who(), is_active(member));
  review_workers();
  const bool has_gained_room = !had_room && member.filed.room > Room::kLastChoice;
  // The worker can take the items that were reserved for its name, and those that only one or two others have failed.
  std::vector<Entry*> freed;
  if (is_new) freed = items_awaiting(name);
  if (has_gained_room) {
    for (Entry* const entry : items_awaiting(kAnyWorker)) {
      if (!is_held_back(now, histories_.at(entry))) freed.push_back(entry);
    }
  }
  for (Entry* const entry : freed) reconsider_withheld_item(now, *entry);
}

void Planner::remove_worker(Instant now, const std::string& name, Cause cause) {
  const auto found = serving_workers_.find(name);
  if (found == serving_workers_.end()) return;
  WorkerState* const member = found->second;
  serving_workers_.erase(found);
  member->is_registered = false;
  must_review_offers_ = true;
  if (cause == Cause::kExpired) record_crash(now, *member);
  failures_.remove_worker(now, member->lease);
  reindex_worker(member);
  review_workers();
}

std::vector<Planner::Entry*> Planner::items_awaiting(std::string_view worker) {
  std::vector<Entry*> entries;
  for (auto at = awaiting_items_.lower_bound({worker, {}}); at != awaiting_items_.end() && at->first == worker; ++at)
    entries.push_back(items_.find(at->second));
  return entries;
}

bool Planner::keeps_items_for(std::string_view name) const {
  const auto first = awaiting_items_.lower_bound({name, {}});
  return name != kAnyWorker && first != awaiting_items_.end() && first->first == name;
}

void Planner::set_drained_name(Instant now, std::string_view name, bool is_drained) {
  if (!is_drained) {
    drained_names_.erase(std::string(name));
    return;
  }
  drained_names_.emplace(name);
  for (Entry* const entry : items_awaiting(name)) reconsider_withheld_item(now, *entry);
}

void Planner::on_outage(Instant at) {
  outage_at_ = std::max(outage_at_, at);
  // The previous leader may just have moved an item.
  last_paced_move_at_ = std::max(last_paced_move_at_, at);
  for (auto& [lease, member] : workers_) member.excused_until = at + member.outage_grace;
}

// ---- Item states ----

Planner::ItemList& Planner::list_of(Item& item) {
  if (item.state == ItemState::kOwned) return item.owner->movable_items;
  if (item.state == ItemState::kStale) return stale_items_;
  if (item.next != nullptr) return reserved_items_;
  return item.has_failed ? failed_items_ : free_items_;
}

void Planner::set_deadline(Entry& entry, Instant deadline) {
  ItemHistory& history = histories_[&entry];
  item_deadlines_.erase({history.deadline, entry.first});
  history.deadline = deadline;
  item_deadlines_.emplace(deadline, entry.first);
}

// Sets the item's state and updates all counters. The caller must then reindex the affected workers.
void Planner::enter_state(Entry& entry, ItemState state, Instant deadline) {
  Item& item = entry.second;
  item.state = state;
  item.is_unconfirmed = false;
  item.has_failed =
      state == ItemState::kFree && histories_.contains(&entry) && !histories_.at(&entry).failed_on.empty();
  switch (state) {
    case ItemState::kFree:
    case ItemState::kOwned:
    case ItemState::kStale:
      list_of(item).add(entry);
      break;
    case ItemState::kWithheld:
      set_deadline(entry, deadline);
      ++withheld_counts_[histories_.at(&entry).why];
      if (const auto worker = awaited_worker_of(histories_.at(&entry))) awaiting_items_.emplace(*worker, entry.first);
      break;
    case ItemState::kGranting:
      ++grants_in_flight_;
      break;
    case ItemState::kOffered:
      set_deadline(entry, deadline);
      offered_items_.insert(entry.first);
      ++item.owner->outgoing_items;
      ++item.owner->offered_items;
      break;
    case ItemState::kRecalling:
      set_deadline(entry, deadline);
      ++recalled_count_;
      ++item.owner->outgoing_items;
      if (deadline == kNever) ++item.owner->late_items;
      break;
    case ItemState::kUntracked:
      return;
  }
  if (item.weight > 1) ++weighted_count_;
  if (item.next != nullptr) {
    ++item.next->incoming_items;
    item.next->load += item.weight;
    if (item.is_outgoing()) ++item.next->promised_items;
  }
  if (item.owner != nullptr) {
    if (!item.is_outgoing()) item.owner->load += item.weight;
    ++item.owner->owned_items;
    ++owned_count_;
  }
}

void Planner::leave_state(Entry& entry) {
  Item& item = entry.second;
  switch (item.state) {
    case ItemState::kUntracked:
      return;
    case ItemState::kFree:
    case ItemState::kOwned:
    case ItemState::kStale:
      list_of(item).remove(entry);
      break;
    case ItemState::kGranting:
      --grants_in_flight_;
      break;
    case ItemState::kOffered:
      item_deadlines_.erase({histories_.at(&entry).deadline, entry.first});
      offered_items_.erase(entry.first);
      --item.owner->outgoing_items;
      --item.owner->offered_items;
      break;
    case ItemState::kWithheld:
    case ItemState::kRecalling: {
      const ItemHistory& history = histories_.at(&entry);
      item_deadlines_.erase({history.deadline, entry.first});
      if (item.state == ItemState::kWithheld) {
        --withheld_counts_[history.why];
        if (const auto worker = awaited_worker_of(history)) awaiting_items_.erase({*worker, entry.first});
      } else {
        --recalled_count_;
        --item.owner->outgoing_items;
        if (history.deadline == kNever) --item.owner->late_items;
      }
      break;
    }
  }
  if (item.weight > 1) --weighted_count_;
  if (item.next != nullptr) {
    --item.next->incoming_items;
    item.next->load -= item.weight;
    if (item.is_outgoing()) --item.next->promised_items;
  }
  if (item.owner != nullptr) {
    if (!item.is_outgoing()) item.owner->load -= item.weight;
    --item.owner->owned_items;
    --owned_count_;
  }
  item.state = ItemState::kUntracked;
}

bool Planner::has_item(ByteView name, Revision created) const {
  const Entry* const found = items_.find(name);
  return found != nullptr && found->second.created == created;
}

void Planner::set_item(Instant now, ByteView name, Revision created, const std::optional<Owner>& owner, Cause cause,
                       const std::optional<Loss>& recorded, uint32_t weight, const std::optional<Offer>& offer) {
  if (offer) {
    ended_offers_.try_emplace(std::string(name));  // until it is found to be of use
  } else if (const auto ended = ended_offers_.find(name); ended != ended_offers_.end()) {
    ended_offers_.erase(ended);
  }
  Entry* found = items_.find(name);
  if (found == nullptr) {
    if (const auto ignored = ignored_items_.find(name); ignored != ignored_items_.end()) ignored_items_.erase(ignored);
    if (created == Revision() && !owner && !recorded) return;
    if (items_.size() >= settings_.items_max && !owner) {
      if (created != Revision()) ignored_items_.emplace(name);
      return;
    }
    found = items_.add(name);
  }
  Entry& entry = *found;
  Item& item = entry.second;
  const Item before = item;
  const bool had_owner = before.owner != nullptr;
  const std::string owner_before = before.owner == nullptr ? std::string() : before.owner->name;
  const auto history = histories_.find(&entry);
  const Instant due_before = history == histories_.end() ? kNever : history->second.deadline;
  leave_state(entry);
  item.created = created;
  item.weight = weight;
  item.next = nullptr;
  if (before.owner != nullptr && (!owner || owner->token != before.token)) end_ownership(now, before);
  unrecorded_losses_.erase(entry.first);
  if (owner) {
    const bool is_same = before.token == owner->token;
    // Only the leader ends an item's wait, so a follower learns of that here.
    if (history != histories_.end()) {
      history->second = {.deadline = history->second.deadline,
                         .early_owner_losses = history->second.early_owner_losses,
                         .failed_on = std::move(history->second.failed_on),
                         .unprepared_until = is_same ? history->second.unprepared_until : Instant::min(),
                         .used_offers = is_same ? history->second.used_offers : uint8_t{0}};
    }
    item.owner = &worker_state_of(owner->lease, owner->worker);
    item.token = owner->token;
    if (!is_same) item.granted_at_seconds = cause == Cause::kLoadedAtRebuild ? 0 : seconds_of(now);
    if (!is_same && item.granted_at_seconds != 0) ++item.owner->young_items[item.granted_at_seconds];
    const bool was_asked = before.state == ItemState::kRecalling && !before.is_unconfirmed;
    const bool was_offered = is_same && before.state == ItemState::kOffered && !before.is_unconfirmed;
    if (!owner->next.empty()) {
      item.next = owner->next == kNoNextOwner ? nullptr : find_serving_worker(owner->next);
      // A recall for a worker that is already set aside is a probe, or an operator's move.
      if (item.next != nullptr && item.next != before.next) item.is_probe = item.next->is_set_aside;
      enter_state(entry, ItemState::kRecalling, is_same && was_asked ? due_before : now + kRecallTimeout);
    } else if (created == Revision() || created > owner->token) {
      enter_state(entry, ItemState::kStale);
    } else if (WorkerState* const to = worker_of_offer(offer, owner->token)) {
      item.next = to;
      if (to != before.next) item.is_probe = to->is_set_aside;
      must_review_offers_ = true;
      enter_state(entry, ItemState::kOffered,
                  was_offered && to == before.next ? due_before : now + settings_.prepare_time);
    } else {
      enter_state(entry, ItemState::kOwned);
      if (was_offered) record_failed_offer(now, entry, *before.next);
    }
  } else {
    item.owner = nullptr;
    item.token = Revision();
    // The item may have lost an owner before the index was loaded. To be safe, start its delay at the time of loading.
    const Instant unknown_until = cause == Cause::kOrdinaryChange ? loaded_at_ : now;
    if (before.state == ItemState::kUntracked && now < unknown_until + settings_.delay) {
      histories_[&entry].owner_lost_at = unknown_until;
    }
    // An item that expires while the pool is loading may have no known owner, and must still wait for its delay.
    const bool is_for_restart = recorded && recorded->kept_for != Duration();
    if (!is_for_restart && (had_owner || cause == Cause::kExpired))
      record_owner_loss(now, entry, before, owner_before, cause);
    // A restart is no loss. It ends a row of losses as any other return does, if the item was asked for or has lasted.
    if (is_for_restart && had_owner &&
        (before.state == ItemState::kRecalling || !is_young(now, before.granted_at_seconds))) {
      histories_[&entry].early_owner_losses = 0;
      histories_[&entry].failed_on.clear();
    }
    apply_recorded_loss(entry, recorded);
    if (created != Revision() || is_delayed(now, entry)) mark_item_free(now, entry);
  }
  if (item.next == nullptr) item.is_probe = false;
  // What the worker has prepared must last until the item is granted to it.
  if (offer && created != Revision() && item.next != nullptr && item.next->lease == offer->to)
    ended_offers_.erase(entry.first);
  std::array<WorkerState*, 4> touched{before.owner, before.next, item.owner, item.next};
  std::ranges::sort(touched);
  const auto repeated = std::ranges::unique(touched);
  if (item.state == ItemState::kUntracked) {
    histories_.erase(&entry);
    items_.erase(entry);
  }
  for (auto at = touched.begin(); at != repeated.begin(); ++at) {
    if (*at != nullptr) reindex_worker(*at);
  }
}

// The recorded time and this server's own are both no earlier than the loss, so the earlier one is better.
void Planner::apply_recorded_loss(Entry& entry, const std::optional<Loss>& recorded) {
  if (!recorded) {
    if (const auto found = histories_.find(&entry); found != histories_.end()) found->second.is_loss_recorded = false;
    return;
  }
  ItemHistory& history = histories_[&entry];
  // If the record names another session, this server's own time is only that at which it loaded the pool.
  const bool has_own_time = history.owner_lost_at != Instant::min() && history.previous_lease == recorded->lease;
  history.owner_lost_at = has_own_time ? std::min(history.owner_lost_at, recorded->at) : recorded->at;
  if (!recorded->worker.empty()) history.previous_owner = recorded->worker;
  history.kept_for = recorded->kept_for;
  history.previous_lease = recorded->lease;
  history.is_loss_recorded = true;
}

std::optional<std::string> Planner::take_ignored_item() {
  if (ignored_items_.empty() || items_.size() >= settings_.items_max) return std::nullopt;
  return std::move(ignored_items_.extract(ignored_items_.begin()).value());
}

void Planner::release_held_back(Instant now, ByteView name, std::string_view to) {
  std::vector<Entry*> entries;
  if (Entry* const named = name.empty() ? nullptr : items_.find(name)) entries.push_back(named);
  if (name.empty()) {
    failures_.forgive_all();
    review_workers();
    for (const auto& [deadline, item] : item_deadlines_) entries.push_back(items_.find(item));
  }
  for (Entry* const entry : entries) {
    if (const auto found = histories_.find(entry); found != histories_.end()) {
      found->second.early_owner_losses = 0;
      found->second.withheld_until = Instant::min();
    }
    Item& item = entry->second;
    if (item.state == ItemState::kWithheld && item.created != Revision()) reconsider_withheld_item(now, *entry);
    WorkerState* const wanted = to.empty() ? nullptr : find_serving_worker(to);
    if (wanted == nullptr || item.state != ItemState::kFree) continue;
    leave_state(*entry);
    WorkerState* const before = std::exchange(item.next, wanted);
    item.is_probe = true;
    enter_state(*entry, ItemState::kFree);
    reindex_worker(wanted);
    if (before != nullptr && before != wanted) reindex_worker(before);
  }
}

void Planner::reconsider_withheld_item(Instant now, Entry& entry) {
  leave_state(entry);
  if (entry.second.created == Revision() && !is_delayed(now, entry)) {
    unrecorded_losses_.erase(entry.first);
    histories_.erase(&entry);
    items_.erase(entry);
    return;
  }
  mark_item_free(now, entry);
  if (entry.second.next != nullptr) reindex_worker(entry.second.next);
}

bool Planner::is_delayed(Instant now, const Entry& entry) const {
  const auto found = histories_.find(&entry);
  if (found == histories_.end() || found->second.owner_lost_at == Instant::min()) return false;
  return found->second.kept_for == Duration() && now < found->second.owner_lost_at + settings_.delay;
}

// Makes the item available, now or after its delay. A deleted item is remembered until its delay ends, because the user
// may recreate it.
void Planner::mark_item_free(Instant now, Entry& entry) {
  Item& item = entry.second;
  const auto found = histories_.find(&entry);
  if (found == histories_.end()) {
    enter_state(entry, ItemState::kFree);
    return;
  }
  ItemHistory& history = found->second;
  const bool was_lost = history.owner_lost_at != Instant::min();
  WorkerState* heir = history.previous_owner.empty() ? nullptr : find_serving_worker(history.previous_owner);
  if (heir != nullptr && heir->lease == history.previous_lease) heir = nullptr;  // it has not left yet
  const Duration kept_for = history.kept_for == Duration() ? settings_.rejoin_window : history.kept_for;
  Instant until = kNever;
  if (is_delayed(now, entry)) {
    history.why = item.created == Revision() ? v1::SERVED : v1::DELAYED;
    until = history.owner_lost_at + settings_.delay;
  } else if (is_held_back(now, history)) {
    history.why = v1::HELD_BACK;
    until = history.withheld_until;
  } else if (was_lost && heir == nullptr && !history.previous_owner.empty() &&
             !drained_names_.contains(history.previous_owner) && now < history.owner_lost_at + kept_for) {
    history.why = v1::KEPT;
    until = history.owner_lost_at + kept_for;
  }
  if (until != kNever) {
    if (history.why != v1::HELD_BACK && !history.is_loss_recorded) unrecorded_losses_.insert(entry.first);
    item.next = nullptr;
    enter_state(entry, ItemState::kWithheld, until);
    return;
  }
  if (heir != nullptr) item.next = heir;
  history.withheld_until = Instant::min();
  // A timer that a stall has held up would begin the wait again, unless this server still knows its own time.
  if (!history.is_loss_recorded) {
    history.owner_lost_at = Instant::min();
    history.previous_owner.clear();
    history.kept_for = {};
    if (history.early_owner_losses == 0 && history.failed_on.empty()) histories_.erase(found);
  }
  enter_state(entry, ItemState::kFree);
}

// The waits of a whole pool can end together. For the rest, the next deadline has passed already.
constexpr size_t kDeadlinesPerPlanMax = 1024;

Instant Planner::end_waits(Instant now) {
  if (now >= start_wait_ends_at_) start_wait_ends_at_ = Instant::min();
  const Instant start = start_wait_ends_at_ == Instant::min() ? kNever : start_wait_ends_at_;
  if (item_deadlines_.size() == recalled_count_ + offered_items_.size()) return start;
  std::vector<Entry*> due;
  for (const auto& [deadline, name] : item_deadlines_) {
    if (deadline > now || due.size() == kDeadlinesPerPlanMax) break;
    if (Entry* const entry = items_.find(name); entry->second.state == ItemState::kWithheld) due.push_back(entry);
  }
  for (Entry* const entry : due) reconsider_withheld_item(now, *entry);
  if (due.size() == kDeadlinesPerPlanMax) return now;
  const auto next = item_deadlines_.lower_bound({now + Duration(1), {}});
  return next == item_deadlines_.end() ? start : std::min(start, next->first);
}

void Planner::process_deadlines(Instant now) {
  for (size_t left = kDeadlinesPerPlanMax;
       left > 0 && !item_deadlines_.empty() && item_deadlines_.begin()->first <= now; --left) {
    Entry& entry = *items_.find(item_deadlines_.begin()->second);
    Item& item = entry.second;
    WorkerState* const owner = item.owner;
    if (item.state == ItemState::kWithheld) {
      reconsider_withheld_item(now, entry);
      continue;
    }
    if (item.state == ItemState::kOffered) {
      ended_offers_[entry.first] = item.next->name + " has not prepared it within the pool's prepare timeout";
      set_deadline(entry, now + std::chrono::seconds(1));  // in case that set_item() finds the offer still there
      continue;
    }
    REACHED(pool_item_not_given_back);
    WorkerState* const next = item.next;
    const bool is_over_capacity = owner->owned_items > capacity_of(*owner);
    const bool was_unconfirmed = item.is_unconfirmed;
    leave_state(entry);
    // All that a drained or ending worker has may never come, so it must not keep other items from their next owners.
    if (is_over_capacity || item.is_probe) {
      item.next = nullptr;
      item.is_probe = false;
    }
    enter_state(entry, ItemState::kRecalling, kNever);
    item.is_unconfirmed = was_unconfirmed;
    reindex_worker(owner);
    if (next != nullptr) reindex_worker(next);
  }
}

std::vector<std::pair<std::string, Planner::Loss>> Planner::take_unrecorded_losses(size_t count_max) {
  std::vector<std::pair<std::string, Loss>> losses;
  while (losses.size() < count_max && !unrecorded_losses_.empty()) {
    std::string name = std::move(unrecorded_losses_.extract(unrecorded_losses_.begin()).value());
    const Entry* const entry = items_.find(name);
    if (entry == nullptr || entry->second.state != ItemState::kWithheld) continue;
    ItemHistory& history = histories_.at(entry);
    history.is_loss_recorded = true;
    losses.emplace_back(std::move(name), Loss{.at = history.owner_lost_at,
                                              .worker = history.previous_owner,
                                              .kept_for = history.kept_for,
                                              .lease = history.previous_lease});
  }
  return losses;
}

// ---- Status and metrics ----

std::optional<Planner::Summary> Planner::summary(ByteView name) const {
  const Entry* const found = items_.find(name);
  if (found == nullptr) return std::nullopt;
  const auto history = histories_.find(found);
  if (found->second.owner != nullptr && found->second.owner->is_away) return Summary{.why = v1::OWNER_AWAY};
  switch (found->second.state) {
    case ItemState::kOffered:
      return Summary{.offered_to = found->second.next};
    case ItemState::kFree:
      if (start_wait_ends_at_ != Instant::min()) return Summary{.why = v1::START_WAIT, .until = start_wait_ends_at_};
      if (found->second.next != nullptr || has_room_anywhere()) return Summary{.why = v1::BEING_PLACED};
      return Summary{.why = why_no_worker_is_available()};
    case ItemState::kGranting:
      return Summary{.why = v1::BEING_PLACED};
    case ItemState::kWithheld:
      return Summary{.why = history->second.why, .until = history->second.deadline};
    case ItemState::kRecalling:
      return Summary{.until = history->second.deadline, .is_recall_overdue = history->second.deadline == kNever};
    default:
      return Summary();
  }
}

// Workers without permission are not full, and more capacity would not help.
v1::Unserved Planner::why_no_worker_is_available() const {
  const auto is_permitted = [](const auto& worker) { return !worker.second->takes_no_more; };
  return std::ranges::any_of(serving_workers_, is_permitted) ? v1::NO_ROOM : v1::NO_WORKERS;
}

Planner::UnservedCounts Planner::unserved() const {
  UnservedCounts counts = withheld_counts_;
  counts[v1::SERVED] = 0;  // this slot counted deleted items, which are not reported
  counts[v1::BEING_PLACED] += reserved_items_.size() + grants_in_flight_;
  for (const LeaseId lease : away_workers_) counts[v1::OWNER_AWAY] += workers_.at(lease).owned_items;
  if (start_wait_ends_at_ != Instant::min()) {
    counts[v1::START_WAIT] += free_items_.size() + failed_items_.size();
  } else if (has_room_anywhere()) {
    counts[v1::BEING_PLACED] += free_items_.size() + failed_items_.size();
  } else {
    counts[why_no_worker_is_available()] += free_items_.size() + failed_items_.size();
  }
  return counts;
}

void Planner::for_each_worker(const std::function<void(const Worker&)>& visit) const {
  for (const auto& [lease, member] : workers_) visit(member);
}

WorkerTroubles Planner::late_workers(Instant now) const {
  if (recalled_count_ == 0) return {};
  StreaksBySession late;
  for (auto at = item_deadlines_.begin(); at != item_deadlines_.end();) {
    if (at->first > now && at->first != kNever) {
      at = item_deadlines_.lower_bound({kNever, {}});
      continue;
    }
    const std::string_view name = (at++)->second;
    const Item& item = items_.find(name)->second;
    if (item.state != ItemState::kRecalling) continue;
    FailureStreak& items = late[item.owner->lease];
    ++items.count;
    items.last = name;
  }
  WorkerTroubles troubles;
  for (const auto& [lease, items] : late) troubles.push_back(trouble_of(workers_.at(lease).name, lease, items));
  return troubles;
}

}  // namespace conclave::coordination
