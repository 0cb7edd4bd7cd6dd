// Tells a bad worker from a bad item (planner.h). A worker *fails* an item if it gives it back without being asked, or
// loses its session.
//
// - The item goes to a worker that has not failed it. After three early failures in a row it is *held back*, unless
//   only one or two workers have tried it and another has room.
// - A worker that fails three different items early and in a row is *set aside*, unless all workers do. It is probed
//   with one item at growing intervals, and an item that lasts clears it.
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
constexpr uint32_t kWorkerFailuresMax = 3;
// The waits of an item that is held back, and between the probes of a worker, double from the first to the second.
constexpr Duration kCrashLoopBackoffInitial = std::chrono::seconds(10);
constexpr Duration kCrashLoopBackoffMax = std::chrono::minutes(10);
// The crashes of a name that no worker has are remembered this long, which outlasts a supervisor's longest back-off.
constexpr Duration kCrashMemory = std::chrono::minutes(30);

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
void Planner::clear_streak_if_an_item_lasted(Instant now, WorkerState& member) {
  if (now < first_item_lasts_at(member)) return;
  while (first_item_lasts_at(member) <= now) member.young_items.erase(member.young_items.begin());
  // What an earlier session kept says nothing about its successor.
  const WorkerState* const serving = find_serving_worker(member.name);
  if (serving == nullptr || serving == &member) clear_streak(member.name);
}

void Planner::end_ownership(Instant now, const Item& before) {
  WorkerState& owner = *before.owner;
  clear_streak_if_an_item_lasted(now, owner);
  const auto young = owner.young_items.find(before.granted_at_seconds);
  if (young != owner.young_items.end() && --young->second == 0) owner.young_items.erase(young);
}

// ---- Failures of items ----

// Records that the item's owner expired or released it.
void Planner::record_owner_loss(Instant now, Entry& entry, const Item& before, const std::string& owner, Cause cause) {
  entry.second.next = before.next;
  const bool is_crash = cause == Cause::kExpired;
  if ((before.state == ItemState::kRecalling || before.was_recalled) && !is_crash) {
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
  const bool is_given_up = member != nullptr && !is_crash && is_active(*member);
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
  if (is_crash || (is_given_up && is_other_item && is_evidence && still_exists))
    count_failure(now, *member, entry.first, is_crash);
  if (history.failed_on.size() == kEarlyOwnerLossesMax) history.failed_on.erase(history.failed_on.begin());
  history.failed_on.push_back(member->lease);

  if (++history.early_owner_losses < kEarlyOwnerLossesMax) return;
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
  if (entry.second.owner != nullptr && !is_young(now, entry.second.granted_at_seconds)) return {};
  const auto found = histories_.find(&entry);
  return found == histories_.end() ? std::span<const LeaseId>() : found->second.failed_on;
}

bool Planner::is_held_back(Instant now, const ItemHistory& history) const {
  if (now >= history.withheld_until) return false;
  const auto is_untried = [&](const LoadRank& rank) { return std::ranges::count(history.failed_on, rank.lease) == 0; };
  return history.failed_on.size() == kEarlyOwnerLossesMax ||
         (std::ranges::none_of(available_workers_, is_untried) && std::ranges::none_of(promised_workers_, is_untried));
}

// ---- Failures of workers ----

// The end of a session is one failure, however many items it had.
void Planner::count_failure(Instant now, const WorkerState& member, const std::string& item, bool is_crash) {
  if (!worker_failures_.contains(member.name)) {
    std::erase_if(worker_failures_, [&](const auto& each) {
      return now > each.second.at + kCrashMemory && !serving_workers_.contains(each.first);
    });
  }
  WorkerFailures& failures = worker_failures_[member.name];
  if (is_crash && failures.was_crash && failures.lease == member.lease) return;
  failures = {.streak = {.count = failures.streak.count + 1, .last = item},
              .lease = member.lease,
              .was_crash = is_crash,
              .probes = failures.probes,
              .at = now};
  if (failures.streak.count == kWorkerFailuresMax) review_workers();
}

void Planner::clear_streak(const std::string& worker) {
  const auto found = worker_failures_.find(worker);
  if (found == worker_failures_.end()) return;
  const bool was_failing = found->second.streak.count >= kWorkerFailuresMax;
  worker_failures_.erase(found);
  WorkerState* const member = find_serving_worker(worker);
  if (!was_failing || member == nullptr) return;
  member->is_set_aside = false;
  reindex_worker(member);
  review_workers();
}

void Planner::set_recorded_streak(Instant now, LeaseId lease, const FailureStreak& streak) {
  const auto found = workers_.find(lease);
  if (found == workers_.end() || !found->second.is_registered) return;
  WorkerState& member = found->second;
  if (streak.count < kWorkerFailuresMax) {
    clear_streak(member.name);
    return;
  }
  clear_streak_if_an_item_lasted(now, member);
  WorkerFailures& failures = worker_failures_[member.name];
  if (failures.streak.count >= streak.count) return;
  failures = {.streak = streak, .lease = lease, .was_crash = failures.was_crash, .probes = 0, .at = now};
  review_workers();
}

StreaksBySession Planner::failing_workers() const {
  StreaksBySession failing;
  for (const auto& [name, failures] : worker_failures_) {
    const WorkerState* const member = find_serving_worker(name);
    if (member != nullptr && failures.streak.count >= kWorkerFailuresMax)
      failing.emplace(member->lease, failures.streak);
  }
  return failing;
}

void Planner::review_workers() {
  const StreaksBySession failing = failing_workers();
  const auto is_active_one = [this](const auto& each) { return is_active(workers_.at(each.first)); };
  const bool has_sound_worker = active_count_ > static_cast<size_t>(std::ranges::count_if(failing, is_active_one));
  for (const auto& [lease, streak] : failing) {
    WorkerState& member = workers_.at(lease);
    member.is_set_aside = has_sound_worker && is_active(member);
    if (member.is_set_aside) REACHED(pool_worker_set_aside);
    reindex_worker(&member);
  }
}

WorkerTroubles Planner::workers_set_aside(Instant now) const {
  WorkerTroubles troubles;
  for (const auto& [lease, streak] : failing_workers()) {
    const WorkerState& member = workers_.at(lease);
    if (member.is_set_aside && now < first_item_lasts_at(member))
      troubles.push_back(trouble_of(member.name, lease, streak));
  }
  return troubles;
}

// ---- Probes ----

// Takes an item without an owner if there is one, and otherwise the lightest, from the most loaded worker.
Planner::Entry* Planner::pick_probe(Instant now, const WorkerState& member) {
  const auto is_clean = [&](const Entry& entry) { return failed_on(now, entry).empty(); };
  const auto lightest_of = [&](const ItemList& items) -> Entry* {
    if (Entry* const light = pick_light_item(items, is_clean)) return light;
    const auto heavy = std::ranges::find_if(items.heavy, [&](const auto& each) { return is_clean(*each.second); });
    return heavy == items.heavy.end() ? nullptr : heavy->second;
  };
  if (Entry* const free = lightest_of(free_items_)) return free;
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
  for (const auto& [lease, streak] : failing_workers()) {
    WorkerState& member = workers_.at(lease);
    if (first_item_lasts_at(member) <= now) {
      clear_streak_if_an_item_lasted(now, member);
      plan_again_at(now);
      continue;
    }
    plan_again_at(first_item_lasts_at(member));
    const bool is_on_trial = !member.young_items.empty() || member.incoming_items > 0;
    if (is_on_trial || room_of(member) != Room::kSpare || steps.size() >= steps_max) continue;
    if (!member.is_set_aside) continue;
    WorkerFailures& failures = worker_failures_.find(member.name)->second;
    if (now >= failures.at + crash_loop_backoff(failures.probes)) {
      failures.at = now;
      if (Entry* const probe = pick_probe(now, member)) {
        REACHED(pool_worker_probed);
        ++failures.probes;
        probe->second.is_probe = true;
        probe->second.owner == nullptr ? grant(*probe, member, steps) : recall(now, *probe, &member, steps);
      }
    }
    plan_again_at(failures.at + crash_loop_backoff(failures.probes));
  }
}

}  // namespace conclave::coordination
