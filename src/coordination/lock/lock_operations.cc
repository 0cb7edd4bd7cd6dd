#include "coordination/lock/lock_operations.h"

#include <algorithm>

#include "base/key_strings.h"
#include "base/mark.h"
#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/names/name_owners.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

// Limits how often an Acquire is planned again after conflicting with a concurrent change.
constexpr uint32_t kConflictRetriesMax = 8;
constexpr uint64_t kWaitMsMax = uint64_t{365} * 24 * 3600 * 1000;

}  // namespace

Refusal refuse_second_claim(const keyspace::View& view, ByteView name, SessionId session) {
  const std::optional<keyspace::KeyValue> key = view.get(claim_key(name, lease_of(session)));
  if (key && !key->is_in_line()) {
    return {kFailedPrecondition, reason::kNameTaken,
            "a plain key has the name of this session's claim, NAME/SESSION: delete it, or use a new session"};
  }
  return {kAlreadyExists, reason::kAlreadyHeld, "the session has a claim on that name"};
}

Outcome track_claims(SessionsBackend& backend, SessionClaims& claims, const OperationContext& context, ClaimKind kind,
                     bool repeated) {
  const keyspace::View& view = backend.view();
  const LeaseId lease = lease_of(context.session);
  v1::SessionResponse out;
  bool waits = false;
  bool exists = false;
  for (const std::string& name : context.names) {
    v1::ClaimState& state = *out.mutable_claimed()->add_claims();
    state.set_name(name);
    const std::optional<keyspace::KeyValue> own = view.get(claim_key(name, lease));
    const bool has_claim = own && own->lease == lease;
    const bool is_candidate =
        kind == ClaimKind::kElection && view.system_record(candidate_record_key(name, context.session)) != nullptr;
    if (!has_claim && !is_candidate) continue;  // the claim has been deleted in the meantime
    // A late copy must not adopt that claim, or the end of its call would withdraw it.
    if (repeated && claims.has_later_claim(context.session, name, context.sequence)) continue;
    exists = true;
    const SessionClaims::Claim& claim =
        claims.track(context.session, name, kind, has_claim ? own->create : Revision(), context.sequence);
    state.set_token(claim.token.value());
    state.set_granted(claim.granted);
    waits = waits || !claim.granted;
  }
  if (!exists) {
    REACHED(session_claim_lost_before_answer);
    return Refusal{kNotFound, reason::kClaimLost, "the operation completed earlier, and its claims no longer exist"};
  }
  if (waits) return Queued{.response = std::move(out)};
  return out;
}

v1::SessionResponse finish_release(SessionClaims& claims, const OperationContext& context, int64_t token) {
  const std::string& name = context.names.front();
  const SessionClaims::Claim* const claim = claims.find(context.session, name);
  if (claim != nullptr && claim->token.value() == token) claims.forget(context.session, name);
  v1::SessionResponse out;
  out.mutable_released()->set_held(true);
  return out;
}

// ---- Acquire ----

std::string_view AcquireOperation::validate(const v1::SessionRequest& request) const {
  if (request.acquire().lock_delay_ms() > kLockDelayMsMax) return "a lock's delay is at most 60,000 ms";
  if (request.acquire().note().size() > kNoteBytesMax) return "a note has at most 256 bytes";
  const uint32_t at_once = request.acquire().at_once();
  if (at_once > kHolderLimitMax && at_once != kUnlimitedHolders) {
    return "at most 1,000 may hold a lock at once, or any number: 4,294,967,295";
  }
  return {};
}

std::vector<std::string> AcquireOperation::names_of(const v1::SessionRequest& request) const {
  return {request.acquire().names().begin(), request.acquire().names().end()};
}

bool AcquireOperation::reads_keys(const v1::SessionRequest& request) const {
  return request.acquire().try_() || request.acquire().names_size() > 1;
}

std::optional<Duration> AcquireOperation::wait_timeout(const v1::SessionRequest& request) const {
  if (request.acquire().up_to_ms() == 0) return std::nullopt;
  return std::chrono::milliseconds(static_cast<int64_t>(std::min(request.acquire().up_to_ms(), kWaitMsMax)));
}

// Returns nullopt while the shared lock's queue is still loading.
std::optional<bool> AcquireOperation::is_free(const std::string& name, uint32_t at_once) {
  const keyspace::View& view = backend_.view();
  const std::optional<keyspace::KeyValue> oldest = owner_of(view, name);
  if (!oldest) return true;
  if (at_once <= 1 || holder_limit_of(view, *oldest) == 1) return false;
  const SharedLockQueue* const line = claims_.shared().find(view, name);
  if (line == nullptr) return std::nullopt;
  return line->claims() < std::min(line->lowest_holder_limit(), at_once);
}

void AcquireOperation::require_access(access::Check& check, const OperationContext& context) const {
  for (const std::string& name : context.names) check.require_read_write_below(name);
  check.require_session(context.session);
}

Plan AcquireOperation::plan(const OperationContext& context) {
  const v1::Acquire& acquire = context.request.acquire();
  const keyspace::View& view = backend_.view();
  const LeaseId lease = lease_of(context.session);
  if (context.names.size() > 1 && !acquire.while_holding()) {
    const bool holds_others = context.has_other_claims_in_flight || claims_.count_of(context.session) > 0;
    if (holds_others) {
      return Refusal{kFailedPrecondition, reason::kHoldsOthers,
                     "the session has claims, and could deadlock with another: release them or say while_holding"};
    }
    if (!context.are_claims_loaded) return NeedsClaimsLoaded{};
  }
  if (acquire.try_()) {
    for (const std::string& name : context.names) {
      const std::optional<bool> free = is_free(name, acquire.at_once());
      if (!free) return RetryNextTurn{};
      if (*free) continue;
      if (!context.is_state_current) return NeedsReadRound{};
      if (claims_.find(context.session, name) != nullptr) {
        return Refusal{kAlreadyExists, reason::kAlreadyHeld, "the session has a claim on that name"};
      }
      if (const auto refusal = refusal_of_claim(view, name)) return *refusal;
      return Refusal{kAborted, reason::kWouldBlock, "the lock is held or has waiters"};
    }
  }
  CommandBuilder command;
  for (const std::string& name : context.names) command.if_create_revision(claim_key(name, lease), Revision());
  for (const std::string& name : context.names) {
    if (acquire.try_()) {
      command.if_no_claim_created_after(claim_prefix(name), view.revision());
    } else {
      command.if_no_group(JoinedKey(name, "/"));
    }
  }
  const bool remembers = acquire.lock_delay_ms() > 0 || !acquire.note().empty();
  for (const std::string& name : context.names) {
    const std::string key = claim_key(name, lease);
    command.put(key, encode_holder_limit(acquire.at_once()), lease);
    const JoinedKey record(kClaimRecordPrefix, key);
    if (remembers) {
      command.put_record(record, encode(ClaimRecord{.lock_delay_ms = acquire.lock_delay_ms(), .note = acquire.note()}),
                         lease);
    } else if (view.system_record(record) != nullptr) {
      command.erase_record(record);
    } else {
      // This server may lag, and the claim must not inherit the record of an earlier one that was deleted without it.
      command.if_record_written_at(record, LogIndex());
    }
  }
  return command;
}

Outcome AcquireOperation::on_applied(const OperationContext& context, bool repeated) {
  return track_claims(backend_, claims_, context, ClaimKind::kLock, repeated);
}

Outcome AcquireOperation::on_guard_failed(const OperationContext& context, uint64_t guard) {
  if (guard < context.names.size()) return refuse_second_claim(backend_.view(), context.names[guard], context.session);
  for (const std::string& name : context.names) {
    if (const auto refusal = refusal_of_claim(backend_.view(), name)) return *refusal;
  }
  // Of the claims that are tried together, one is created in each round. If the lock is shared, the rest may still fit.
  const uint32_t holders = std::min<uint32_t>(context.request.acquire().at_once(), kHolderLimitMax);
  if (context.conflicts + 1 < kConflictRetriesMax + (holders > 1 ? holders : 0)) return Replan{};
  return Refusal{kAborted, reason::kWouldBlock, "the lock is held or has waiters"};
}

// ---- Release ----

Plan ReleaseOperation::plan(const OperationContext& context) {
  const std::string key = claim_key(context.names.front(), lease_of(context.session));
  CommandBuilder command;
  command.if_create_revision(key, Revision(context.request.release().token()));
  erase_claim_key(command, backend_.view(), context.session, key);
  return command;
}

Outcome ReleaseOperation::on_applied(const OperationContext& context, bool) {
  return finish_release(claims_, context, context.request.release().token());
}

Outcome ReleaseOperation::on_guard_failed(const OperationContext&, uint64_t) {
  v1::SessionResponse out;
  out.mutable_released()->set_held(false);
  return out;
}

}  // namespace conclave::coordination
