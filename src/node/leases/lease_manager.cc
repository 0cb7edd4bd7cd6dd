#include "node/leases/lease_manager.h"

#include <algorithm>
#include <string>

#include "base/mark.h"
#include "coordination/claims/session_end.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/retired_sessions.h"
#include "keyspace/interface.h"

namespace conclave::node {

namespace {

// The delay before retrying an expiry that Raft rejected, for example during a leadership transfer.
constexpr Duration kExpiryRetryDelay = std::chrono::milliseconds(10);
// Expiring a session that holds locks with a lock delay takes tens of microseconds, so only this many such
// sessions expire in one turn of the event loop. The remaining sessions expire after
// kLockDelayExpiryRetryDelay.
constexpr size_t kLockDelayExpiriesPerTurn = 64;
constexpr Duration kLockDelayExpiryRetryDelay = std::chrono::milliseconds(1);
// The limit on lease checkpoints proposed per turn.
constexpr size_t kCheckpointsPerTurn = 64;
// A new leader loads this many leases per turn.
constexpr size_t kLeasesLoadedPerBatch = 4096;

keyspace::NamespaceId owner_id_of(const keyspace::Keyspace& keyspace, LeaseId id) {
  const keyspace::Lease* const lease = keyspace.namespaces().empty() ? nullptr : keyspace.tables().visible_lease(id);
  return id_of(lease == nullptr ? nullptr : keyspace.namespaces().of_lease(*lease));
}

bool has_broken_claim(const keyspace::Lease& lease) {
  const auto first = lease.records.lower_bound(coordination::kExpireRecordPrefix);
  return first != lease.records.end() && first->starts_with(coordination::kExpireRecordPrefix);
}

}  // namespace

LeaseManager::LeaseManager(ReplicaContext& context, RaftDriver& driver, AppliedState& state)
    : context_(context),
      driver_(driver),
      state_(state),
      options_(context.options),
      raft_(driver.raft()),
      lease_clock_(options_.leases) {}

Instant LeaseManager::next_deadline() const {
  if (!is_active()) return kNever;
  const Instant due = expires_next_turn_ ? Instant::min() : lease_clock_.next_deadline();
  return std::min(std::max(due, expiry_not_before_), checkpoints_.next_deadline());
}

void LeaseManager::start_leading(Instant now) {
  lease_clock_.start_leading(now);
  load_cursor_ = LeaseId(INT64_MIN);
}

void LeaseManager::load_next_batch(Instant now) {
  // During a large command the keyspace shows the old state, which would revive leases that the command ended.
  if (state_.keyspace().is_busy()) return;
  const std::vector<keyspace::LeaseInfo> leases = state_.keyspace().leases(*load_cursor_, kLeasesLoadedPerBatch);
  for (const keyspace::LeaseInfo& lease : leases) {
    int64_t remaining_ms = lease.ttl_ms;
    if (lease.ttl_ms > kCheckpointTtlThresholdMs) {
      const keyspace::Record* record = state_.keyspace().system_record(checkpoint_key(lease.id));
      const auto kept = record == nullptr ? std::nullopt : decode_lease_checkpoint(record->value);
      if (kept) remaining_ms = std::min(remaining_ms, *kept);
    }
    lease_clock_.inherit(lease.id, remaining_ms, now, owner_id_of(state_.keyspace(), lease.id));
    checkpoints_.start(lease.id, lease.ttl_ms, now);
  }
  if (leases.size() == kLeasesLoadedPerBatch) {
    load_cursor_ = leases.back().id;
  } else {
    load_cursor_.reset();
  }
}

void LeaseManager::stop_leading() {
  lease_clock_.stop();
  checkpoints_.stop();
  replaced_leases_.clear();
  load_cursor_.reset();
  expires_next_turn_ = false;
}

void LeaseManager::on_applied(Instant now, const keyspace::Effects& effects) {
  if (!lease_clock_.is_leading()) return;
  for (const LeaseId id : effects.leases_ended) {
    lease_clock_.end(id);
    checkpoints_.end(id);
  }
  for (const keyspace::RecordChange& change : effects.records) {
    if (const auto lease = lease_of_checkpoint_key(change.key)) checkpoints_.record_applied(*lease);
  }
  for (const LeaseId id : effects.leases_started) {
    const auto lease = state_.keyspace().lease(id);
    if (!lease) continue;
    lease_clock_.start(id, lease->ttl_ms, now, owner_id_of(state_.keyspace(), id));
    checkpoints_.start(id, lease->ttl_ms, now);
  }
  const keyspace::Reply& reply = state_.keyspace().reply();
  if (reply.error == keyspace::ErrorId::kGuardFailed && reply.header.lease.is_set()) {
    REACHED(lingering_end_again);
    lease_clock_.requeue({reply.header.lease});
  }
}

int64_t LeaseManager::renew_or_query(Instant now, LeaseId lease, bool is_renewal) {
  const auto info = state_.keyspace().lease(lease);
  if (!info) return 0;
  // A follower may already have acknowledged the new lease, whose holder must not be told the old one's TTL.
  if (state_.applied() < raft_.commit() && replaced_leases_.contains(lease)) return kRenewalPending;
  if (is_renewal) {
    // etcd's clients can renew a session's lease without its secret.
    if (coordination::is_retired(state_.keyspace().session(info->session))) return 0;
    if (has_broken_claim(*state_.keyspace().tables().visible_lease(lease))) return 0;
    if (state_.keyspace().namespaces().is_left_to_expire(*state_.keyspace().tables().visible_lease(lease))) {
      REACHED(move_renewal_refused);
      return 0;
    }
    if (!lease_clock_.renew(lease, info->ttl_ms, now)) return 0;
    if (info->ttl_ms <= kCheckpointTtlThresholdMs) return info->ttl_ms;
    checkpoints_.start(lease, info->ttl_ms, now);
    const bool has_checkpoint = state_.keyspace().system_record(checkpoint_key(lease)) != nullptr;
    if (!has_checkpoint && !checkpoints_.is_in_flight(lease)) return info->ttl_ms;
    REACHED(long_lease_renewed);
    // If every retry proposed an erasure, one would always be in flight on a slow cluster.
    if (!checkpoints_.is_in_flight(lease)) (void)propose_checkpoint(now, lease, std::nullopt);
    return kRenewalPending;
  }
  const auto left = lease_clock_.remaining_ms(lease, now);
  // An overdue lease still exists until it is expired, and the drift margin can push the time above the TTL.
  return left ? std::clamp<int64_t>(*left, 1, info->ttl_ms) : 0;
}

void LeaseManager::expire_due_leases(Instant now) {
  if (!is_active() || std::max(lease_clock_.next_deadline(), expiry_not_before_) > now) {
    // The lease that was due may have been revoked in its extra turn.
    expires_next_turn_ = false;
    return;
  }
  if (!expires_next_turn_) {
    // Before expiring, handle one more turn of input, which may hold a keep-alive (docs/internals/safety.md, rule 2).
    expires_next_turn_ = true;
    return;
  }
  expires_next_turn_ = false;
  due_leases_.clear();
  lease_clock_.take_due(now, keyspace::kExpireLeasesMax, due_leases_);
  hold_back_replaced_leases(now, due_leases_);
  expire_sessions_with_lock_delay(now, due_leases_);
  if (due_leases_.empty()) return;
  std::string body;
  keyspace::encode_expire(due_leases_, body);
  if (propose_expiry(now, {.kind = keyspace::CommandKind::kLeaseExpire, .term = raft_.term()}, body)) {
    context_.counters.leases_expired += due_leases_.size();
  } else {
    lease_clock_.requeue(due_leases_);
  }
}

void LeaseManager::checkpoint_due_leases(Instant now) {
  if (!is_active() || checkpoints_.next_deadline() > now) return;
  for (const LeaseId lease : checkpoints_.take_due(now, kCheckpointsPerTurn)) {
    // A lease without remaining time is about to expire and needs no checkpoint.
    const auto remaining_ms = lease_clock_.remaining_ms(lease, now);
    if (remaining_ms) (void)propose_checkpoint(now, lease, remaining_ms);
  }
}

void LeaseManager::hold_back_replaced_leases(Instant now, std::vector<LeaseId>& due) {
  std::vector<LeaseId> later;
  std::erase_if(due, [&](LeaseId lease) {
    if (!replaced_leases_.contains(lease)) return false;
    later.push_back(lease);
    return true;
  });
  if (later.empty()) return;
  lease_clock_.requeue(later);
  expiry_not_before_ = now + kExpiryRetryDelay;
}

bool LeaseManager::propose_expiry(Instant now, const keyspace::CommandHeader& header, ByteView body) {
  const SharedBytes command = keyspace::encode_command(header, body);
  if (!driver_.propose_command(now, command)) {
    REACHED(lease_ends_not_taken);
    expiry_not_before_ = now + kExpiryRetryDelay;
    return false;
  }
  return true;
}

void LeaseManager::expire_sessions_with_lock_delay(Instant now, std::vector<LeaseId>& due) {
  const keyspace::KeyspaceView view(state_.keyspace());
  std::vector<LeaseId> later;
  size_t ended = 0;
  coordination::LockFronts fronts;
  std::erase_if(due, [&](LeaseId lease) {
    if (!coordination::has_lock_delay(view, lease)) return false;
    // Keys cannot be inspected while a large command is being applied.
    if (state_.keyspace().is_busy() || ended == kLockDelayExpiriesPerTurn) {
      later.push_back(lease);
      return true;
    }
    const std::optional<std::string> body = coordination::encode_expiry_with_lock_delay(view, lease, &fronts);
    if (!body) return false;
    const keyspace::CommandHeader header{
        .kind = keyspace::CommandKind::kInternal, .term = raft_.term(), .lease = lease};
    if (propose_expiry(now, header, *body)) {
      ++ended;
      ++context_.counters.leases_expired;
    } else {
      later.push_back(lease);
    }
    return true;
  });
  if (later.empty()) return;
  lease_clock_.requeue(later);
  expiry_not_before_ = std::max(expiry_not_before_, now + kLockDelayExpiryRetryDelay);
}

bool LeaseManager::propose_checkpoint(Instant now, LeaseId lease, std::optional<int64_t> remaining_ms) {
  if (replaced_leases_.contains(lease)) return false;
  coordination::CommandBuilder command;
  const std::string key = checkpoint_key(lease);
  command.if_lease_exists(lease);
  if (remaining_ms) {
    command.put_record(key, encode_lease_checkpoint(*remaining_ms), lease);
  } else {
    command.erase_record(key);
  }
  const SharedBytes bytes =
      keyspace::encode_command({.kind = keyspace::CommandKind::kInternal, .term = raft_.term()}, command.build());
  if (!driver_.propose_command(now, bytes)) return false;
  checkpoints_.record_proposed(lease);
  return true;
}

}  // namespace conclave::node
