// Checks the claims of attached sessions, their wait queues and the queues of shared locks (state_check.h).
//
// A server does not track every claim of its sessions: one may have come from a call to another server, or from etcd's
// recipe on the session's lease.
#include <algorithm>

#include "coordination/claims/holders.h"
#include "coordination/claims/session_claims.h"
#include "coordination/common/state_check.h"

namespace conclave::coordination {
namespace {

struct ClaimInLine {
  SharedLockQueue::Claim claim;
  uint32_t holder_limit = 1;
  bool holds = false;
  bool is_at_or_behind_overwritten = false;
};

// Returns the lock's claims, oldest first. It applies the rule of lock.proto by itself, without the code that it
// checks.
std::vector<ClaimInLine> line_in_keyspace(const StateCheck& check, const std::string& name) {
  std::vector<ClaimInLine> line;
  check.for_each_key(claim_prefix(name), [&](ByteView rest, const keyspace::KeyValue& key) {
    if (!key.is_in_line() || rest.empty() || rest.find('/') != ByteView::npos) return;
    line.push_back({.claim = {.create = key.create, .key = std::string(key.key)},
                    .holder_limit = holder_limit_of(check.view(), key),
                    .is_at_or_behind_overwritten = key.version > 1});
  });
  std::ranges::sort(line, {}, &ClaimInLine::claim);
  uint32_t least = kUnlimitedHolders;
  for (size_t i = 0; i < line.size(); ++i) {
    least = std::min(least, line[i].holder_limit);
    line[i].holds = i < least;
    if (i > 0 && line[i - 1].is_at_or_behind_overwritten) line[i].is_at_or_behind_overwritten = true;
  }
  return line;
}

void check_claim_against_line(StateCheck& check, const SessionClaims::Claim& claim,
                              const std::vector<ClaimInLine>& line) {
  const SharedLockQueue::Claim wanted{.create = claim.token, .key = claim.key};
  const auto found = std::ranges::lower_bound(line, wanted, {}, &ClaimInLine::claim);
  if (!check.expect(found != line.end() && found->claim == wanted, "{} is tracked, but is no claim", claim.key)) return;
  if (claim.granted) {
    // A grant is final, even if a put then gives an older key a lease or lowers a holder limit.
    check.expect(found->holds || found->is_at_or_behind_overwritten, "{} is granted out of turn", claim.key);
  } else {
    check.expect(!found->holds, "{} holds the lock, but still waits", claim.key);
  }
}

}  // namespace

void SessionClaims::check_state(StateCheck& check) const {
  const keyspace::View& view = check.view();
  std::map<std::string, std::vector<ClaimInLine>> lines;
  size_t claims = 0;
  size_t candidates = 0;
  for (const auto& [session, state] : sessions_) {
    check.begin("locks");
    check.expect(!state.claims.empty() && registry_.is_attached(session), "session {} is left over", session.value());
    for (const auto& [name, claim] : state.claims) {
      check.begin("lock", name);
      const std::pair<SessionId, std::string> own(session, name);
      if (claim.token == Revision()) {
        ++candidates;
        const auto indexed = candidacies_.find(claim.key);
        check.expect(indexed != candidacies_.end() && indexed->second == own && claim.waiter == 0 && !claim.granted,
                     "the candidacy {} is not indexed as one", claim.key);
        const std::optional<keyspace::KeyValue> key = view.get(claim.key);
        check.expect(view.system_record(candidate_record_key(name, session)) != nullptr &&
                         !(key && key->lease == lease_of(session)),
                     "{} is tracked as a candidate, but is none", claim.key);
        continue;
      }
      ++claims;
      const auto indexed = waiters_.find(claim.waiter);
      const ClaimQueue::Outcome expected =
          claim.granted ? ClaimQueue::Outcome::kGranted : ClaimQueue::Outcome::kWaiting;
      check.expect(indexed != waiters_.end() && indexed->second == own &&
                       queue_.outcome_of(claim.waiter, claim.key, claim.token) == expected,
                   "{} differs from its waiter", claim.key);
      const auto [line, is_new] = lines.try_emplace(name);
      if (is_new) line->second = line_in_keyspace(check, name);
      check_claim_against_line(check, claim, line->second);
    }
  }
  check.begin("locks");
  check.expect_count("candidacies", candidacies_.size(), candidates);
  check.expect_count("waiters of sessions", waiters_.size(), claims);
  check.expect_count("waiters in the queue", queue_.waiters(), claims);
  check.expect_count("changed candidacies", changed_candidacies_.size(), 0);
  queue_.check_state(check);
  shared_queues_.check_state(check);
}

ClaimQueue::Outcome ClaimQueue::outcome_of(WaiterId waiter, const std::string& key, Revision create) const {
  const auto found = waiters_.find(waiter);
  if (found == waiters_.end() || found->second.key != key || found->second.create != create) return Outcome::kLost;
  return found->second.lock == nullptr ? Outcome::kGranted : Outcome::kWaiting;
}

void ClaimQueue::check_state(StateCheck& check) const {
  const KeyDependents none;
  const auto dependents_of = [&](const std::string& key) -> const KeyDependents& {
    const auto found = dependents_by_key_.find(key);
    return found == dependents_by_key_.end() ? none : found->second;
  };
  size_t in_line = 0;
  for (const auto& [prefix, lock] : locks_) {
    check.begin("lock", name_of(prefix));
    check.expect(!lock->waiters.empty(), "it is left over without a waiter");
    check.expect(std::ranges::count(dependents_of(lock->owner).owned_locks, lock.get()) == 1,
                 "the release of {} would not be noticed", lock->owner);
    // The owner need not be the oldest claim, because an older key may have been given a lease since.
    const std::optional<keyspace::KeyValue> owner = check.view().get(lock->owner);
    for (const auto& [create, id] : lock->waiters) {
      const auto waiter = waiters_.find(id);
      if (!check.expect(
              waiter != waiters_.end() && waiter->second.lock == lock.get() && waiter->second.create == create,
              "waiter {} is left over in its line", id)) {
        continue;
      }
      check.expect(owner && std::pair(owner->create, owner->key) < std::pair(create, ByteView(waiter->second.key)),
                   "{} waits for {}, which is not before it", waiter->second.key, lock->owner);
    }
    in_line += lock->waiters.size();
  }

  check.begin("locks");
  size_t waiting = 0;
  for (const auto& [id, waiter] : waiters_) {
    if (waiter.lock != nullptr) ++waiting;
    check.expect(std::ranges::count(dependents_of(waiter.key).claimants, id) == 1,
                 "the deletion of {} would not be noticed", waiter.key);
  }
  size_t dependents = 0;
  for (const auto& [key, each] : dependents_by_key_) {
    check.expect(!each.claimants.empty() || !each.owned_locks.empty(), "{} is followed for nobody", key);
    dependents += each.claimants.size() + each.owned_locks.size();
  }
  check.expect_count("dependents of keys", dependents, waiters_.size() + locks_.size());
  check.expect_count("waiters in lines", in_line, waiting);
  check.expect_count("waiting claims", waiting_count_, waiting);
  check.expect_count("unprocessed changes", decisions_.size() + changed_waiters_.size() + changed_locks_.size(), 0);
}

void SharedLockQueues::check_state(StateCheck& check) const {
  for (const auto& [name, state] : locks_by_name_) {
    check.begin("shared lock", name);
    check.expect(state.is_loaded && state.next_key_to_load.empty(), "it is neither loaded nor loading");
    state.queue.check_state(check, name);
  }
}

void SharedLockQueue::check_state(StateCheck& check, const std::string& name) const {
  const std::vector<ClaimInLine> line = line_in_keyspace(check, name);
  CountByLimit claim_counts;
  CountByLimit holder_counts;
  for (const ClaimInLine& each : line) {
    const auto found = claims_.find(each.claim);
    const auto create = create_revisions_.find(each.claim.key);
    check.expect(found != claims_.end() && found->second == each.holder_limit && create != create_revisions_.end() &&
                     create->second == each.claim.create,
                 "{} is missing from the queue, or differs", each.claim.key);
    check.expect(holds(each.claim) == each.holds, "the queue is wrong about whether {} holds it", each.claim.key);
    count(claim_counts, each.holder_limit);
    if (each.holds) count(holder_counts, each.holder_limit);
  }
  check.expect(!line.empty(), "its queue is left over");
  check.expect_count("claims", claims_.size(), line.size());
  check.expect_count("create revisions", create_revisions_.size(), line.size());
  check.expect_count("holders", holder_count_,
                     static_cast<size_t>(std::ranges::count(line, true, &ClaimInLine::holds)));
  check.expect_count("unreported holders", new_holders_.size(), 0);
  check.expect(claim_counts == claim_counts_by_limit_ && holder_counts == holder_counts_by_limit_,
               "the counts by holder limit are wrong");
}

}  // namespace conclave::coordination
