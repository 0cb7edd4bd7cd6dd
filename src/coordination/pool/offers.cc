// Follows the items that their next owners are preparing (planner.h). An offer can only delay a move: the worker's
// answer recalls the item, and an offer that ends otherwise counts against that worker.
#include <algorithm>
#include <chrono>
#include <vector>

#include "coordination/pool/planner.h"

namespace conclave::coordination {
namespace {

// For this long after an offer has come to nothing, its worker is not chosen for the item again.
constexpr Duration kFailedOfferMemory = std::chrono::minutes(1);
constexpr size_t kFailedOffersRemembered = 3;
// An item that has to leave gets this many offers, or workers that hang and restart could keep it for ever.
constexpr uint8_t kOffersOnLeavingMax = 8;

}  // namespace

// An owner that does not prepare expects its recalls at once when it ends, and so does one that has left.
bool Planner::is_offer_wanted(const WorkerState& owner, const WorkerState& to) const {
  return is_active(to) && owner.is_registered && (owner.capacity > 0 || owner.is_drained || owner.prepares);
}

bool Planner::may_offer(Instant now, const Entry& entry, const WorkerState& to) const {
  const WorkerState& owner = *entry.second.owner;
  if (!to.prepares || !is_offer_wanted(owner, to)) return false;
  const auto history = histories_.find(&entry);
  return !owner.filed.is_over_capacity || history == histories_.end() ||
         history->second.used_offers < kOffersOnLeavingMax || now >= history->second.unprepared_until;
}

Planner::WorkerState* Planner::worker_of_offer(const std::optional<Offer>& offer, Revision token) {
  const auto found = offer && offer->token == token ? workers_.find(offer->to) : workers_.end();
  return found != workers_.end() && found->second.is_registered ? &found->second : nullptr;
}

void Planner::record_failed_offer(Instant now, Entry& entry, const WorkerState& to) {
  const std::span<const LeaseId> before = failed_on(now, entry);
  std::vector<LeaseId> failed(before.begin(), before.end());
  // A worker that was drained, or has lost its connection for a moment, has not failed.
  if (is_offer_wanted(*entry.second.owner, to) && now >= to.excused_until) {
    std::erase(failed, to.lease);
    if (failed.size() == kFailedOffersRemembered) failed.erase(failed.begin());
    failed.push_back(to.lease);
    failures_.on_failure(now, to.who(), entry.first);
    review_workers();
  }
  ItemHistory& history = histories_[&entry];
  history.failed_on = std::move(failed);
  history.unprepared_until = now + kFailedOfferMemory;
  if (entry.second.owner->owned_items <= capacity_of(*entry.second.owner)) {
    // An offer that a bad release has failed earlier must not keep a healthy worker from preparing the item at a
    // shutdown.
    history.used_offers = 0;
  } else if (capacity_of(to) == 0 && history.used_offers < kOffersOnLeavingMax) {
    // In a scale-down by two, the first worker's items are offered to the second one before that begins to end too.
    ++history.used_offers;
  } else {
    history.used_offers = kOffersOnLeavingMax;
  }
}

void Planner::review_offers() {
  for (const std::string_view name : offered_items_) {
    const Item& item = items_.find(name)->second;
    if (!item.is_unconfirmed && !is_offer_wanted(*item.owner, *item.next)) ended_offers_.try_emplace(std::string(name));
  }
}

}  // namespace conclave::coordination
