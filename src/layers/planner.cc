#include "layers/planner.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "layers/pool_records.h"

namespace conclave::layers {
namespace {

using std::chrono::seconds;

// A recall that the worker does not answer in time is cancelled, and is tried again only after a back-off.
constexpr Duration kPatience = seconds(60);
constexpr Duration kRest = std::chrono::minutes(10);
// An item that repeatedly loses its owner soon after the grant may be crashing workers, so it is withheld for a while.
constexpr uint32_t kSoonSeconds = 60;
constexpr uint32_t kLossesMax = 3;
constexpr Duration kHeldBackFirst = seconds(10);
constexpr Duration kHeldBackMax = std::chrono::minutes(10);
// At most a tenth of the items are recalled at a time, but this many are always allowed.
constexpr size_t kMovingMin = 16;
// The planner samples this many of a worker's items to find one that the worker has owned for long.
constexpr size_t kHeldLookedAt = 8;

uint32_t seconds_of(Instant now) {
  return static_cast<uint32_t>(std::chrono::duration_cast<seconds>(now.time_since_epoch()).count()) + 1;
}

}  // namespace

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

// ---- Workers ----

Planner::Member& Planner::member_of(LeaseId lease, ByteView name) {
  const auto [found, is_new] = members_.try_emplace(lease);
  if (is_new) {
    found->second.lease = lease;
    found->second.name = std::string(name);
  }
  return found->second;
}

Planner::Member* Planner::serving_as(std::string_view name) const {
  const auto found = serving_.find(name);
  return found == serving_.end() ? nullptr : found->second;
}

Planner::Member* Planner::emptiest() {
  return takers_.empty() ? nullptr : &members_.at(takers_.begin()->lease);
}

void Planner::settle(Member* member) {
  const Rank rank{.items = member->load(), .weight = member->weight, .lease = member->lease};
  const bool takes = has_room(*member);
  const bool gives = !member->movable.empty();
  const bool has_too_many = member->held - member->leaving > capacity_of(*member) && (gives || member->resting > 0);
  const bool moved = rank != member->rank;
  if (member->takes && (!takes || moved)) takers_.erase(member->rank);
  if (member->gives && (!gives || moved)) givers_.erase(member->rank);
  if (takes && (!member->takes || moved)) takers_.insert(rank);
  if (gives && (!member->gives || moved)) givers_.insert(rank);
  if (has_too_many && !member->has_too_many) have_too_many_.insert(member->lease);
  if (!has_too_many && member->has_too_many) have_too_many_.erase(member->lease);
  member->rank = rank;
  member->takes = takes;
  member->gives = gives;
  member->has_too_many = has_too_many;
  if (!member->serves && member->held == 0 && member->coming == 0) members_.erase(member->lease);
}

void Planner::set_settings(const Settings& settings) {
  settings_ = settings;
  std::vector<Member*> all;
  for (auto& [lease, member] : members_) all.push_back(&member);
  for (Member* const member : all) settle(member);
}

void Planner::set_worker(Instant now, const std::string& name, const Serving& serving) {
  Member* const before = serving_as(name);
  Member& member = member_of(serving.lease, name);
  if (member.serves && member.name != name) serving_.erase(member.name);
  member.name = name;
  member.record_at = serving.record_at;
  member.capacity = serving.capacity;
  member.weight = serving.weight;
  member.serves = true;
  serving_[name] = &member;
  settle(&member);
  if (before == &member) return;
  if (before != nullptr) {
    // A new session has taken over the worker's name, so the old session's items are recalled.
    REACHED(pool_worker_replaced);
    before->serves = false;
    settle(before);
  }
  // Items that were reserved for a worker of this name can now be granted.
  std::vector<Entry*> kept;
  for (const auto& [due, item] : due_) {
    Entry& entry = *items_.find(item);
    if (entry.second.place != Place::kAside) continue;
    const Unusual& unusual = unusual_.at(&entry);
    if (unusual.why == v1::KEPT && unusual.last == name) kept.push_back(&entry);
  }
  for (Entry* const entry : kept) {
    take_out(*entry);
    set_free(now, *entry);
  }
  settle(&member);
}

void Planner::remove_worker(const std::string& name) {
  const auto found = serving_.find(name);
  if (found == serving_.end()) return;
  Member* const member = found->second;
  serving_.erase(found);
  member->serves = false;
  settle(member);
}

// ---- Item states ----

Planner::List& Planner::list_of(Item& item) {
  if (item.place == Place::kOwned) return item.owner->movable;
  if (item.place == Place::kStale) return stale_;
  return item.next == nullptr ? free_ : expected_;
}

void Planner::set_due(Entry& entry, Instant due) {
  Unusual& unusual = unusual_[&entry];
  due_.erase({unusual.due, entry.first});
  unusual.due = due;
  due_.emplace(due, entry.first);
}

// Sets the item's state and updates all counters. The caller must then reindex the affected workers.
void Planner::put(Entry& entry, Place place, Instant due) {
  Item& item = entry.second;
  item.place = place;
  item.is_assumed = false;
  switch (place) {
    case Place::kFree:
    case Place::kOwned:
    case Place::kStale: {
      List& list = list_of(item);
      item.at = static_cast<uint32_t>(list.size());
      list.push_back(&entry);
      break;
    }
    case Place::kAside:
      set_due(entry, due);
      ++aside_[unusual_.at(&entry).why];
      break;
    case Place::kPromised:
      ++promised_;
      break;
    case Place::kWanted:
      set_due(entry, due);
      ++moving_;
      ++item.owner->leaving;
      break;
    case Place::kResting:
      set_due(entry, due);
      ++item.owner->resting;
      break;
    case Place::kNowhere:
      return;
  }
  if (item.next != nullptr) ++item.next->coming;
  if (item.owner != nullptr) {
    ++item.owner->held;
    ++owned_;
  }
}

void Planner::take_out(Entry& entry) {
  Item& item = entry.second;
  switch (item.place) {
    case Place::kNowhere:
      return;
    case Place::kFree:
    case Place::kOwned:
    case Place::kStale: {
      List& list = list_of(item);
      list[item.at] = list.back();
      list[item.at]->second.at = item.at;
      list.pop_back();
      break;
    }
    case Place::kPromised:
      --promised_;
      break;
    case Place::kAside:
    case Place::kWanted:
    case Place::kResting: {
      const Unusual& unusual = unusual_.at(&entry);
      due_.erase({unusual.due, entry.first});
      if (item.place == Place::kAside) --aside_[unusual.why];
      if (item.place == Place::kResting) --item.owner->resting;
      if (item.place == Place::kWanted) {
        --moving_;
        --item.owner->leaving;
      }
      break;
    }
  }
  if (item.next != nullptr) --item.next->coming;
  if (item.owner != nullptr) {
    --item.owner->held;
    --owned_;
  }
  item.place = Place::kNowhere;
}

bool Planner::knows(ByteView name, Revision created) const {
  const Entry* const found = items_.find(name);
  return found != nullptr && found->second.created == created;
}

void Planner::set_item(Instant now, ByteView name, Revision created, const std::optional<Owner>& owner, Cause cause) {
  Entry* found = items_.find(name);
  if (found == nullptr) {
    if (created == Revision() && !owner) return;
    if (items_.size() >= settings_.items_max && !owner) {
      ++left_out_;
      return;
    }
    found = items_.add(name);
  }
  Entry& entry = *found;
  Item& item = entry.second;
  const Item before = item;
  const std::string owner_before = before.owner == nullptr ? std::string() : before.owner->name;
  const auto unusual = unusual_.find(&entry);
  const Instant due_before = unusual == unusual_.end() ? kNever : unusual->second.due;
  take_out(entry);
  item.created = created;
  item.next = nullptr;
  if (owner) {
    const bool is_same = before.token == owner->token;
    item.owner = &member_of(owner->lease, owner->worker);
    item.token = owner->token;
    if (!is_same) item.granted_at = cause == Cause::kFound ? 0 : seconds_of(now);
    const bool was_asked = before.place == Place::kWanted && !before.is_assumed;
    if (!owner->next.empty()) {
      item.next = owner->next == kNobody ? nullptr : serving_as(owner->next);
      put(entry, Place::kWanted, is_same && was_asked ? due_before : now + kPatience);
    } else if (created == Revision() || created > owner->token) {
      put(entry, Place::kStale);
    } else if (is_same && before.place == Place::kResting) {
      put(entry, Place::kResting, due_before);
    } else if (is_same && was_asked) {
      put(entry, Place::kResting, now + kRest);
    } else {
      put(entry, Place::kOwned);
    }
  } else {
    item.owner = nullptr;
    item.token = Revision();
    // The item may have lost an owner before the index was loaded. To be safe, start its delay at the time of loading.
    const Instant unknown_until = cause == Cause::kUsual ? complete_since_ : now;
    if (before.place == Place::kNowhere && now < unknown_until + settings_.delay) {
      unusual_[&entry].lost_at = unknown_until;
    }
    // A worker can get an item and expire in the same turn. This planner never saw it own the item, and the delay holds
    // all the same.
    if (before.token != Revision() || cause == Cause::kExpired) note_end(now, entry, before, owner_before, cause);
    if (created != Revision() || is_delayed(now, entry)) set_free(now, entry);
  }
  std::array<Member*, 4> touched{before.owner, before.next, item.owner, item.next};
  std::ranges::sort(touched);
  const auto repeated = std::ranges::unique(touched);
  if (item.place == Place::kNowhere) {
    unusual_.erase(&entry);
    items_.erase(entry);
  }
  for (auto at = touched.begin(); at != repeated.begin(); ++at) {
    if (*at != nullptr) settle(*at);
  }
}

// Records that the item's owner expired or released it.
void Planner::note_end(Instant now, Entry& entry, const Item& before, const std::string& owner, Cause cause) {
  entry.second.next = before.next;
  if (before.place == Place::kWanted && cause != Cause::kExpired) {
    unusual_.erase(&entry);
    return;
  }
  Unusual& unusual = unusual_[&entry];
  const bool is_soon = before.granted_at != 0 && seconds_of(now) - before.granted_at < kSoonSeconds;
  unusual.losses = is_soon ? unusual.losses + 1 : 0;
  if (unusual.losses >= kLossesMax) {
    REACHED(pool_item_held_back);
    const uint32_t doubled = std::min<uint32_t>(unusual.losses - kLossesMax, 6);
    unusual.held_until = now + std::min<Duration>(kHeldBackFirst * (1 << doubled), kHeldBackMax);
  }
  if (cause != Cause::kExpired) return;
  unusual.lost_at = now;
  unusual.last = owner;
}

bool Planner::is_delayed(Instant now, const Entry& entry) const {
  const auto found = unusual_.find(&entry);
  if (found == unusual_.end() || found->second.lost_at == Instant::min()) return false;
  return now < found->second.lost_at + settings_.delay;
}

// Makes the item available, now or after its delay. A deleted item is remembered until its delay ends, because the user
// may recreate it.
void Planner::set_free(Instant now, Entry& entry) {
  Item& item = entry.second;
  const auto found = unusual_.find(&entry);
  if (found == unusual_.end()) {
    put(entry, Place::kFree);
    return;
  }
  Unusual& unusual = found->second;
  const bool was_lost = unusual.lost_at != Instant::min();
  Member* const heir = unusual.last.empty() ? nullptr : serving_as(unusual.last);
  Instant until = kNever;
  if (is_delayed(now, entry)) {
    unusual.why = item.created == Revision() ? v1::SERVED : v1::DELAYED;
    until = unusual.lost_at + settings_.delay;
  } else if (now < unusual.held_until) {
    unusual.why = v1::HELD_BACK;
    until = unusual.held_until;
  } else if (was_lost && heir == nullptr && !unusual.last.empty() && now < unusual.lost_at + settings_.rejoin) {
    unusual.why = v1::KEPT;
    until = unusual.lost_at + settings_.rejoin;
  }
  if (until != kNever) {
    item.next = nullptr;
    put(entry, Place::kAside, until);
    return;
  }
  if (heir != nullptr) item.next = heir;
  unusual.lost_at = Instant::min();
  unusual.last.clear();
  if (unusual.losses == 0) unusual_.erase(found);
  put(entry, Place::kFree);
}

void Planner::pass_time(Instant now) {
  while (!due_.empty() && due_.begin()->first <= now) {
    Entry& entry = *items_.find(due_.begin()->second);
    Item& item = entry.second;
    Member* const owner = item.owner;
    if (item.place == Place::kAside && item.created == Revision()) {
      take_out(entry);
      unusual_.erase(&entry);
      items_.erase(entry);
    } else if (item.place == Place::kAside) {
      take_out(entry);
      set_free(now, entry);
      if (item.next != nullptr) settle(item.next);
    } else if (item.place == Place::kResting) {
      take_out(entry);
      put(entry, Place::kOwned);
      settle(owner);
    } else {
      REACHED(pool_item_not_given_back);
      set_due(entry, kNever);
      const bool is_stale = item.created == Revision() || item.created > item.token;
      const bool is_to_go = is_stale || owner->held > capacity_of(*owner);
      if (!is_to_go) unanswered_.insert(entry.first);
    }
  }
}

// Makes the worker's items movable again, even those in back-off after an unanswered recall.
void Planner::rouse(const Member& member) {
  List resting;
  for (const auto& [due, name] : due_) {
    Entry& entry = *items_.find(name);
    if (entry.second.place == Place::kResting && entry.second.owner == &member) resting.push_back(&entry);
  }
  for (Entry* const entry : resting) {
    take_out(*entry);
    put(*entry, Place::kOwned);
  }
}

// ---- Planning ----

std::vector<Planner::Step> Planner::take_steps(Instant now, size_t most) {
  std::vector<Step> steps;
  pass_time(now);
  place_free(steps, most);
  while (steps.size() < most && !stale_.empty()) ask_back(now, *stale_.back(), nullptr, steps);
  call_off(now, steps, most);
  make_room(now, steps, most);
  even_out(now, steps, most);
  return steps;
}

void Planner::grant(Entry& entry, Member& to, std::vector<Step>& steps) {
  take_out(entry);
  entry.second.next = &to;
  put(entry, Place::kPromised);
  entry.second.is_assumed = true;
  steps.push_back(
      {.kind = Step::Kind::kGrant, .item = entry.first, .created = entry.second.created, .token = {}, .worker = &to});
  settle(&to);
}

void Planner::place_free(std::vector<Step>& steps, size_t most) {
  while (steps.size() < most && !expected_.empty()) {
    Entry& entry = *expected_.back();
    Member& next = *entry.second.next;
    take_out(entry);
    const bool takes = has_room(next);
    entry.second.next = nullptr;
    put(entry, Place::kFree);
    if (takes) {
      grant(entry, next, steps);
    } else {
      settle(&next);
    }
  }
  while (steps.size() < most && !free_.empty() && !takers_.empty()) grant(*free_.back(), *emptiest(), steps);
}

void Planner::ask_back(Instant now, Entry& entry, Member* next, std::vector<Step>& steps) {
  Member* const owner = entry.second.owner;
  take_out(entry);
  entry.second.next = next;
  put(entry, Place::kWanted, now + kPatience);
  entry.second.is_assumed = true;
  steps.push_back({.kind = Step::Kind::kAskBack,
                   .item = entry.first,
                   .created = entry.second.created,
                   .token = entry.second.token,
                   .worker = owner,
                   .next = next});
  settle(owner);
  if (next != nullptr) settle(next);
}

void Planner::call_off(Instant now, std::vector<Step>& steps, size_t most) {
  while (steps.size() < most && !unanswered_.empty()) {
    Entry* const found = items_.find(*unanswered_.begin());
    unanswered_.erase(unanswered_.begin());
    if (found == nullptr || found->second.place != Place::kWanted) continue;
    Entry& entry = *found;
    Item& item = entry.second;
    // Skip an item that has been released and recalled again since the timeout.
    if (unusual_.at(&entry).due != kNever) continue;
    Member* const next = item.next;
    take_out(entry);
    item.next = nullptr;
    put(entry, Place::kResting, now + kRest);
    item.is_assumed = true;
    steps.push_back({.kind = Step::Kind::kCallOff,
                     .item = entry.first,
                     .created = item.created,
                     .token = item.token,
                     .worker = item.owner});
    settle(item.owner);
    if (next != nullptr) settle(next);
  }
}

// Recalls items from workers that exceed their capacity because they are draining, were replaced or have left.
void Planner::make_room(Instant now, std::vector<Step>& steps, size_t most) {
  const size_t moving_max = std::max(kMovingMin, items_.size() / 10);
  while (steps.size() < most && moving_ < moving_max && !have_too_many_.empty()) {
    Member& member = members_.at(*have_too_many_.begin());
    if (member.movable.empty()) rouse(member);
    Member* const heir = serving_as(member.name);
    const bool inherits = heir != nullptr && heir != &member && has_room(*heir);
    ask_back(now, *member.movable.back(), inherits ? heir : emptiest(), steps);
  }
}

// Prefers an item that has not moved recently, so that its clients are not redirected twice in a row.
Planner::Entry* Planner::long_held(const Member& member) {
  const size_t step = std::max<size_t>(1, member.movable.size() / kHeldLookedAt);
  Entry* longest = member.movable.front();
  for (size_t at = 0; at < member.movable.size(); at += step) {
    if (member.movable[at]->second.token < longest->second.token) longest = member.movable[at];
  }
  return longest;
}

void Planner::even_out(Instant now, std::vector<Step>& steps, size_t most) {
  if (!have_too_many_.empty() || !free_.empty() || !expected_.empty()) return;
  const size_t moving_max = std::max(kMovingMin, items_.size() / 10);
  while (steps.size() < most && moving_ < moving_max && !takers_.empty() && !givers_.empty()) {
    const Rank& to = *takers_.begin();
    const Rank& from = *givers_.begin();
    if ((to.items + 1) * from.weight >= from.items * to.weight) return;
    Member& giver = members_.at(from.lease);
    ask_back(now, *long_held(giver), &members_.at(to.lease), steps);
  }
}

// ---- Status and metrics ----

std::optional<Planner::Standing> Planner::standing(ByteView name) const {
  const Entry* const found = items_.find(name);
  if (found == nullptr) return std::nullopt;
  const auto unusual = unusual_.find(found);
  switch (found->second.place) {
    case Place::kFree:
      if (found->second.next != nullptr || !takers_.empty()) return Standing{.why = v1::BEING_PLACED};
      return Standing{.why = serving_.empty() ? v1::NO_WORKERS : v1::NO_ROOM};
    case Place::kPromised:
      return Standing{.why = v1::BEING_PLACED};
    case Place::kAside:
      return Standing{.why = unusual->second.why, .until = unusual->second.due};
    case Place::kWanted:
      return Standing{.is_late = unusual->second.due == kNever};
    default:
      return Standing();
  }
}

Planner::Counts Planner::unserved() const {
  Counts counts = aside_;
  counts[v1::SERVED] = 0;  // this slot counted deleted items, which are not reported
  counts[v1::BEING_PLACED] += expected_.size() + promised_;
  if (!takers_.empty()) {
    counts[v1::BEING_PLACED] += free_.size();
  } else {
    counts[serving_.empty() ? v1::NO_WORKERS : v1::NO_ROOM] += free_.size();
  }
  return counts;
}

void Planner::each_worker(const std::function<void(const Worker&)>& visit) const {
  for (const auto& [lease, member] : members_) visit(member);
}

}  // namespace conclave::layers
