#include "sim/node/lock_check.h"

#include <fmt/format.h>

#include <algorithm>

namespace conclave::sim {

std::string LockCheck::key_of(const std::string& lock, LeaseId lease) {
  return fmt::format("{}{:x}", prefix_of(lock), lease.value());
}

// --- Committed entries

void LockCheck::on_event(int64_t revision, const NodeCheck::Event& event) {
  const size_t slash = event.key.find('/');
  if (slash == std::string::npos) return;
  Lock& lock = locks_[event.key.substr(0, slash)];
  const auto known = lifetimes_.find(event.key);
  const bool stands = known != lifetimes_.end() && known->second.back().deleted == INT64_MAX;
  if (event.is_put && !stands) {
    lifetimes_[event.key].push_back({.created = revision, .lease = event.lease});
    lock.claims.emplace(revision, event.key);
  } else if (event.is_put) {
    known->second.back().lease = event.lease;
  } else if (stands) {
    known->second.back().deleted = revision;
    lock.claims.erase({known->second.back().created, event.key});
  }
  Claim oldest;
  if (!lock.claims.empty()) oldest = {.token = lock.claims.begin()->first, .key = lock.claims.begin()->second};
  lock.oldest[revision] = oldest;
}

void LockCheck::on_lease_ended(LeaseId lease, bool expired) {
  for (auto& [name, lock] : locks_) {
    const auto lives = lifetimes_.find(key_of(name, lease));
    if (lives == lifetimes_.end()) continue;
    const ClaimLifetime& incarnation = lives->second.back();
    if (incarnation.deleted == INT64_MAX && incarnation.lease == lease) {
      check_.report_violation(fmt::format("lease {} ended and left its claim on {} behind", lease, name));
    }
    if (expired && lock.holder == lease) lock.expired = true;
  }
}

std::vector<LeaseId> LockCheck::current_holders(const std::string& name, Instant now) const {
  std::vector<LeaseId> leases;
  const auto lock = locks_.find(name);
  if (lock == locks_.end()) return leases;
  for (const Holder& holder : lock->second.holders) {
    if (holder.valid_until > now) leases.push_back(holder.lease);
  }
  return leases;
}

int64_t LockCheck::first_deletion_revision(const std::string& key, int64_t from_revision) const {
  const auto lives = lifetimes_.find(key);
  if (lives == lifetimes_.end()) return INT64_MAX;
  for (const ClaimLifetime& incarnation : lives->second) {
    if (incarnation.deleted >= from_revision) return incarnation.deleted;
  }
  return INT64_MAX;
}

// --- Responses to clients

// The holder's clock may run 1% slow, so it may rely on the lease 1% longer.
Instant LockCheck::validity_end(const LeaseValidity& validity) {
  return validity.sent + validity.ttl + validity.ttl / 100;
}

void LockCheck::check_mutual_exclusion(const std::string& name, const Lock& lock, LeaseId lease, Instant now) {
  if (options_.unbounded_clock_drift) return;
  const auto own = std::ranges::find(lock.holders, lease, &Holder::lease);
  if (own->valid_until <= now) return;
  if (listener_ != nullptr) listener_->on_lock_held(name, lease, own->token);
  for (const Holder& other : lock.holders) {
    if (other.lease == lease || other.valid_until <= now) continue;
    check_.report_violation(fmt::format("{} is held under lease {} and lease {} at once", name, other.lease, lease));
  }
}

void LockCheck::note_lock_held(const std::string& name, LeaseId lease, int64_t token, int64_t revision, Instant now,
                               const LeaseValidity& validity) {
  Lock& lock = locks_[name];
  const std::string key = key_of(name, lease);
  const auto after = lock.oldest.upper_bound(revision);
  const Claim oldest = after == lock.oldest.begin() ? Claim() : std::prev(after)->second;
  if (oldest.token != token || oldest.key != key) {
    check_.report_violation(
        fmt::format("{} with token {} was told at revision {} that it holds, and the oldest was '{}' of {}", key, token,
                    revision, oldest.key, oldest.token));
  }
  if (!options_.unbounded_clock_drift && token <= lock.token) {
    check_.report_violation(fmt::format("{} was given with token {} after token {}", name, token, lock.token));
  }
  ++grant_count_;
  if (lock.expired) ++grants_after_expiry_;
  lock.holder = lease;
  lock.token = token;
  lock.expired = false;
  std::erase_if(lock.holders, [&](const Holder& holder) { return holder.lease == lease; });
  lock.holders.push_back({.lease = lease, .token = token, .valid_until = validity_end(validity)});
  check_mutual_exclusion(name, lock, lease, now);
}

void LockCheck::note_renewed(LeaseId lease, Instant now, const LeaseValidity& validity) {
  for (auto& [name, lock] : locks_) {
    const auto own = std::ranges::find(lock.holders, lease, &Holder::lease);
    if (own == lock.holders.end()) continue;
    own->valid_until = std::max(own->valid_until, validity_end(validity));
    check_mutual_exclusion(name, lock, lease, now);
  }
}

void LockCheck::note_released(LeaseId lease) {
  for (auto& [name, lock] : locks_) {
    std::erase_if(lock.holders, [&](const Holder& holder) { return holder.lease == lease; });
  }
}

void LockCheck::note_claim_missing(const std::string& key, int64_t revision) {
  const auto lives = lifetimes_.find(key);
  if (lives == lifetimes_.end()) return;
  for (const ClaimLifetime& incarnation : lives->second) {
    if (incarnation.created <= revision && revision < incarnation.deleted) {
      check_.report_violation(
          fmt::format("{} was not found at revision {}, but has existed since {}", key, revision, incarnation.created));
    }
  }
}

void LockCheck::note_waiting(LeaseId waiter, const std::string& key, int64_t from_revision) {
  waits_by_lease_[waiter] = {.key = key, .from_revision = from_revision};
}

void LockCheck::note_deletion_seen(LeaseId waiter, int64_t revision) {
  const auto wait = waits_by_lease_.find(waiter);
  if (wait == waits_by_lease_.end()) return;
  const int64_t deleted = first_deletion_revision(wait->second.key, wait->second.from_revision);
  if (deleted != revision) {
    check_.report_violation(fmt::format(
        "the client waiting for {} from revision {} was told that it was deleted at {}, but the true revision is {}",
        wait->second.key, wait->second.from_revision, revision, deleted == INT64_MAX ? 0 : deleted));
  }
}

std::string LockCheck::describe_stuck_waiter() const {
  for (const auto& [waiter, wait] : waits_by_lease_) {
    const int64_t deleted = first_deletion_revision(wait.key, wait.from_revision);
    if (deleted == INT64_MAX) continue;
    return fmt::format("lease {} waits for {}, which is gone since revision {}", waiter, wait.key, deleted);
  }
  return {};
}

}  // namespace conclave::sim
