#include "coordination/claims/claim_queue.h"

#include <algorithm>
#include <functional>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"

namespace conclave::coordination {

// In data from before feature level 10, a put without a lease may have taken a claim out of a native lock's line.
bool ClaimQueue::has_claim(const keyspace::View& view, const std::string& key, Revision create) const {
  const std::optional<keyspace::KeyValue> own = view.get(key);
  return own && own->create == create && (scope_ == Scope::kWholePrefix || own->is_in_line());
}

// Claims created by the same transaction are ordered by key, so two of them are never granted at once.
ClaimQueue::Outcome ClaimQueue::evaluate_claim(const keyspace::View& view, ByteView prefix, const std::string& key,
                                               Revision create, ByteView& owner) const {
  if (!has_claim(view, key, create)) return Outcome::kLost;
  const std::optional<keyspace::KeyValue> oldest =
      scope_ == Scope::kWholePrefix ? view.oldest(keyspace::KeyRange::of(prefix, claim_prefix_end(prefix)))
                                    : oldest_direct_claim(view, prefix);
  ASSERT(oldest);  // at least the waiter's own claim exists
  owner = oldest->key;
  if (oldest->key == key) return Outcome::kGranted;
  if (shared_queues_ == nullptr || holder_limit_of(view, *oldest) == 1) return Outcome::kWaiting;
  return shared_queues_->holds(view, name_of(key), {.create = create, .key = key}) ? Outcome::kGranted
                                                                                   : Outcome::kWaiting;
}

ClaimQueue::Outcome ClaimQueue::wait(const keyspace::View& view, WaiterId waiter, const std::string& prefix,
                                     const std::string& key, Revision create, NotifyUntil notify_until) {
  ASSERT(!waiters_.contains(waiter));
  ASSERT(key.starts_with(prefix));
  ByteView owner;
  const Outcome outcome = evaluate_claim(view, prefix, key, create, owner);
  LockState* lock = nullptr;
  if (outcome == Outcome::kWaiting) {
    std::unique_ptr<LockState>& known = locks_[prefix];
    if (!known) known = std::make_unique<LockState>(LockState{.prefix = prefix});
    lock = known.get();
    set_owner(*lock, owner);
    lock->waiters.emplace(create, waiter);
    ++waiting_count_;
  }
  if (lock != nullptr || (outcome == Outcome::kGranted && notify_until == NotifyUntil::kLost)) {
    waiters_.emplace(waiter, Waiter{.lock = lock, .key = key, .create = create, .notify_until = notify_until});
    dependents_by_key_[key].claimants.push_back(waiter);
  }
  return outcome;
}

size_t ClaimQueue::waiting_below(const std::string& prefix) const {
  size_t count = 0;
  for (auto at = locks_.lower_bound(prefix); at != locks_.end() && at->first.starts_with(prefix); ++at) {
    count += at->second->waiters.size();
  }
  return count;
}

void ClaimQueue::forget(WaiterId waiter) {
  if (waiters_.contains(waiter)) remove(waiter);
}

void ClaimQueue::set_owner(LockState& lock, ByteView owner) {
  if (lock.owner == owner) return;
  if (!lock.owner.empty()) {
    const auto before = dependents_by_key_.find(lock.owner);
    std::erase(before->second.owned_locks, &lock);
    if (before->second.owned_locks.empty() && before->second.claimants.empty()) dependents_by_key_.erase(before);
  }
  lock.owner = owner;
  if (!lock.owner.empty()) dependents_by_key_[lock.owner].owned_locks.push_back(&lock);
}

void ClaimQueue::remove(WaiterId waiter) {
  const auto found = waiters_.find(waiter);
  const auto interest = dependents_by_key_.find(found->second.key);
  std::erase(interest->second.claimants, waiter);
  if (interest->second.owned_locks.empty() && interest->second.claimants.empty()) dependents_by_key_.erase(interest);
  remove_from_queue(waiter, found->second);
  waiters_.erase(found);
}

void ClaimQueue::remove_from_queue(WaiterId waiter, Waiter& state) {
  if (state.lock == nullptr) return;
  LockState& lock = *std::exchange(state.lock, nullptr);
  lock.waiters.erase({state.create, waiter});
  --waiting_count_;
  if (!lock.waiters.empty()) return;
  set_owner(lock, {});
  locks_.erase(lock.prefix);
}

void ClaimQueue::record_outcome(WaiterId waiter, Outcome outcome) {
  Waiter& state = waiters_.at(waiter);
  if (outcome == Outcome::kGranted && state.notify_until == NotifyUntil::kLost) {
    remove_from_queue(waiter, state);
  } else {
    remove(waiter);
  }
  decisions_.push_back({.waiter = waiter, .outcome = outcome});
}

void ClaimQueue::on_applied(const keyspace::View& view, const keyspace::Applied& applied) {
  if (waiters_.empty()) return;
  for (const keyspace::Version* const event : applied.events) on_event(*event);
  finish_entry(view);
}

void ClaimQueue::on_event(const keyspace::Version& event) {
  // A put can take away the lease of a native claim, or change how many holders it allows.
  if (event.is_tombstone() || (scope_ == Scope::kDirectChildren && event.version > 1))
    on_key_changed(event.key->bytes());
}

void ClaimQueue::on_key_changed(ByteView key) {
  const auto interest = dependents_by_key_.find(key);
  if (interest == dependents_by_key_.end()) return;
  const std::vector<WaiterId>& claimants = interest->second.claimants;
  changed_waiters_.insert(changed_waiters_.end(), claimants.begin(), claimants.end());
  for (const LockState* lock : interest->second.owned_locks) changed_locks_.push_back(lock->prefix);
}

void ClaimQueue::finish_entry(const keyspace::View& view) {
  for (const WaiterId waiter : std::exchange(changed_waiters_, {})) check_waiter(view, waiter);
  for (const std::string& prefix : std::exchange(changed_locks_, {})) check_lock(view, prefix);
  grant_shared_claims(view);
}

void ClaimQueue::grant_shared_claims(const keyspace::View& view) {
  if (shared_queues_ == nullptr || !shared_queues_->has_work()) return;
  for (const std::string& key : shared_queues_->take_new_holders(view)) {
    const auto interest = dependents_by_key_.find(key);
    if (interest == dependents_by_key_.end()) continue;
    const std::vector<WaiterId> claimants = interest->second.claimants;
    for (const WaiterId waiter : claimants) check_waiter(view, waiter);
  }
}

void ClaimQueue::check_waiter(const keyspace::View& view, WaiterId waiter) {
  const auto found = waiters_.find(waiter);
  if (found == waiters_.end()) return;
  const Waiter& state = found->second;
  if (state.lock == nullptr) {
    if (!has_claim(view, state.key, state.create)) record_outcome(waiter, Outcome::kLost);
    return;
  }
  ByteView owner;
  const Outcome outcome = evaluate_claim(view, state.lock->prefix, state.key, state.create, owner);
  if (outcome != Outcome::kWaiting) {
    record_outcome(waiter, outcome);
  } else {
    set_owner(*state.lock, owner);
  }
}

// Called after the lock's owner has changed. Grants the next claim and makes the other waiters wait for that one.
void ClaimQueue::check_lock(const keyspace::View& view, const std::string& prefix) {
  while (true) {
    const auto found = locks_.find(prefix);
    if (found == locks_.end()) return;
    // Several waiters can have the oldest revision, if they share a claim or one transaction created their claims.
    std::vector<WaiterId> first;
    const Revision create = found->second->waiters.begin()->first;
    for (const auto& [created, waiter] : found->second->waiters) {
      if (created != create) break;
      first.push_back(waiter);
    }
    const size_t decided = decisions_.size();
    for (const WaiterId waiter : first) check_waiter(view, waiter);
    if (decisions_.size() - decided < first.size()) return;
    REACHED(claim_decided_at_release);
  }
}

// Waiters that are added later need no recheck, because wait() checks them.
void ClaimQueue::begin_recheck() {
  waiters_to_recheck_.clear();
  waiters_to_recheck_.reserve(waiters_.size());
  for (const auto& [waiter, state] : waiters_) waiters_to_recheck_.push_back(waiter);
  std::sort(waiters_to_recheck_.begin(), waiters_to_recheck_.end(), std::greater<>());
}

bool ClaimQueue::recheck(const keyspace::View& view, size_t waiters_max) {
  while (!waiters_to_recheck_.empty()) {
    if (waiters_max-- == 0) return false;
    const WaiterId waiter = waiters_to_recheck_.back();
    waiters_to_recheck_.pop_back();
    check_waiter(view, waiter);
  }
  return true;
}

}  // namespace conclave::coordination
