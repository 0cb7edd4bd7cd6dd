// Tells a bad worker from a bad item (planner.h). A worker *fails* an item if it gives it back without being asked, or
// loses its session.
//
// - The item goes to a worker that has not failed it. After three early failures in a row it is *held back*, unless
//   only one or two workers have tried it and another has room.
// - For the worker's streak (work/worker_failures.h), only early failures count, and an item that lasts is a success.
//
// A failure is *early* if it comes within a minute of the grant. An item that has been kept that long has *lasted*.
#include <algorithm>

#include "base/mark.h"
#include "coordination/pool/planner.h"
#include "keyspace/common/digest.h"

namespace conclave::coordination {
namespace {

constexpr uint32_t kEarlyLossSeconds = 60;
constexpr uint32_t kEarlyOwnerLossesMax = 3;
// The waits of an item that is held back double from the first to the second.
constexpr Duration kCrashLoopBackoffInitial = std::chrono::seconds(10);
constexpr Duration kCrashLoopBackoffMax = std::chrono::minutes(10);

Duration crash_loop_backoff(uint32_t doublings) {
  return std::min<Duration>(kCrashLoopBackoffInitial * (1U << std::min(doublings, 6U)), kCrashLoopBackoffMax);
}

}  // namespace

// ---- Items that last ----

uint32_t Planner::seconds_of(Instant now) {
  return static_cast<uint32_t>(std::chrono::duration_cast<std::chrono::seconds>(now.time_since_epoch()).count()) + 1;
}

bool Planner::is_young(Instant now, uint32_t granted_at_seconds) {
  return granted_at_seconds != 0 && seconds_of(now) - granted_at_seconds < kEarlyLossSeconds;
}

Instant Planner::first_item_lasts_at(const WorkerState& member) {
  if (member.young_items.empty()) return kNever;
  return Instant(std::chrono::seconds(member.young_items.begin()->first - 1 + kEarlyLossSeconds));
}

// Only a worker that is failing has a deadline for this. For the others it is early enough before their next failure.
void Planner::count_lasting_items(Instant now, WorkerState& member) {
  if (now < first_item_lasts_at(member)) return;
  Instant lasted_at{};
  for (; first_item_lasts_at(member) <= now; member.young_items.erase(member.young_items.begin()))
    lasted_at = first_item_lasts_at(member);
  // What an earlier session kept says nothing about its successor.
  const WorkerState* const serving = find_serving_worker(member.name);
  if (serving != nullptr && serving != &member) return;
  failures_.on_success(lasted_at, member.who());
  review_workers();
}

void Planner::end_ownership(Instant now, const Item& before) {
  WorkerState& owner = *before.owner;
  ++move_count_;
  count_lasting_items(now, owner);
  const auto young = owner.young_items.find(before.granted_at_seconds);
  if (young != owner.young_items.end() && --young->second == 0) owner.young_items.erase(young);
}

// ---- Failures of items ----

// Records that the item's owner expired or released it.
void Planner::record_owner_loss(Instant now, Entry& entry, const Item& before, const std::string& owner, Cause cause) {
  entry.second.next = before.next;
  const bool is_crash = cause == Cause::kExpired;
  // A worker that ends does not wait for an offer for longer than its grace.
  const bool was_to_leave = before.state == ItemState::kOffered && capacity_of(*before.owner) == 0;
  if ((before.state == ItemState::kRecalling || was_to_leave) && !is_crash) {
    histories_.erase(&entry);
    return;
  }
  ItemHistory& history = histories_[&entry];
  if (is_crash) {
    history.owner_lost_at = now;
    history.previous_owner = owner;
    history.kept_for = {};
    history.previous_lease = {};
  }
  const WorkerState* const member = before.owner;
  const bool is_given_up = member != nullptr && !is_crash && capacity_of(*member) > 0 && !member->takes_no_more;
  // An outage stops the work that was running, but does not explain why an item that came after it is given up.
  const bool came_after_outage = is_given_up && before.granted_at_seconds > seconds_of(outage_at_);
  if (member != nullptr && now < member->excused_until && !came_after_outage) return;
  if (member == nullptr || !is_young(now, before.granted_at_seconds)) {
    history.early_owner_losses = 0;
    history.failed_on.clear();
    if (is_given_up) history.failed_on.push_back(member->lease);
    return;
  }

  const bool is_other_item = std::erase(history.failed_on, member->lease) == 0;
  // An item that has been held back is known to be bad, so it counts only against a worker whose items are all new.
  uint32_t young = 0;
  for (const auto& [granted_at, count] : member->young_items) young += count;
  const bool is_evidence = history.early_owner_losses < kEarlyOwnerLossesMax || young == member->owned_items;
  // A worker may delete an item that it has finished, and give it back before it is asked.
  const bool still_exists = entry.second.created == before.created && before.state != ItemState::kStale;
  const bool is_spared = failures_.is_set_aside(member->who());
  if (is_crash) {
    failures_.on_crash(now, member->who(), entry.first);
  } else if (is_given_up && still_exists && (member->is_set_aside || (is_other_item && is_evidence))) {
    failures_.on_failure(now, member->who(), entry.first);
  }
  review_workers();
  // A second or third worker gets a held-back item at once. Without a wait, its failure is no reason for a longer one.
  const bool has_skipped_wait = history.early_owner_losses >= kEarlyOwnerLossesMax && is_other_item &&
                                history.failed_on.size() < kEarlyOwnerLossesMax;
  if (history.failed_on.size() == kEarlyOwnerLossesMax) history.failed_on.erase(history.failed_on.begin());
  history.failed_on.push_back(member->lease);

  if (is_spared) return;
  if (!has_skipped_wait) ++history.early_owner_losses;
  if (history.early_owner_losses < kEarlyOwnerLossesMax) return;
  REACHED(pool_item_held_back);
  const uint32_t doublings = history.early_owner_losses - kEarlyOwnerLossesMax;
  Duration backoff = crash_loop_backoff(doublings);
  // Items that were lost together return at different times. Those that then last a minute are cleared, and only the
  // culprit stays held back.
  const uint64_t draw = keyspace::hash_bytes(entry.first, history.early_owner_losses) % 1024;
  if (doublings > 0) backoff -= backoff / 2048 * static_cast<int64_t>(draw);
  history.withheld_until = now + backoff;
}

std::span<const LeaseId> Planner::failed_on(Instant now, const Entry& entry) const {
  const auto found = histories_.find(&entry);
  if (found == histories_.end()) return {};
  const bool has_lasted = entry.second.owner != nullptr && !is_young(now, entry.second.granted_at_seconds);
  return has_lasted && now >= found->second.unprepared_until ? std::span<const LeaseId>() : found->second.failed_on;
}

bool Planner::is_held_back(Instant now, const ItemHistory& history) const {
  if (now >= history.withheld_until) return false;
  const auto is_untried = [&](const LoadRank& rank) { return std::ranges::count(history.failed_on, rank.lease) == 0; };
  return history.failed_on.size() == kEarlyOwnerLossesMax ||
         (std::ranges::none_of(available_workers_, is_untried) && std::ranges::none_of(promised_workers_, is_untried));
}

std::optional<std::string_view> Planner::awaited_worker_of(const ItemHistory& history) {
  if (history.why == v1::KEPT) return history.previous_owner;
  if (history.why == v1::HELD_BACK && history.failed_on.size() < kEarlyOwnerLossesMax) return kAnyWorker;
  return std::nullopt;
}

// ---- Failures of workers ----

void Planner::set_recorded_streak(Instant now, LeaseId lease, const FailureStreak& streak) {
  const auto found = workers_.find(lease);
  if (found == workers_.end() || !found->second.is_registered) return;
  count_lasting_items(now, found->second);
  failures_.set_recorded_streak(now, lease, streak);
  review_workers();
  reindex_worker(&found->second);
}

void Planner::review_workers() {
  for (const LeaseId lease : failures_.take_changes()) {
    const auto found = workers_.find(lease);
    if (found == workers_.end() || !found->second.is_registered) continue;
    WorkerState* const member = &found->second;
    const bool is_set_aside = failures_.is_set_aside(member->who());
    if (std::exchange(member->is_set_aside, is_set_aside) == is_set_aside) continue;
    if (is_set_aside) REACHED(pool_worker_set_aside);
    reindex_worker(member);
  }
}

WorkerTroubles Planner::workers_set_aside(Instant now) const {
  WorkerTroubles troubles = failures_.workers_set_aside();
  std::erase_if(troubles,
                [&](const auto& each) { return first_item_lasts_at(workers_.at(LeaseId(each.session()))) <= now; });
  return troubles;
}

// ---- Probes ----

// Takes the lightest item, from the most loaded worker.
Planner::Entry* Planner::pick_probe(Instant now, const WorkerState& member) {
  const auto is_clean = [&](const Entry& entry) { return failed_on(now, entry).empty(); };
  const auto lightest_of = [&](const ItemList& items) -> Entry* {
    if (Entry* const light = pick_light_item(items, is_clean)) return light;
    const auto heavy = std::ranges::find_if(items.heavy, [&](const auto& each) { return is_clean(*each.second); });
    return heavy == items.heavy.end() ? nullptr : heavy->second;
  };
  Entry* lightest = nullptr;
  for (const LoadRank& donor : donor_workers_) {
    const WorkerState& giver = workers_.at(donor.lease);
    // A worker that does not answer would make the probe wait as well.
    if (&giver == &member || giver.outgoing_items > 0) continue;
    Entry* const owned = lightest_of(giver.movable_items);
    if (owned == nullptr) continue;
    if (owned->second.weight == 1) return owned;
    if (lightest == nullptr || owned->second.weight < lightest->second.weight) lightest = owned;
  }
  return lightest;
}

void Planner::probe_workers(Instant now, std::vector<Step>& steps, size_t steps_max) {
  for (const LeaseId lease : std::set(failures_.failing())) {
    WorkerState& member = workers_.at(lease);
    if (first_item_lasts_at(member) <= now) {
      count_lasting_items(now, member);
      plan_again_at(now);
      continue;
    }
    plan_again_at(first_item_lasts_at(member));
    const bool is_on_trial = !member.young_items.empty() || member.incoming_items > 0;
    if (is_on_trial || room_of(member) != Room::kSpare || steps.size() >= steps_max) continue;
    if (!member.is_set_aside) continue;
    if (now >= failures_.next_probe_at(lease)) {
      failures_.on_probe(now, lease);
      if (Entry* const probe = pick_probe(now, member)) {
        REACHED(pool_worker_probed);
        probe->second.is_probe = true;
        recall(now, *probe, &member, steps);
      }
    }
    plan_again_at(failures_.next_probe_at(lease));
  }
}

}  // namespace conclave::coordination
