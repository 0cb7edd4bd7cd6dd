#include "coordination/claims/shared_lock_queue.h"

#include <algorithm>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"

namespace conclave::coordination {

std::string encode_holder_limit(uint32_t at_once) {
  return at_once <= 1 ? std::string() : fmt::format("{}{}", '\0', at_once);
}

uint32_t holder_limit_of(const keyspace::View& view, const keyspace::KeyValue& claim) {
  const uint32_t number = parse_holder_limit(claim.value);
  if (number == 1) return 1;
  ClaimRecord record;
  const keyspace::Record* const found = view.system_record(claim_record_key(claim.key));
  const bool elects = found != nullptr && decode(found->value, record) && record.kind == ClaimKind::kElection;
  return elects ? 1 : number;
}

std::vector<keyspace::KeyValue> holders_of(const keyspace::View& view, ByteView name, size_t count, Revision last) {
  const std::string prefix = claim_prefix(name);
  std::vector<keyspace::KeyValue> holders;
  const std::optional<keyspace::KeyValue> oldest = oldest_direct_claim(view, prefix);
  if (!oldest || count == 0 || oldest->create > last) return holders;
  holders.push_back(*oldest);
  if (count == 1 || holder_limit_of(view, *oldest) == 1) return holders;
  for (size_t looked_at = 16;; looked_at *= 4) {
    const std::vector<keyspace::KeyValue> first = view.oldest_leased_children(prefix, looked_at);
    holders.clear();
    uint32_t least = kUnlimitedHolders;
    for (const keyspace::KeyValue& key : first) {
      const uint32_t limit = holder_limit_of(view, key);
      if (!may_join({.count = holders.size(), .lowest_limit = least}, limit)) return holders;
      if (holders.size() == count || key.create > last) return holders;
      holders.push_back(key);
      least = std::min(least, limit);
    }
    if (first.size() < looked_at) return holders;
  }
}

// ---- The queue of one lock ----

void SharedLockQueue::decrement_count(CountByLimit& counts, uint32_t number) {
  const auto found = counts.find(number);
  if (--found->second == 0) counts.erase(found);
}

void SharedLockQueue::reset_holders() {
  first_non_holder_ = claims_.begin();
  holder_count_ = 0;
  holder_counts_by_limit_.clear();
}

void SharedLockQueue::put(const Claim& claim, uint32_t at_once) {
  const auto known = create_revisions_.find(claim.key);
  if (known != create_revisions_.end()) {
    const auto at = claims_.find({known->second, claim.key});
    if (known->second == claim.create && at->second == at_once) return;
    erase(claim.key);
  }
  const auto [at, is_new] = claims_.emplace(claim, at_once);
  ASSERT(is_new);
  create_revisions_[claim.key] = claim.create;
  count(claim_counts_by_limit_, at_once);
  if (std::next(at) != claims_.end()) {
    // A change before the tail can affect the holders. That happens during loading, or if a claim's value is
    // overwritten.
    reset_holders();
  } else if (first_non_holder_ == claims_.end()) {
    first_non_holder_ = at;
  }
}

void SharedLockQueue::erase(const std::string& key) {
  const auto known = create_revisions_.find(key);
  if (known == create_revisions_.end()) return;
  const auto at = claims_.find({known->second, key});
  if (holds(at->first)) {
    --holder_count_;
    decrement_count(holder_counts_by_limit_, at->second);
  } else if (at == first_non_holder_) {
    ++first_non_holder_;
  }
  decrement_count(claim_counts_by_limit_, at->second);
  claims_.erase(at);
  create_revisions_.erase(known);
}

bool SharedLockQueue::compute_holders(size_t count) {
  for (; first_non_holder_ != claims_.end(); ++first_non_holder_) {
    const uint32_t least = holder_counts_by_limit_.empty() ? kUnlimitedHolders : holder_counts_by_limit_.begin()->first;
    if (!may_join({.count = holder_count_, .lowest_limit = least}, first_non_holder_->second)) return true;
    if (count-- == 0) return false;
    ++holder_count_;
    SharedLockQueue::count(holder_counts_by_limit_, first_non_holder_->second);
    new_holders_.push_back(first_non_holder_->first.key);
  }
  return true;
}

bool SharedLockQueue::holds(const Claim& claim) const {
  return claims_.contains(claim) && (first_non_holder_ == claims_.end() || claim < first_non_holder_->first);
}

std::vector<SharedLockQueue::Claim> SharedLockQueue::blockers(const Claim& claim, uint32_t at_once) const {
  // Find the lowest holder limit among this claim and the earlier ones. That many earlier claims block this claim.
  uint32_t least = at_once;
  LimitByClaim::const_iterator strictest = claims_.end();
  for (LimitByClaim::const_iterator at = claims_.begin(); at != claims_.end() && at->first < claim; ++at) {
    if (at->second < least) {
      least = at->second;
      strictest = at;
    }
    if (at == LimitByClaim::const_iterator(first_non_holder_)) break;
  }
  std::vector<Claim> out;
  if (strictest != claims_.end()) out.push_back(strictest->first);
  for (LimitByClaim::const_iterator at = claims_.begin(); out.size() < least; ++at) {
    ASSERT(at != claims_.end() && at->first < claim);  // a waiting claim has enough claims before it
    if (at != strictest) out.push_back(at->first);
  }
  return out;
}

void SharedLockQueue::visit(const std::function<bool(const Claim& claim, bool holds)>& visit) const {
  bool is_holder = true;
  for (LimitByClaim::const_iterator at = claims_.begin(); at != claims_.end(); ++at) {
    if (at == LimitByClaim::const_iterator(first_non_holder_)) is_holder = false;
    if (!visit(at->first, is_holder)) return;
  }
}

// ---- The cache of queues ----

SharedLockQueues::LockState& SharedLockQueues::find_or_create(ByteView name) {
  const auto found = locks_by_name_.find(name);
  if (found != locks_by_name_.end()) return found->second;
  LockState& state = locks_by_name_[std::string(name)];
  state.next_key_to_load = claim_prefix(name);
  loading_locks_.emplace(name);
  return state;
}

void SharedLockQueues::step(const keyspace::View& view, const std::string& name, LockState& state) {
  if (!state.next_key_to_load.empty()) {
    std::vector<keyspace::KeyValue> claims =
        view.leased_children(claim_prefix(name), state.next_key_to_load, claims_per_turn_ + 1);
    const bool has_more = claims.size() > claims_per_turn_;
    state.next_key_to_load = has_more ? claims.back().key : ByteView();
    if (has_more) claims.pop_back();
    for (const keyspace::KeyValue& key : claims)
      state.queue.put({.create = key.create, .key = std::string(key.key)}, holder_limit_of(view, key));
    if (has_more) {
      REACHED(shared_line_read_in_pieces);
      return;
    }
  }
  state.is_loaded = state.queue.compute_holders(claims_per_turn_);
}

const SharedLockQueue* SharedLockQueues::find(const keyspace::View& view, ByteView name) {
  LockState& state = find_or_create(name);
  if (!state.is_loaded) step(view, std::string(name), state);
  return state.is_loaded ? &state.queue : nullptr;
}

const SharedLockQueue& SharedLockQueues::load_now(const keyspace::View& view, ByteView name) {
  LockState& state = find_or_create(name);
  while (!state.is_loaded) step(view, std::string(name), state);
  return state.queue;
}

bool SharedLockQueues::holds(const keyspace::View& view, ByteView name, const SharedLockQueue::Claim& claim) {
  (void)find_or_create(name);
  // The claim may come from an entry whose events have not been processed yet.
  on_event(view, claim.key);
  const SharedLockQueue* const queue = find(view, name);
  return queue != nullptr && queue->holds(claim);
}

void SharedLockQueues::on_event(const keyspace::View& view, ByteView key) {
  if (locks_by_name_.empty()) return;
  const ByteView name = name_of(key);
  const auto found = locks_by_name_.find(name);
  if (found == locks_by_name_.end()) return;
  LockState& state = found->second;
  const std::optional<keyspace::KeyValue> claim = view.get(key);
  if (claim && is_claim(claim_prefix(name), *claim)) {
    state.queue.put({.create = claim->create, .key = std::string(key)}, holder_limit_of(view, *claim));
  } else {
    state.queue.erase(std::string(key));
  }
  state.is_loaded = false;
  loading_locks_.emplace(name);
}

std::vector<std::string> SharedLockQueues::take_new_holders(const keyspace::View& view) {
  std::vector<std::string> holders;
  for (auto at = loading_locks_.begin(); at != loading_locks_.end();) {
    LockState& state = locks_by_name_.at(*at);
    if (!state.is_loaded) step(view, *at, state);
    // holds() denies every claim until all holders are known, so one that was reported earlier would not be granted.
    if (!state.is_loaded) {
      ++at;
      continue;
    }
    std::vector<std::string> more = state.queue.take_new_holders();
    holders.insert(holders.end(), std::make_move_iterator(more.begin()), std::make_move_iterator(more.end()));
    if (state.queue.claims() == 0) locks_by_name_.erase(*at);
    at = loading_locks_.erase(at);
  }
  return holders;
}

void SharedLockQueues::clear() {
  locks_by_name_.clear();
  loading_locks_.clear();
}

}  // namespace conclave::coordination
