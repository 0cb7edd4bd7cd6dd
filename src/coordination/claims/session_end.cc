#include "coordination/claims/session_end.h"

#include <algorithm>
#include <map>
#include <vector>

#include <fmt/format.h>

#include "base/mark.h"
#include "coordination/claims/session_claims.h"
#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"

namespace conclave::coordination {
namespace {

// Limits the delayed claims of one session. CoordinatorOptions allows a session no more claims than this.
constexpr size_t kDelayedClaimsMax = 4000;
// Each claim can need a guard for itself and one for the lease of its delay.
constexpr size_t kGuardsPerClaim = 2;
static_assert(1 + kGuardsPerClaim * kDelayedClaimsMax <= keyspace::kInternalGuardsMax);
// Limits the scan of a shared lock's queue. To be safe, a claim behind this many holders is treated as a holder.
constexpr size_t kHoldersScanMax = 1024;
// The claim of an etcd client may have a long key, which counts as several guards.
constexpr size_t kBytesPerGuard = 4096;

// Returns the lock delays of the lease's claims, by key.
std::map<std::string, uint32_t> lock_delays_of(const keyspace::View& view, LeaseId lease, size_t count) {
  std::map<std::string, uint32_t> out;
  view.scan_lease_records(lease, kClaimRecordPrefix, kDelayedClaimsMax,
                          [&](ByteView key, const keyspace::Record& record) {
                            if (!key.starts_with(kClaimRecordPrefix)) return false;
                            ClaimRecord claim;
                            if (decode(record.value, claim) && claim.lock_delay_ms > 0) {
                              out.emplace(key.substr(kClaimRecordPrefix.size()), claim.lock_delay_ms);
                            }
                            return out.size() < count;
                          });
  return out;
}

// Returns the front of the lock's queue if `own` waits behind it, and otherwise null.
const SharedLockQueue* front_before(const keyspace::View& view, const keyspace::KeyValue& own, LockFronts& fronts) {
  const std::string prefix = claim_prefix(name_of(own.key));
  const auto [found, is_new] = fronts.try_emplace(prefix);
  SharedLockQueue& line = found->second;
  for (size_t count = 2; is_new && count <= kHoldersScanMax; count *= 8) {
    for (const keyspace::KeyValue& elder : view.oldest_leased_children(prefix, count)) {
      line.put({.create = elder.create, .key = std::string(elder.key)}, holder_limit_of(view, elder));
    }
    (void)line.compute_holders(count);
    if (line.holders() < count) break;
  }
  const SharedLockQueue::Claim claim{.create = own.create, .key = std::string(own.key)};
  return line.holds(claim) || line.holders() == line.claims() ? nullptr : &line;
}

std::vector<SharedLockQueue::Claim> blockers_of(const keyspace::View& view, const keyspace::KeyValue& own,
                                                LockFronts& fronts) {
  const SharedLockQueue* const line = front_before(view, own, fronts);
  if (line == nullptr) return {};
  return line->blockers({.create = own.create, .key = std::string(own.key)}, holder_limit_of(view, own));
}

}  // namespace

std::vector<SharedLockQueue::Claim> blockers_of(const keyspace::View& view, const keyspace::KeyValue& own) {
  LockFronts fronts;
  return blockers_of(view, own, fronts);
}

size_t withdraw_if_waiting(const keyspace::View& view, const keyspace::KeyValue& claim, CommandBuilder& command) {
  const std::vector<SharedLockQueue::Claim> blockers = blockers_of(view, claim);
  if (blockers.empty()) return 0;
  // The claims that block a waiter are guards, because a granted claim must stay.
  size_t guards = 1;
  for (const auto& [create, blocker] : blockers) {
    command.if_create_revision(blocker, create);
    guards += 1 + blocker.size() / kBytesPerGuard;
  }
  command.if_create_revision(claim.key, claim.create);
  erase_claim(command, view, session_of(claim.lease), name_of(claim.key));
  return guards;
}

bool has_lock_delay(const keyspace::View& view, LeaseId lease) {
  return !lock_delays_of(view, lease, 1).empty();
}

std::optional<std::string> encode_expiry_with_lock_delay(const keyspace::View& view, LeaseId lease,
                                                         LockFronts* fronts) {
  LockFronts own_fronts;
  if (fronts == nullptr) fronts = &own_fronts;
  CommandBuilder command;
  command.if_lease_exists(lease);
  std::map<uint32_t, std::vector<std::string>> owned;  // the keys of held claims, grouped by lock delay
  const std::map<std::string, uint32_t> delays = lock_delays_of(view, lease, kDelayedClaimsMax);
  const auto is_held = [&](const auto& delay) {
    const std::optional<keyspace::KeyValue> own = view.get(delay.first);
    return own && own->lease == lease && front_before(view, *own, *fronts) == nullptr;
  };
  if (std::ranges::none_of(delays, is_held)) return std::nullopt;
  size_t spare_guards = keyspace::kInternalGuardsMax - 1 - kGuardsPerClaim * delays.size();
  for (const auto& [key, delay_ms] : delays) {
    const std::optional<keyspace::KeyValue> own = view.get(key);
    if (!own || own->lease != lease) continue;
    std::vector<SharedLockQueue::Claim> blockers = blockers_of(view, *own, *fronts);
    // A command with too many guards would never expire the session. It is safe to treat a waiter as a holder.
    if (blockers.size() > spare_guards + kGuardsPerClaim) blockers.clear();
    if (!blockers.empty()) spare_guards = spare_guards + kGuardsPerClaim - blockers.size();
    for (const auto& [create, elder] : blockers) command.if_create_revision(elder, create);
    if (!blockers.empty()) continue;
    command.if_attached_to_lease(key, lease);
    owned[delay_ms].push_back(key);
  }
  REACHED(session_end_lingers);
  for (const auto& [delay_ms, keys] : owned) {
    const LeaseId linger = derive_internal_lease_id(lease, view.index(), delay_ms);
    command.if_no_lease(linger);
    command.grant(linger, delay_ms);
    if (owned.size() <= keyspace::kInternalRecordOperationsMax) {
      command.put_record(lock_delay_timer_key(linger), encode(TimerRecord{.time = std::chrono::milliseconds(delay_ms)}),
                         linger);
    }
    for (const std::string& key : keys) command.move(key, linger);
  }
  command.revoke(lease);
  return command.build();
}

}  // namespace conclave::coordination
