// The planner's decisions: which worker gets a free item, and which items move (planner.h).
#include <algorithm>
#include <utility>

#include "base/mark.h"
#include "coordination/pool/planner.h"

namespace conclave::coordination {
namespace {

// About a tenth of the items move at a time, but that limit is never lower than this number.
constexpr size_t kConcurrentMovesMin = 16;
// When choosing an item to move, the planner samples this many of the worker's items and takes the longest-owned one.
constexpr size_t kItemSampleSize = 8;
// If a worker has just failed all the items that it could get, the planner looks again after this time.
constexpr Duration kAvoidedItemsPollInterval = std::chrono::seconds(5);
// A paced move that is at most this late does not delay the next one, or a high pace could never be reached.
constexpr Duration kPacedMoveSlack = std::chrono::milliseconds(100);

}  // namespace

std::vector<Planner::Step> Planner::take_steps(Instant now, size_t steps_max) {
  std::vector<Step> steps;
  plan_again_at_ = kNever;
  process_deadlines(now);
  if (std::exchange(must_review_offers_, false)) review_offers();
  review_probations(now);
  if (now < start_wait_ends_at_) {
    plan_again_at(start_wait_ends_at_);
    return steps;
  }
  start_wait_ends_at_ = Instant::min();
  grant_free_items(now, steps, steps_max);
  grant_to_last_choices(now, steps, steps_max);
  while (steps.size() < steps_max && !stale_items_.empty()) recall(now, stale_items_.heaviest(), nullptr, steps);
  recall_excess_items(now, steps, steps_max);
  rebalance(now, steps, steps_max);
  probe_workers(now, steps, steps_max);
  return steps;
}

// ---- Grants ----

// Prefers a worker that has not failed the item, or did so longest ago; then one whose room is not promised; and then
// the lowest load per weight.
Planner::WorkerState* Planner::choose_worker(Instant now, const Entry& entry, Room room_min) {
  const std::span<const LeaseId> avoided = failed_on(now, entry);
  const uint64_t weight = entry.second.weight;
  const LoadRank* best = nullptr;
  std::pair<ptrdiff_t, bool> best_drawbacks;
  for (const Ranking* const ranking : {&available_workers_, &promised_workers_}) {
    const bool is_promised = ranking == &promised_workers_;
    if (is_promised && room_min == Room::kSpare) break;
    for (const LoadRank& rank : *ranking) {
      const auto failure = std::ranges::find(avoided, rank.lease);
      const std::pair drawbacks(failure == avoided.end() ? 0 : failure - avoided.begin() + 1, is_promised);
      if (best == nullptr || drawbacks < best_drawbacks ||
          (drawbacks == best_drawbacks && (rank.load + weight) * best->weight < (best->load + weight) * rank.weight)) {
        best = &rank;
        best_drawbacks = drawbacks;
      }
      // The ranking is exact for an item of weight 1.
      if (weight == 1 && failure == avoided.end()) break;
    }
  }
  return best == nullptr ? nullptr : &workers_.at(best->lease);
}

void Planner::grant(Entry& entry, WorkerState& to, std::vector<Step>& steps) {
  leave_state(entry);
  entry.second.next = &to;
  enter_state(entry, ItemState::kGranting);
  entry.second.is_unconfirmed = true;
  steps.push_back(
      {.kind = Step::Kind::kGrant, .item = entry.first, .created = entry.second.created, .token = {}, .worker = &to});
  reindex_worker(&to);
}

void Planner::grant_free_items(Instant now, std::vector<Step>& steps, size_t steps_max) {
  while (steps.size() < steps_max && !reserved_items_.empty()) {
    Entry& entry = reserved_items_.heaviest();
    WorkerState& next = *entry.second.next;
    const bool is_probe = std::exchange(entry.second.is_probe, false);
    leave_state(entry);
    const bool may_take_it = room_of(next) != Room::kNone && (!next.is_set_aside || is_probe);
    entry.second.next = nullptr;
    enter_state(entry, ItemState::kFree);
    if (may_take_it) {
      grant(entry, next, steps);
    } else {
      reindex_worker(&next);
    }
  }
  const auto top_weight = [](const ItemList& items) { return items.empty() ? 0 : items.heaviest().second.weight; };
  while (steps.size() < steps_max && !(free_items_.empty() && failed_items_.empty()) && has_room_anywhere()) {
    Entry& entry = (top_weight(free_items_) > top_weight(failed_items_) ? free_items_ : failed_items_).heaviest();
    grant(entry, *choose_worker(now, entry, Room::kPromised), steps);
  }
}

void Planner::grant_to_last_choices(Instant now, std::vector<Step>& steps, size_t steps_max) {
  while (steps.size() < steps_max && !free_items_.empty() && !last_choices_.empty())
    grant(free_items_.heaviest(), workers_.at(last_choices_.begin()->lease), steps);
  const auto has_rested = [&](const LoadRank& rank) { return failures_.rested_at(rank.lease) <= now; };
  while (steps.size() < steps_max && !failed_items_.empty()) {
    const auto rested = std::ranges::find_if(last_choices_, has_rested);
    if (rested == last_choices_.end()) {
      for (const LoadRank& rank : last_choices_) plan_again_at(failures_.rested_at(rank.lease));
      return;
    }
    // Such a worker's failures hold no item back. So the items draw lots, or a bad one could keep the only place.
    grant(failed_items_.at(mix64(++failed_item_draws_) % failed_items_.size()), workers_.at(rested->lease), steps);
  }
}

// ---- Recalls ----

void Planner::recall(Instant now, Entry& entry, WorkerState* next, std::vector<Step>& steps) {
  WorkerState* const owner = entry.second.owner;
  const bool is_offer = next != nullptr && may_offer(now, entry, *next);
  leave_state(entry);
  entry.second.next = next;
  enter_state(entry, is_offer ? ItemState::kOffered : ItemState::kRecalling,
              now + (is_offer ? settings_.prepare_time : kRecallTimeout));
  entry.second.is_unconfirmed = true;
  steps.push_back({.kind = is_offer ? Step::Kind::kOffer : Step::Kind::kRecall,
                   .item = entry.first,
                   .created = entry.second.created,
                   .token = entry.second.token,
                   .worker = owner,
                   .next = next});
  reindex_worker(owner);
  if (next != nullptr) reindex_worker(next);
}

size_t Planner::moving_max() const {
  return std::max(kConcurrentMovesMin, items_.size() / 10);
}

// A worker that is ending has little time, so all its items are recalled at once. One that was drained, or has lowered
// its capacity, has a budget of its own.
void Planner::recall_excess_items(Instant now, std::vector<Step>& steps, size_t steps_max) {
  for (auto at = over_capacity_workers_.begin(); steps.size() < steps_max && at != over_capacity_workers_.end();) {
    WorkerState& member = workers_.at(*at);
    const bool is_ending =
        !member.is_registered || settings_.is_being_deleted || (member.capacity == 0 && !member.is_drained);
    const bool is_within_budget = member.outgoing_items < moving_max();
    if (!is_ending && !is_within_budget) {
      ++at;
      continue;
    }
    if (!member.is_registered) leavers_return_by_ = now + kRecallTimeout;
    Entry& entry = member.movable_items.heaviest();
    WorkerState* const heir = find_serving_worker(member.name);
    const bool inherits = heir != nullptr && heir != &member && room_of(*heir) == Room::kSpare && !heir->is_set_aside;
    WorkerState* const next = inherits ? heir : choose_worker(now, entry, Room::kSpare);
    recall(now, entry, next != nullptr || has_room_anywhere() ? next : choose_worker_on_probation(), steps);
    at = over_capacity_workers_.lower_bound(member.lease);
  }
}

// ---- Rebalancing ----

// A worker that is less loaded than the donor and can take nothing stays as it is, so it does not count. Nor does one
// that is being drained, because it may never answer.
Planner::Level Planner::level_beside(const LoadRank& donor) const {
  Level level;
  for (const auto& [lease, member] : workers_) {
    const bool is_lower = member.load * donor.weight < donor.load * member.weight;
    if (!member.filed.is_active || (is_lower && member.filed.room != Room::kSpare)) continue;
    level.load += member.load;
    level.weight += member.weight;
  }
  return level;
}

// Prefers an item that has not moved recently, so that its clients are not redirected twice in a row.
Planner::Entry* Planner::pick_light_item(const ItemList& items, const std::function<bool(const Entry&)>& may_move) {
  const size_t step = std::max<size_t>(1, items.light.size() / kItemSampleSize);
  Entry* longest = nullptr;
  for (size_t at = 0; at < items.light.size(); at += longest == nullptr ? 1 : step) {
    Entry* const entry = items.light[at];
    if ((longest == nullptr || entry->second.token < longest->second.token) && may_move(*entry)) longest = entry;
  }
  return longest;
}

// Returns the item whose weight is nearest to the wanted one, among those whose move lowers the higher of the two
// loads. Each such move makes the list of all loads, highest first, smaller. So the pool comes to rest.
Planner::Entry* Planner::pick_item_to_move(Instant now, const LoadRank& from, const LoadRank& to,
                                           uint64_t wanted_weight) {
  const ItemList& items = workers_.at(from.lease).movable_items;
  const auto may_move = [&](const Entry& entry) {
    if (std::ranges::count(failed_on(now, entry), to.lease) == 0) return true;
    plan_again_at(now + kAvoidedItemsPollInterval);
    return false;
  };
  const auto distance = [&](uint64_t weight) {
    return std::max(weight, wanted_weight) - std::min(weight, wanted_weight);
  };
  Entry* best = pick_light_item(items, may_move);
  for (const auto& [key, entry] : items.heavy) {
    const uint64_t weight = entry->second.weight;
    if ((to.load + weight) * from.weight >= from.load * to.weight) break;
    if ((best == nullptr || distance(weight) < distance(best->second.weight)) && may_move(*entry)) best = entry;
  }
  return best;
}

bool Planner::take_paced_move(Instant now) {
  if (settings_.moves_per_minute == 0) return true;
  const Instant due = last_paced_move_at_ + Duration(std::chrono::minutes(1)) / settings_.moves_per_minute;
  if (now < due) {
    REACHED(pool_move_waits_for_pace);
    plan_again_at(due);
    return false;
  }
  last_paced_move_at_ = now < due + kPacedMoveSlack ? due : now;
  return true;
}

// Each worker has a part of the budget of moves, so one that does not answer holds up no other.
void Planner::rebalance(Instant now, std::vector<Step>& steps, size_t steps_max) {
  if (!free_items_.empty() || !failed_items_.empty() || !reserved_items_.empty()) return;
  // A worker that leaves for a restart keeps its items from the workers that they are counted for. Until it has
  // returned them all, the loads only look uneven.
  if (now < leavers_return_by_ && leaver_count_ > 0) return;
  bool does_another_wait = false;
  std::optional<Level> level;
  std::optional<LoadRank> passed;  // the last donor that has nothing more to give for now
  while (steps.size() < steps_max && !available_workers_.empty()) {
    const auto donor = passed ? donor_workers_.upper_bound(*passed) : donor_workers_.begin();
    if (donor == donor_workers_.end()) return;
    const LoadRank from = *donor;
    const LoadRank to = *available_workers_.begin();
    if ((to.load + 1) * from.weight >= from.load * to.weight) return;
    const WorkerState& giver = workers_.at(from.lease);
    if (giver.outgoing_items * owned_count_ >= moving_max() * giver.owned_items) {
      does_another_wait = true;
      passed = from;
      continue;
    }
    uint64_t excess = 1;
    if (does_another_wait || !giver.movable_items.heavy.empty()) {
      if (!level) level = level_beside(from);
      const uint64_t share = (level->load * from.weight + level->weight - 1) / level->weight;
      excess = from.load - std::min(from.load, share);
    }
    Entry* const entry = pick_item_to_move(now, from, to, excess);
    // While a more loaded worker waits for its budget, going below the level would only make items move twice.
    if (entry == nullptr || (does_another_wait && entry->second.weight > excess)) {
      passed = from;
      continue;
    }
    if (!take_paced_move(now)) return;
    recall(now, *entry, &workers_.at(to.lease), steps);
  }
}

}  // namespace conclave::coordination
