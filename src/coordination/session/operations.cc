#include "coordination/session/operations.h"

#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "coordination/common/broken_sessions.h"
#include "coordination/common/claim_record.h"
#include "keyspace/common/errors.h"

namespace conclave::coordination {
namespace {

using keyspace::CommandKind;
using keyspace::ErrorId;
using enum keyspace::GrpcCode;

constexpr size_t kNamesPerOperationMax = 128;
// This refusal is final. Libraries up to 0.2.0 retry a transient one for ever, which can hold up their releases.
constexpr Refusal kTooManyClaims{kFailedPrecondition, reason::kTooManyClaims,
                                 "a session holds or waits for at most 4,000 names: release some, or use more clients"};

std::string_view validate_cancel(const v1::SessionRequest& request) {
  const uint64_t target = request.cancel().operation();
  if (target != 0 && target <= kProtocolNumberMax && target != request.sequence()) return {};
  return "a cancellation must name the sequence number of another operation";
}

std::optional<Refusal> validate_request(const Operation* kind, const v1::SessionRequest& request,
                                        std::vector<std::string>& names) {
  if (request.sequence() == 0 || request.sequence() > kProtocolNumberMax) {
    return invalid_request("an operation needs a sequence number, starting at 1");
  }
  if (kind == nullptr && !request.has_cancel()) return invalid_request("unknown session operation");
  const std::string_view fault = kind == nullptr ? validate_cancel(request) : kind->validate(request);
  if (!fault.empty()) return invalid_request(fault);
  if (kind == nullptr) {
    names.assign(request.cancel().names().begin(), request.cancel().names().end());
  } else {
    names = kind->names_of(request);
  }
  // A consumer has a limit of its own.
  if (names.empty() || (names.size() > kNamesPerOperationMax && !request.has_consume()))
    return invalid_request("an operation needs 1 to 128 names");
  for (const std::string& name : names) {
    if (const auto why = validate_name(name)) return Refusal{kInvalidArgument, reason::kInvalidName, *why};
  }
  if (names.size() == 1) return std::nullopt;
  std::vector<std::string> sorted = names;
  std::ranges::sort(sorted);
  if (std::ranges::adjacent_find(sorted) != sorted.end()) return invalid_request("a name is given twice");
  return std::nullopt;
}

// Returns whether the client may get a non-retryable error, which makes its library abandon the operation. That is safe
// only for the first attempt to obtain something new, or for a unary call, whose caller decides about retries itself.
bool may_give_up(const StreamRegistry::Stream* stream, const Operation* kind, const v1::SessionRequest& request) {
  if (stream != nullptr && stream->is_unary_call) return true;
  return !request.again() && kind != nullptr && kind->may_be_given_up();
}

// A used number stays used, so a lagging server may rely on this answer if it is true.
bool is_number_used(const keyspace::View& view, SessionId session, uint64_t sequence) {
  const keyspace::Session* const known = view.session(session);
  return known != nullptr && known->was_applied(sequence);
}

// The leader may have been deposed, or what its decision adds may not fit into a quota. A failed guard is left to the
// operation, which knows whose it is.
bool may_have_failed_for_decision(const RequestResult& answer) {
  if (answer.kind == RequestResult::Kind::kApplied) return answer.reply->error == ErrorId::kPastTerm;
  return answer.kind == RequestResult::Kind::kRefused && answer.reason != ErrorId::kNoLeader &&
         answer.reason != ErrorId::kTooManyRequests;
}

bool asks_for_more(const v1::SessionRequest& request) {
  return request.has_acquire() || request.has_campaign() || request.has_join() || request.has_serve() ||
         request.has_take() || request.consume().capacity() > 0;
}

// The gate would refuse its command too, but a client retries that refusal, since it may be one of a release.
bool asks_of_moving_namespace(const keyspace::View& view, const v1::SessionRequest& request,
                              const std::vector<std::string>& names) {
  if (view.namespaces().blocked_by_moves().empty()) return false;
  return asks_for_more(request) && std::ranges::any_of(names, [&view](const std::string& name) {
           const keyspace::Namespace* const space = view.namespaces().of_name(name);
           return space != nullptr && space->move.blocks_writes();
         });
}

}  // namespace

// ---- Planning and proposing ----

Operations::Entry* Operations::find(SessionId session, uint64_t sequence) {
  const auto of_session = entries_.find(session);
  if (of_session == entries_.end()) return nullptr;
  const auto found = of_session->second.by_sequence.find(sequence);
  return found == of_session->second.by_sequence.end() ? nullptr : &found->second;
}

void Operations::submit(Instant now, StreamId stream, v1::SessionRequest&& request) {
  const SessionId session(static_cast<uint64_t>(request.session()));
  const uint64_t sequence = request.sequence();
  const auto found = handlers_.find(request.what_case());
  Operation* const kind = found == handlers_.end() ? nullptr : found->second.get();
  std::vector<std::string> names;
  if (const std::optional<Refusal> fault = validate_request(kind, request, names)) {
    registry_.refuse(stream, session, sequence, *fault);
    return;
  }
  if (Entry* const known = find(session, sequence)) {
    known->stream = stream;
    known->is_withdrawn = false;
    if (known->request && request.again()) known->request->set_again(true);
    if (known->stage == Stage::kParked) {
      // The client may have missed the "waiting" response. Clearing the awaited key makes park() send it again.
      known->awaited_key.clear();
      run(now, session, sequence);
      return;
    }
    if (known->stage != Stage::kQueued) return;  // the first attempt will send the response
    registry_.send(stream,
                   registry_.with_envelope(claims_.claim_state_response(session, known->names), session, sequence));
    return;
  }
  auto& [entries, name_count] = entries_[session];
  // Queued and parked operations have already been answered, so they do not count toward the limit.
  const auto is_in_flight = [](const auto& each) {
    return each.second.stage != Stage::kQueued && each.second.stage != Stage::kParked;
  };
  if (entries.size() >= options_.per_session_max &&
      std::cmp_greater_equal(std::ranges::count_if(entries, is_in_flight), options_.per_session_max)) {
    registry_.refuse(stream, session, sequence,
                     {kResourceExhausted, reason::kOverloaded, "the session has too many operations in flight"});
    return;
  }
  Entry& entry = entries.try_emplace(entries.end(), sequence)->second;
  name_count += names.size();
  entry.kind = kind;
  entry.request = std::make_unique<v1::SessionRequest>(std::move(request));
  entry.stream = stream;
  entry.names = std::move(names);
  if (kind == nullptr) entry.incarnation = registry_.incarnation_of(session);
  if (const auto longest = kind == nullptr ? std::nullopt : kind->wait_timeout(*entry.request))
    entry.deadline = now + *longest;
  run(now, session, sequence);
}

// Returns whether another operation of the session might create a claim that is not tracked yet. Operations that an
// earlier incarnation sent to other servers do not matter, because the client resends or cancels them.
bool Operations::has_other_claims_in_flight(SessionId session, uint64_t sequence) const {
  for (const auto& [number, other] : entries_.at(session).by_sequence) {
    if (number == sequence || other.stage == Stage::kQueued) continue;
    if (other.kind != nullptr && other.kind->queues_claim()) {
      REACHED(session_asks_for_several_at_once);
      return true;
    }
  }
  return withdrawals_.has_session(session);
}

bool Operations::has_room_for_claims(SessionId session, size_t added) const {
  size_t count = claims_.count_of(session) + added;
  // Most sessions are far from the limit, even if every name of every operation became a claim.
  if (count + entries_.at(session).name_count <= options_.claims_per_session_max) return true;
  for (const auto& [sequence, entry] : entries_.at(session).by_sequence) {
    // A repeated operation may already have its claims.
    if (entry.stage == Stage::kWrite && entry.kind->queues_claim() && !claims_.has_all_claims(session, entry.names))
      count += entry.names.size();
  }
  return count <= options_.claims_per_session_max;
}

OperationContext Operations::context_of(SessionId session, uint64_t sequence, const Entry& entry) const {
  return {.session = session,
          .sequence = sequence,
          .request = *entry.request,
          .names = entry.names,
          .is_state_current = entry.is_state_current,
          .conflicts = entry.conflicts,
          .are_claims_loaded = entry.are_claims_loaded,
          .has_other_claims_in_flight = entry.names.size() > 1 && has_other_claims_in_flight(session, sequence)};
}

// Plans the operation and starts its next stage.
void Operations::run(Instant now, SessionId session, uint64_t sequence) {
  Entry* const entry = find(session, sequence);
  if (entry == nullptr) return;
  if (entry->kind == nullptr) {
    run_cancel(now, session, sequence, *entry);
    return;
  }
  if (entry->kind->reads_keys(*entry->request) && !backend_.is_readable()) {
    entry->stage = Stage::kDeferred;
    deferred_operations_.emplace_back(session, sequence);
    return;
  }
  const OperationContext context = context_of(session, sequence, *entry);
  const auto requirements = [&](access::Check& check) { entry->kind->require_access(check, context); };
  std::optional<Refusal> denial = backend_.check_access(entry->stream, session, requirements, entry->is_state_current);
  if (!denial && asks_of_moving_namespace(backend_.view(), *entry->request, entry->names))
    denial = refusal_of(ErrorId::kNamespaceClosed);
  if (denial) {
    if (entry->is_state_current) {
      refuse_without_proposing(now, session, sequence, *entry, *denial);
    } else {
      start_read_round(session, sequence, *entry);
    }
    return;
  }
  // The error is transient, because a client that heard of its session's end would stop trusting what it still holds.
  if (asks_for_more(*entry->request) && is_being_broken(backend_.view(), lease_of(session))) {
    entry->stage = Stage::kDeferred;
    return on_write_failed(now, session, sequence, *entry, ErrorId::kTooManyRequests);
  }
  Plan plan = entry->kind->plan(context);
  if (auto* command = std::get_if<CommandBuilder>(&plan)) {
    // A command that failed and is planned again must not count itself.
    entry->stage = Stage::kDeferred;
    if (entry->kind->queues_claim() && !has_room_for_claims(session, entry->names.size())) {
      return refuse_without_proposing(now, session, sequence, *entry, kTooManyClaims);
    }
    const auto may_queue = [&](const std::string& name) {
      return backend_.may_queue_claim(entry->stream, session, name);
    };
    // A fence would use up the sequence number, with which the client may try again.
    if (entry->kind->queues_claim() && !std::ranges::all_of(entry->names, may_queue))
      return on_write_failed(now, session, sequence, *entry, ErrorId::kNamespaceWaiters);
    // An operation that has been left behind is dropped, and its command never gets a result.
    LeadersPart leaders_part;
    if (registry_.is_attached_to(entry->stream, session))
      leaders_part = entry->kind->add_leaders_part(now, context, *command);
    propose_command(now, session, sequence, *entry, Stage::kWrite, *command, 0, std::move(leaders_part));
  } else if (const auto* refusal = std::get_if<Refusal>(&plan)) {
    refuse_without_proposing(now, session, sequence, *entry, *refusal);
  } else if (const auto* detailed = std::get_if<DetailedRefusal>(&plan)) {
    entry->detailed_refusal = std::make_unique<DetailedRefusal>(*detailed);
    refuse_without_proposing(now, session, sequence, *entry, entry->detailed_refusal->view());
  } else if (std::holds_alternative<NeedsReadRound>(plan)) {
    start_read_round(session, sequence, *entry);
  } else if (std::holds_alternative<RetryNextTurn>(plan)) {
    entry->stage = Stage::kDeferred;
    deferred_operations_.emplace_back(session, sequence);
  } else if (const auto* parked = std::get_if<Parked>(&plan)) {
    park(now, session, sequence, *entry, *parked);
  } else {
    entry->stage = Stage::kLoadingClaims;
    claims_.list(now, session, [this, session, sequence](Instant at) {
      Entry* const listed = find(session, sequence);
      if (listed == nullptr || listed->stage != Stage::kLoadingClaims) return;
      listed->are_claims_loaded = true;
      run(at, session, sequence);
    });
  }
}

void Operations::start_read_round(SessionId session, uint64_t sequence, Entry& entry) {
  entry.stage = Stage::kAwaitingReadRound;
  const BackendRequestId request_id = entry.request_id = register_callback(session, sequence);
  backend_.read(request_id);
}

void Operations::park(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Parked& parked) {
  REACHED(session_operation_parked);
  const auto parked_before = std::ranges::count(entries_.at(session).by_sequence, Stage::kParked,
                                                [](const auto& each) { return each.second.stage; });
  if (entry.stage != Stage::kParked && static_cast<size_t>(parked_before) >= options_.claims_per_session_max) {
    refuse_without_proposing(now, session, sequence, entry, kTooManyClaims);
    return;
  }
  entry.stage = Stage::kParked;
  const bool is_told = !entry.awaited_key.empty();
  entry.awaited_key = parked.awaited_key;
  parked_.add(parked.awaited_key, {session, sequence});
  if (!is_told)
    registry_.send(entry.stream, registry_.with_envelope(v1::SessionResponse(parked.response), session, sequence));
}

void Operations::wake(Instant now, const std::vector<std::string>& keys) {
  for (const std::string& key : keys) {
    for (const auto& [session, sequence] : parked_.take_waiting_for(key)) {
      const Entry* const entry = find(session, sequence);
      if (entry != nullptr && entry->stage == Stage::kParked) run(now, session, sequence);
    }
  }
}

void Operations::run_deferred(Instant now) {
  for (size_t count = deferred_operations_.size(); count > 0; --count) {
    const auto [session, sequence] = deferred_operations_.front();
    deferred_operations_.pop_front();
    Entry* const entry = find(session, sequence);
    if (entry == nullptr) continue;
    if (entry->stage == Stage::kDeferred) {
      run(now, session, sequence);
    } else if (entry->stage == Stage::kWaiting) {
      continue_wait(now, session, sequence, *entry);
    }
  }
}

BackendRequestId Operations::register_callback(SessionId session, uint64_t sequence,
                                               std::function<void(const RequestResult&)> on_finished) {
  if (!on_finished) {
    // Most operations take this form, which is small enough to need no allocation.
    return pending_.add([this, session, sequence](Instant now, BackendRequestId id, const RequestResult& answer) {
      on_answer(now, session, sequence, id, answer);
    });
  }
  return pending_.add([this, session, sequence, on_finished = std::move(on_finished)](Instant now, BackendRequestId id,
                                                                                      const RequestResult& answer) {
    on_finished(answer);
    on_answer(now, session, sequence, id, answer);
  });
}

void Operations::propose_command(Instant now, SessionId session, uint64_t sequence, Entry& entry, Stage stage,
                                 const CommandBuilder& command, uint64_t as_sequence, LeadersPart leaders_part) {
  // The client has left that stream, and another server may since have refused the operation. Under the incarnation
  // with which the client has come back, it would take effect all the same. But a Cancel outlives its own call,
  // because its operation may already have been answered as cancelled, and would leave a claim that nobody waits for.
  const bool is_current_cancel =
      entry.kind == nullptr && registry_.is_attached(session) && registry_.incarnation_of(session) == entry.incarnation;
  if (!is_current_cancel && !registry_.is_attached_to(entry.stream, session)) {
    REACHED(session_operation_left_behind);
    return drop(now, session, sequence);
  }
  entry.stage = stage;
  entry.incarnation = registry_.incarnation_of(session);
  entry.has_decision = leaders_part.term != Term();
  const BackendRequestId request_id = entry.request_id =
      register_callback(session, sequence, std::move(leaders_part.on_finished));
  backend_.write_checked(entry.stream, request_id,
                         {.kind = CommandKind::kInternal,
                          .session = session,
                          .incarnation = entry.incarnation,
                          .sequence = as_sequence == 0 ? sequence : as_sequence,
                          .term = leaders_part.term},
                         command.build());
}

// Refuses an operation without proposing its command. If this is a retry, an earlier attempt may still be in flight, so
// we first propose an empty command (a fence) that blocks that attempt or reveals that it was already applied.
void Operations::refuse_without_proposing(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                                          const Refusal& refusal) {
  if (!entry.request->again()) {
    fail(now, session, sequence, refusal);
    return;
  }
  REACHED(session_refusal_marked);
  entry.refusal = refusal;
  CommandBuilder fence;
  // Only operations that queue claims may use up their sequence number here; a later retry of any other kind would take
  // that for success. Those get a guard that always fails, which records the incarnation but leaves the number unused.
  // So does an operation whose login was revoked. Its client logs in and repeats it, and would be told that a claim was
  // lost which it never had.
  if (!entry.kind->queues_claim() || refusal.reason == reason::kUnauthenticated)
    fence.if_create_revision(entry.names.front(), kRevisionOfEmptyKeyspace);
  propose_command(now, session, sequence, entry, Stage::kFencingBeforeRefusal, fence);
}

// ---- Cancel ----

void Operations::run_cancel(Instant now, SessionId session, uint64_t sequence, Entry& entry) {
  const uint64_t target = entry.request->cancel().operation();
  if (Entry* const cancelled = find(session, target)) {
    switch (cancelled->stage) {
      case Stage::kWrite:
      case Stage::kFencingBeforeRefusal:
        cancelled->is_cancelled = true;
        entry.stage = Stage::kAwaitingCancelledOperation;
        return;
      case Stage::kQueued:
        fail_cancelled(now, session, target);
        propose_claim_deletion(now, session, sequence, entry);
        return;
      case Stage::kWaiting:
      case Stage::kRegisteringAgain:
        abandon_wait(session, *cancelled);
        [[fallthrough]];
      default:
        fail_cancelled(now, session, target);
        break;
    }
  } else if (entry.request->cancel().member().empty() && is_number_used(backend_.view(), session, target)) {
    propose_claim_deletion(now, session, sequence, entry);
    return;
  }
  // We do not know whether the cancelled operation was applied. An empty command with its sequence number tells us, and
  // prevents the operation from being applied later.
  REACHED(session_cancel_marks);
  propose_command(now, session, sequence, entry, Stage::kFencingCancelledOperation, CommandBuilder(), target);
}

void Operations::propose_claim_deletion(Instant now, SessionId session, uint64_t sequence, Entry& entry) {
  CommandBuilder command;
  claims_.erase(session, entry.request->cancel(), command);
  propose_command(now, session, sequence, entry, Stage::kDeletingClaims, command);
}

// Resumes the Cancel operations that were waiting for the result of the operation `target`.
void Operations::run_cancels_of(Instant now, SessionId session, uint64_t target) {
  const auto found = entries_.find(session);
  if (found == entries_.end()) return;
  std::vector<uint64_t> cancels;
  for (const auto& [sequence, entry] : found->second.by_sequence) {
    if (entry.stage == Stage::kAwaitingCancelledOperation && entry.request->cancel().operation() == target)
      cancels.push_back(sequence);
  }
  for (const uint64_t cancel : cancels) run(now, session, cancel);
}

// ---- Handling results ----

void Operations::on_answer(Instant now, SessionId session, uint64_t sequence, BackendRequestId request_id,
                           const RequestResult& answer) {
  Entry* const entry = find(session, sequence);
  if (entry == nullptr || entry->request_id != request_id) return;
  entry->request_id = 0;
  if (std::exchange(entry->has_decision, false) && !entry->is_cancelled && may_have_failed_for_decision(answer)) {
    REACHED(session_decision_left_out);
    ++entry->conflicts;
    return run(now, session, sequence);
  }
  if (entry->stage == Stage::kRegisteringAgain) return on_registered_again(now, session, sequence, *entry, answer);
  if (entry->stage == Stage::kStoppingWait) {
    if (answer.kind == RequestResult::Kind::kRefused) entry->refusal = refusal_of(answer.reason);
    if (answer.kind == RequestResult::Kind::kUnknown) entry->refusal = kUnknownOutcome;
    entry->has_stopped_waiting = true;
    entry->stage = Stage::kWaiting;
    continue_wait(now, session, sequence, *entry);
    return;
  }
  switch (answer.kind) {
    case RequestResult::Kind::kApplied:
      on_written(now, session, sequence, *entry, *answer.reply);
      return;
    case RequestResult::Kind::kReady:
      entry->is_state_current = true;
      run(now, session, sequence);
      return;
    case RequestResult::Kind::kRefused:
      on_write_failed(now, session, sequence, *entry, answer.reason);
      return;
    case RequestResult::Kind::kUnknown:
      on_write_failed(now, session, sequence, *entry, std::nullopt);
      return;
  }
}

void Operations::on_written(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                            const keyspace::Reply& reply) {
  const bool repeated = reply.error == ErrorId::kAlreadyApplied;
  if (reply.error != ErrorId::kNone && !repeated && reply.error != ErrorId::kGuardFailed) {
    const std::optional<DetailedRefusal> conflict = entry.is_cancelled ? std::nullopt : name_conflict_of(reply);
    if (conflict) return fail(now, session, sequence, conflict->view());
    on_entry_rejected(now, session, sequence, entry, reply.error);
    return;
  }
  switch (entry.stage) {
    case Stage::kFencingBeforeRefusal:
      if (entry.is_cancelled) {
        fail_cancelled(now, session, sequence);
      } else if (repeated) {
        // An earlier attempt had already been applied, so the operation succeeded.
        REACHED(session_refusal_was_done);
        on_applied(now, session, sequence, entry, true);
      } else {
        fail(now, session, sequence, entry.refusal);
      }
      return;
    case Stage::kFencingCancelledOperation:
      if (repeated) return propose_claim_deletion(now, session, sequence, entry);
      // There is nothing to delete, but the Cancel must use up its own number too. Otherwise a late copy would take the
      // fence for the operation, and delete a claim that the session has made since.
      return propose_command(now, session, sequence, entry, Stage::kDeletingClaims, CommandBuilder());
    case Stage::kDeletingClaims: {
      // The membership had already ended. A failed guard leaves the number unused, and a late copy would then delete
      // the membership of a later Join.
      if (reply.error == ErrorId::kGuardFailed)
        return propose_command(now, session, sequence, entry, Stage::kDeletingClaims, CommandBuilder());
      claims_.forget_cancelled_claims(session, entry.request->cancel());
      v1::SessionResponse out;
      out.mutable_cancelled();
      finish(now, session, sequence, std::move(out));
      return;
    }
    default:
      break;
  }
  if (reply.error == ErrorId::kGuardFailed) {
    on_guard_failed(now, session, sequence, entry, reply.failed_guard);
  } else {
    on_applied(now, session, sequence, entry, repeated);
  }
}

// The state machine rejected this attempt. An earlier attempt may still have been applied.
void Operations::on_entry_rejected(Instant now, SessionId session, uint64_t sequence, Entry& entry, ErrorId error) {
  if (entry.is_cancelled) {
    fail_cancelled(now, session, sequence);
  } else if (entry.is_withdrawn && entry.kind->queues_claim()) {
    start_withdrawal(now, session, sequence, true);
  } else if (error == ErrorId::kAuthOldRevision) {
    entry.is_state_current = true;  // the state includes an entry that was proposed after the request arrived
    run(now, session, sequence);
  } else if (error == ErrorId::kStaleIncarnation && registry_.incarnation_of(session) > entry.incarnation) {
    // The client attached again while the command was in flight. It still waits for the operation if it has kept the
    // stream, or has sent the operation again on its new one.
    REACHED(session_operation_again);
    run(now, session, sequence);
  } else {
    fail(now, session, sequence, refusal_of(error));
  }
}

void Operations::on_write_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                                 std::optional<keyspace::ErrorId> reason) {
  if (entry.is_cancelled || entry.is_withdrawn) abandon_wait(session, entry);
  if (entry.is_cancelled) {
    fail_cancelled(now, session, sequence);
  } else if (entry.is_withdrawn && entry.kind->queues_claim()) {
    // If only a read round failed, the command was never proposed.
    start_withdrawal(now, session, sequence, entry.stage != Stage::kAwaitingReadRound);
  } else if (!reason) {
    fail(now, session, sequence, kUnknownOutcome);
  } else {
    const bool is_final = may_give_up(registry_.find(entry.stream), entry.kind, *entry.request);
    fail(now, session, sequence, is_final ? refusal_of(*reason) : retryable_refusal_of(*reason));
  }
}

void Operations::on_applied(Instant now, SessionId session, uint64_t sequence, Entry& entry, bool repeated) {
  if (repeated) REACHED(session_operation_repeated);
  Outcome outcome = entry.kind->on_applied(context_of(session, sequence, entry), repeated);
  if (const auto* refusal = std::get_if<Refusal>(&outcome)) {
    fail(now, session, sequence, *refusal);
    return;
  }
  if (entry.kind->queues_claim()) {
    // A cancelled or withdrawn operation must not report its claims, because they are about to be deleted.
    if (entry.is_cancelled) {
      fail_cancelled(now, session, sequence);
      return;
    }
    if (entry.is_withdrawn) {
      start_withdrawal(now, session, sequence, false);
      return;
    }
  }
  if (std::holds_alternative<Waiting>(outcome)) {
    if (entry.is_cancelled || entry.is_withdrawn) {
      abandon_wait(session, entry);
      fail_cancelled(now, session, sequence);
      return;
    }
    entry.stage = Stage::kWaiting;
    entry.refusal = {};
    if (entry.deadline != kNever) wait_deadlines_.insert({entry.deadline, {session, sequence}});
    continue_wait(now, session, sequence, entry);
    return;
  }
  if (auto* waits = std::get_if<Queued>(&outcome)) {
    entry.stage = Stage::kQueued;
    entry.request.reset();
    if (entry.deadline != kNever) wait_deadlines_.insert({entry.deadline, {session, sequence}});
    registry_.send(entry.stream, registry_.with_envelope(std::move(waits->response), session, sequence));
    return;
  }
  auto* response = std::get_if<v1::SessionResponse>(&outcome);
  ASSERT(response != nullptr);  // an applied operation is never planned again
  finish(now, session, sequence, std::move(*response));
}

void Operations::on_guard_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry, uint64_t guard) {
  if (entry.kind->queues_claim()) {
    if (entry.is_cancelled) {
      fail_cancelled(now, session, sequence);
      return;
    }
    if (entry.is_withdrawn) {
      erase(session, sequence);
      return;
    }
  }
  Outcome outcome = entry.kind->on_guard_failed(context_of(session, sequence, entry), guard);
  if (const auto* refusal = std::get_if<Refusal>(&outcome)) {
    fail(now, session, sequence, *refusal);
  } else if (const auto* detailed = std::get_if<DetailedRefusal>(&outcome)) {
    fail(now, session, sequence, detailed->view());
  } else if (auto* response = std::get_if<v1::SessionResponse>(&outcome)) {
    finish(now, session, sequence, std::move(*response));
  } else {
    ASSERT(std::holds_alternative<Replan>(outcome));  // a failed command cannot have queued a claim
    REACHED(session_looks_again);
    ++entry.conflicts;
    run(now, session, sequence);
  }
}

void Operations::finish(Instant now, SessionId session, uint64_t sequence, v1::SessionResponse&& response) {
  const Entry* const entry = find(session, sequence);
  const StreamId stream = entry->stream;
  const bool is_cancelled = entry->is_cancelled;
  erase(session, sequence);
  registry_.send(stream, registry_.with_envelope(std::move(response), session, sequence));
  if (is_cancelled) run_cancels_of(now, session, sequence);
}

void Operations::fail(Instant now, SessionId session, uint64_t sequence, const Refusal& refusal) {
  v1::SessionResponse out;
  set_error(out, refusal);
  finish(now, session, sequence, std::move(out));
}

void Operations::fail_cancelled(Instant now, SessionId session, uint64_t sequence) {
  fail(now, session, sequence, {kCanceled, reason::kCancelled, "the client cancelled the operation"});
}

void Operations::drop(Instant now, SessionId session, uint64_t sequence) {
  const bool is_cancelled = find(session, sequence)->is_cancelled;
  erase(session, sequence);
  if (is_cancelled) run_cancels_of(now, session, sequence);
}

void Operations::erase(SessionId session, uint64_t sequence) {
  const auto of_session = entries_.find(session);
  const auto found = of_session->second.by_sequence.find(sequence);
  unregister(session, sequence, found->second);
  of_session->second.name_count -= found->second.names.size();
  of_session->second.by_sequence.erase(found);
  if (of_session->second.by_sequence.empty()) entries_.erase(of_session);
  if (!registry_.is_attached(session)) claims_.forget(session);
}

void Operations::unregister(SessionId session, uint64_t sequence, const Entry& entry) {
  if (entry.deadline != kNever) wait_deadlines_.erase({entry.deadline, {session, sequence}});
  parked_.remove(entry.awaited_key, {session, sequence});
}

// ---- Queued operations ----

const std::vector<std::string>* Operations::awaited_names(SessionId session, uint64_t sequence) const {
  const auto of_session = entries_.find(session);
  if (of_session == entries_.end()) return nullptr;
  const auto found = of_session->second.by_sequence.find(sequence);
  const bool waits = found != of_session->second.by_sequence.end() && found->second.stage == Stage::kQueued;
  return waits ? &found->second.names : nullptr;
}

void Operations::end_wait(SessionId session, uint64_t sequence) {
  ASSERT(awaited_names(session, sequence) != nullptr);
  erase(session, sequence);
}

// ---- Waiting operations ----

void Operations::resume(Instant now, SessionId session) {
  const auto found = entries_.find(session);
  if (found == entries_.end()) return;
  std::vector<uint64_t> waiting;
  for (const auto& [sequence, entry] : found->second.by_sequence) {
    if (entry.stage == Stage::kWaiting) waiting.push_back(sequence);
  }
  for (const uint64_t sequence : waiting) {
    Entry* const entry = find(session, sequence);
    if (entry != nullptr && entry->stage == Stage::kWaiting) continue_wait(now, session, sequence, *entry);
  }
}

void Operations::continue_wait(Instant now, SessionId session, uint64_t sequence, Entry& entry) {
  if (!registry_.is_attached_to(entry.stream, session)) {
    // The client was sent elsewhere or has a new incarnation. Its retry may rely on the registration, which stays.
    erase(session, sequence);
    return;
  }
  if (!backend_.is_readable()) {
    deferred_operations_.emplace_back(session, sequence);
    return;
  }
  WaitState state = entry.kind->wait_state(context_of(session, sequence, entry));
  if (!entry.has_stopped_waiting) {
    if (!state.is_satisfied && now < entry.deadline) {
      if (!state.is_registered) register_again(now, session, sequence, entry);
      return;
    }
    const std::optional<CommandBuilder> stop = entry.kind->stop_waiting(session);
    if (state.is_registered && stop) {
      entry.stage = Stage::kStoppingWait;
      const BackendRequestId request_id = entry.request_id = register_callback(session, sequence);
      // The operation's first command has used up its sequence number. This one does no harm if it is repeated.
      backend_.write(request_id, {.kind = CommandKind::kInternal}, stop->build());
      return;
    }
  }
  // The session already has what it waited for, so it must learn of that even if the registration has stayed.
  if (state.is_satisfied || entry.refusal.reason.empty()) {
    finish(now, session, sequence, std::move(state.response));
  } else {
    fail(now, session, sequence, entry.refusal);
  }
}

// The leader removes a registration whose caller may have left, and so does a cancelled attempt of the same operation.
void Operations::register_again(Instant now, SessionId session, uint64_t sequence, Entry& entry) {
  if (asks_of_moving_namespace(backend_.view(), *entry.request, entry.names))
    return fail(now, session, sequence, refusal_of(ErrorId::kNamespaceClosed));
  if (is_being_broken(backend_.view(), lease_of(session)))
    return fail(now, session, sequence, refusal_of(ErrorId::kTooManyRequests));
  REACHED(session_wait_registered_again);
  OperationContext context = context_of(session, sequence, entry);
  context.is_state_current = true;
  if (entry.deadline != kNever) context.wait_left = entry.deadline - now;
  const Plan plan = entry.kind->plan(context);
  if (const auto* refusal = std::get_if<Refusal>(&plan)) return fail(now, session, sequence, *refusal);
  entry.stage = Stage::kRegisteringAgain;
  const BackendRequestId request_id = entry.request_id = register_callback(session, sequence);
  backend_.write(request_id, {.kind = CommandKind::kInternal}, std::get<CommandBuilder>(plan).build());
}

void Operations::on_registered_again(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                                     const RequestResult& answer) {
  const bool is_applied = answer.kind == RequestResult::Kind::kApplied;
  if (entry.is_withdrawn || answer.kind == RequestResult::Kind::kUnknown) abandon_wait(session, entry);
  if (entry.is_withdrawn) {
    erase(session, sequence);
  } else if (!is_applied) {
    const bool is_refused = answer.kind == RequestResult::Kind::kRefused;
    fail(now, session, sequence, is_refused ? retryable_refusal_of(answer.reason) : kUnknownOutcome);
  } else if (answer.reply->error != ErrorId::kNone && answer.reply->error != ErrorId::kGuardFailed) {
    fail(now, session, sequence, refusal_of(answer.reply->error));
  } else {
    entry.stage = Stage::kWaiting;
    continue_wait(now, session, sequence, entry);
  }
}

void Operations::abandon_wait(SessionId session, const Entry& entry) {
  const std::optional<CommandBuilder> stop = entry.kind->stop_waiting(session);
  if (!stop) return;
  backend_.write(pending_.add([](Instant, BackendRequestId, const RequestResult&) {}), {.kind = CommandKind::kInternal},
                 stop->build());
}

// ---- Detached and ended sessions ----

void Operations::drop_parked(SessionId session) {
  const auto found = entries_.find(session);
  if (found == entries_.end()) return;
  std::vector<uint64_t> parked;
  for (const auto& [sequence, entry] : found->second.by_sequence) {
    if (entry.stage == Stage::kParked) parked.push_back(sequence);
  }
  for (const uint64_t sequence : parked) erase(session, sequence);
}

void Operations::forget_detached(SessionId session) {
  const auto of_session = entries_.find(session);
  if (of_session != entries_.end()) {
    std::erase_if(of_session->second.by_sequence, [&](const auto& each) {
      if (each.second.is_withdrawn) return false;
      unregister(session, each.first, each.second);
      of_session->second.name_count -= each.second.names.size();
      return true;
    });
    if (of_session->second.by_sequence.empty()) entries_.erase(of_session);
  }
  claims_.forget(session);
}

void Operations::end(SessionId session) {
  const auto of_session = entries_.find(session);
  if (of_session == entries_.end()) return;
  for (const auto& [sequence, entry] : of_session->second.by_sequence) unregister(session, sequence, entry);
  entries_.erase(of_session);
}

// ---- Timeouts and disconnected clients ----

void Operations::tick(Instant now) {
  while (!wait_deadlines_.empty() && wait_deadlines_.begin()->first <= now) {
    const auto [session, sequence] = wait_deadlines_.begin()->second;
    wait_deadlines_.erase(wait_deadlines_.begin());
    Entry& entry = *find(session, sequence);
    if (entry.stage == Stage::kQueued) {
      REACHED(session_wait_over);
      start_withdrawal(now, session, sequence, false);
    } else if (entry.stage == Stage::kWaiting) {
      continue_wait(now, session, sequence, entry);
    }
  }
  withdrawals_.tick(now);
}

Instant Operations::next_deadline() const {
  const Instant wait = wait_deadlines_.empty() ? kNever : wait_deadlines_.begin()->first;
  return std::min(wait, withdrawals_.next_deadline());
}

void Operations::withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence) {
  Entry* const entry = find(session, sequence);
  if (entry == nullptr || entry->stream != stream || entry->kind == nullptr || !entry->kind->may_wait()) return;
  entry->is_withdrawn = true;
  switch (entry->stage) {
    case Stage::kQueued:
      start_withdrawal(now, session, sequence, false);
      return;
    case Stage::kWaiting:
      abandon_wait(session, *entry);
      erase(session, sequence);
      return;
    case Stage::kDeferred:
    case Stage::kLoadingClaims:
    case Stage::kAwaitingReadRound:
    case Stage::kParked:
      drop(now, session, sequence);
      return;
    default:
      return;  // the command is in flight, and its result handler completes the withdrawal
  }
}

void Operations::start_withdrawal(Instant now, SessionId session, uint64_t sequence, bool may_be_in_flight) {
  const Entry& entry = *find(session, sequence);
  Withdrawal withdrawal{.session = session,
                        .sequence = sequence,
                        .incarnation = entry.incarnation,
                        .may_be_in_flight = may_be_in_flight,
                        .reports_timeout = !entry.is_withdrawn,
                        .claims = claims_.start_withdrawal(session, sequence, entry.names, may_be_in_flight)};
  erase(session, sequence);
  withdrawals_.start(now, std::move(withdrawal));
}

}  // namespace conclave::coordination
