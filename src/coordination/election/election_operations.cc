#include "coordination/election/election_operations.h"

#include "base/mark.h"
#include "coordination/claims/holders.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/recipe.h"
#include "coordination/lock/lock_operations.h"
#include "coordination/names/name_owners.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

// After this many conflicts with concurrent changes, Resign stops trying to elect a successor in the same entry.
constexpr uint32_t kElectionRetriesMax = 8;

constexpr Refusal kNotTermOwner{kFailedPrecondition, reason::kNotOwner, "the token is not that of the current leader"};

int64_t token_of(const v1::SessionRequest& request) {
  return request.has_transfer() ? request.transfer().token() : request.resign().token();
}

}  // namespace

// ---- Campaign ----

std::string_view CampaignOperation::validate(const v1::SessionRequest& request) const {
  const bool fits = request.campaign().value().size() <= kElectionValueBytesMax;
  return fits ? std::string_view() : "a candidate's value has at most 64 KiB";
}

void CampaignOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_read_write_below(context.names.front());
}

Plan CampaignOperation::plan(const OperationContext& context) {
  const std::string& name = context.names.front();
  const LeaseId lease = lease_of(context.session);
  const std::string record = candidate_record_key(name, context.session);
  const v1::Campaign& campaign = context.request.campaign();
  CommandBuilder command;
  command.if_create_revision(claim_key(name, lease), Revision())
      .if_record_written_at(record, LogIndex())
      .put_record(record, encode(CandidateRecord{.priority = campaign.priority(), .value = campaign.value()}), lease);
  command.if_no_group(claim_prefix(name));
  return command;
}

Outcome CampaignOperation::on_applied(const OperationContext& context, bool repeated) {
  return track_claims(backend_, claims_, context, ClaimKind::kElection, repeated);
}

Outcome CampaignOperation::on_guard_failed(const OperationContext& context, uint64_t guard) {
  if (guard <= 1) return refuse_second_claim(backend_.view(), context.names.front(), context.session);
  if (const auto refusal = refusal_of_claim(backend_.view(), context.names.front())) return *refusal;
  return Replan{};
}

// ---- Proclaim ----

std::string_view ProclaimOperation::validate(const v1::SessionRequest& request) const {
  const bool fits = request.proclaim().value().size() <= kElectionValueBytesMax;
  return fits ? std::string_view() : "a leader's value has at most 64 KiB";
}

void ProclaimOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_read_write_below(context.names.front());
}

Plan ProclaimOperation::plan(const OperationContext& context) {
  const v1::Proclaim& proclaim = context.request.proclaim();
  const LeaseId lease = lease_of(context.session);
  const std::string key = claim_key(context.names.front(), lease);
  CommandBuilder command;
  // A claim that has lost its lease has left the line. Giving the lease back would put it ahead of its successor.
  command.if_create_revision(key, Revision(proclaim.token())).if_attached_to_lease(key, lease);
  command.put(key, proclaim.value(), lease);
  return command;
}

Outcome ProclaimOperation::on_applied(const OperationContext& context, bool) {
  const auto own = backend_.view().get(claim_key(context.names.front(), lease_of(context.session)));
  v1::SessionResponse out;
  out.mutable_proclaimed()->set_revision(own ? own->mod.value() : 0);
  return out;
}

Outcome ProclaimOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return kNotTermOwner;
}

// ---- Resign and Transfer ----

std::string_view ResignOrTransferOperation::validate(const v1::SessionRequest& request) const {
  if (!request.has_transfer()) return {};
  const int64_t to = request.transfer().to();
  return to > 0 && to != request.session() ? std::string_view()
                                           : "leadership can only be transferred to another session";
}

void ResignOrTransferOperation::require_access(access::Check& check, const OperationContext& context) const {
  if (context.request.has_transfer())
    check.require_session(context.session).require_read_write_below(context.names.front());
}

Plan ResignOrTransferOperation::plan(const OperationContext& context) {
  const keyspace::View& view = backend_.view();
  const std::string& name = context.names.front();
  const std::string key = claim_key(name, lease_of(context.session));
  const bool transfers = context.request.has_transfer();
  const Revision token(token_of(context.request));
  CommandBuilder command;
  command.if_create_revision(key, token);
  erase_claim(command, view, context.session, name);
  const keyspace::Session* known = view.session(context.session);
  if (known != nullptr && known->was_applied(context.sequence)) return command;
  const ElectionClaims line = election_claims_of(view, name);
  const bool leads = line.owner && line.owner->key == key && line.owner->create == token;
  const SessionId to(transfers ? static_cast<uint64_t>(context.request.transfer().to()) : 0);
  if (leads && transfers && line.next && line.next->key == claim_key(name, lease_of(to))) {
    REACHED(term_transferred_to_the_bound);
    // New claims queue behind the successor's claim, so it is enough to require that this claim still exists.
    command.if_create_revision(line.next->key, line.next->create);
    return command;
  }
  // The gate would refuse the successor's claim, and the resignation with it.
  const keyspace::Namespace* const space = view.namespaces().of_name(name);
  const bool has_room = leads && (transfers ? make_room_for_successor(command, view, line) : line.claims == 1);
  if (has_room && (space == nullptr || !space->move.blocks_writes())) {
    std::optional<Candidate> next;
    if (transfers) {
      const keyspace::Record* candidate = view.system_record(candidate_record_key(name, to));
      if (candidate != nullptr) next = candidate_of(to, *candidate);
    } else if (context.conflicts < kElectionRetriesMax && !elections_.is_rebuilding()) {
      next = elections_.best_candidate(view, name, context.session);
    }
    if (next) {
      command.if_no_claim_created_after(claim_prefix(name), view.revision());
      add_elect_candidate(command, view, name, *next);
      return command;
    }
  }
  if (!transfers) return command;
  if (!context.is_state_current) return NeedsReadRound{};
  if (!leads) return kNotTermOwner;
  if (!has_room) {
    return Refusal{kFailedPrecondition, reason::kForeignWaiters,
                   "clients of etcd's recipe are waiting and cannot be bypassed"};
  }
  return Refusal{kNotFound, reason::kNoCandidate, "that session is not a candidate in the election"};
}

Outcome ResignOrTransferOperation::on_applied(const OperationContext& context, bool repeated) {
  if (repeated && context.request.has_transfer()) {
    if (const std::optional<Refusal> refusal = refusal_of_repeated_attempt(context)) return *refusal;
  }
  return finish_release(claims_, context, token_of(context.request));
}

// Handles a retried Transfer whose sequence number is already used. Returns nullopt if the transfer took effect, or a
// refusal if the number was used by the empty command that is committed before a retry is refused.
std::optional<Refusal> ResignOrTransferOperation::refusal_of_repeated_attempt(const OperationContext& context) const {
  const v1::Transfer& transfer = context.request.transfer();
  const auto own = backend_.view().get(claim_key(transfer.name(), lease_of(context.session)));
  if (own && own->create.value() == transfer.token()) {
    REACHED(session_refused_before);
    return Refusal{kNotFound, reason::kNoCandidate, "it was refused before: that session was not a candidate"};
  }
  const auto owner = owner_of(backend_.view(), transfer.name());
  if (owner && owner->lease.value() == transfer.to()) return std::nullopt;
  return Refusal{kNotFound, reason::kClaimLost,
                 "the operation completed earlier, and the session is no longer the leader"};
}

Outcome ResignOrTransferOperation::on_guard_failed(const OperationContext& context, uint64_t guard) {
  // A new claim appeared or the candidate left after the command was planned.
  if (guard > 0) return Replan{};
  if (context.request.has_transfer()) return kNotTermOwner;
  v1::SessionResponse out;
  out.mutable_released()->set_held(false);
  return out;
}

}  // namespace conclave::coordination
