#include "client/core/session_operations.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/mark.h"
#include "base/reasons.h"
#include "client/core/limits.h"
#include "conclave/reasons.h"

namespace conclave::client {
namespace {

using std::chrono::milliseconds;

// Servers deduplicate this many sequence numbers, so a request may be at most this far ahead of the oldest unanswered
// one.
using limits::kSequenceWindow;
// Each further window of refused operations waits one more retry delay, up to this many, so that they do not flood the
// server.
constexpr uint64_t kRetryDelaysMax = 10;
// An operation with an attempt in doubt keeps its number for at least this many refusals.
constexpr int kRefusalsInDoubt = 5;
// How long a caller waits for the answer to a cancel before it is told that the outcome is unknown.
constexpr Duration kCancelTimeout = milliseconds(2000);
// A server ends the stream of all sessions if a message exceeds 2 MiB. The rest is for the session's own fields.
constexpr size_t kOperationBytesMax = (size_t{2} << 20) - 1024;

// Serving a pool counts as joining the pool's group of workers.
bool is_join_request(const v1::SessionRequest& request) {
  return request.has_join() || request.has_serve();
}
bool is_leave_request(const v1::SessionRequest& request) {
  return request.has_leave() || request.has_stop_serving();
}
bool ends_claim(const v1::SessionRequest& request) {
  return request.has_release() || request.has_resign() || is_leave_request(request);
}
bool gives_back(const v1::SessionRequest& request) {
  return ends_claim(request) || request.has_cancel() || request.has_give_back() || request.has_done() ||
         request.has_failed() || request.has_postpone();
}

bool are_all_utf8(const auto& names) {
  return std::ranges::all_of(names, [](const std::string& name) { return is_utf8(name); });
}

}  // namespace

bool is_transient(std::string_view reason) {
  return conclave::reason::is_transient(reason);
}

// ---- Starting and sending operations ----

bool SessionOperations::are_names_unreserved(const Operation& operation, OperationId self) const {
  if (!operation.claims) return true;
  for (const std::string& name : operation.names) {
    const auto busy = reserved_names_.find(name);
    if (busy != reserved_names_.end() && busy->second != self) return false;
  }
  // Operations that wait for the same name reserve it in arrival order, so an earlier one goes first.
  for (const OperationId id : blocked_operations_) {
    if (id == self) return true;
    for (const std::string& name : operations_.at(id).names) {
      if (std::find(operation.names.begin(), operation.names.end(), name) != operation.names.end()) return false;
    }
  }
  return true;
}

// Returns whether the session holds or wants the name. A claim that is being withdrawn does not count.
bool SessionOperations::is_taken(const std::string& name) const {
  for (const OperationId id : blocked_operations_) {
    const std::vector<std::string>& names = operations_.at(id).names;
    if (std::ranges::find(names, name) != names.end()) return true;
  }
  const auto busy = reserved_names_.find(name);
  if (busy == reserved_names_.end()) return false;
  const auto found = operations_.find(busy->second);
  return found == operations_.end() || (found->second.cancel == 0 && !ends_claim(found->second.request));
}

OperationId SessionOperations::add(Instant now, Operation operation) {
  const OperationId id = ++last_operation_id_;
  Operation& added = operations_.emplace(id, std::move(operation)).first->second;
  if (session_status_.has_ended()) {
    finish_operation(now, id, Outcome::kLost, reason::kSessionExpired, "the session has ended");
    return id;
  }
  if (added.request.ByteSizeLong() > kOperationBytesMax) {
    finish_operation(now, id, Outcome::kRejected, reason::kInvalidRequest, "the request is too large");
    return id;
  }
  // A server cannot parse text that is not UTF-8, and would end the stream of all sessions at each attempt.
  const v1::Consume& consume = added.request.consume();
  if (!are_all_utf8(added.names) || !are_all_utf8(consume.queues()) || !is_utf8(consume.worker())) {
    finish_operation(now, id, Outcome::kRejected, reason::kInvalidName, "names must be valid UTF-8");
    return id;
  }
  if (!is_utf8(added.request.acquire().note())) {
    finish_operation(now, id, Outcome::kRejected, reason::kInvalidRequest, "the note must be valid UTF-8");
    return id;
  }
  if (added.claims && !are_names_unreserved(added, id)) {
    const auto is_in_use = [this](const std::string& name) { return is_taken(name); };
    if (added.request.acquire().try_() && std::ranges::any_of(added.names, is_in_use)) {
      finish_operation(now, id, Outcome::kRejected, reason::kWouldBlock,
                       "this session already holds or waits for the lock");
      return id;
    }
    if (std::ranges::any_of(added.names, is_in_use)) added.deadline = added.wait_until;
    added.stage = Stage::kBlocked;
    blocked_operations_.push_back(id);
    return id;
  }
  if (added.claims) {
    for (const std::string& name : added.names) reserved_names_[name] = id;
  }
  line_up(id);
  flush(now);
  return id;
}

OperationId SessionOperations::submit(Instant now, v1::SessionRequest request, std::vector<std::string> names,
                                      Instant deadline) {
  return add(now, {.request = std::move(request), .names = std::move(names), .deadline = deadline});
}

OperationId SessionOperations::claim(Instant now, v1::SessionRequest request, std::vector<std::string> names,
                                     Instant deadline, Instant answer_by) {
  return add(now, {.request = std::move(request),
                   .names = std::move(names),
                   .claims = true,
                   .deadline = std::max(deadline, answer_by),
                   .wait_until = deadline});
}

OperationId SessionOperations::serve(Instant now, v1::Serve serve) {
  const std::string name = worker_name(serve.pool(), serve.worker());
  v1::SessionRequest request;
  *request.mutable_serve() = std::move(serve);
  if (!held_tokens_.contains(name)) return join(now, std::move(request), name);
  // Mark the request as an update, so that it cannot take the worker's name back if another session has taken it over.
  request.mutable_serve()->set_update(true);
  return submit(now, std::move(request), {name});
}

OperationId SessionOperations::join(Instant now, v1::SessionRequest request, const std::string& name) {
  Operation operation{.request = std::move(request), .names = {name}};
  // A duplicate join is rejected, but a join that follows a pending leave or cancel waits for it.
  if (!session_status_.has_ended() && is_taken(name)) {
    const OperationId id = ++last_operation_id_;
    operations_.emplace(id, std::move(operation));
    finish_operation(now, id, Outcome::kRejected, reason::kAlreadyMember,
                     "the session has already joined under that name, or is waiting to join");
    return id;
  }
  operation.claims = true;
  return add(now, std::move(operation));
}

void SessionOperations::cancel(Instant now, OperationId id) {
  const auto found = operations_.find(id);
  if (found == operations_.end() || !found->second.claims || found->second.cancel != 0) return;
  begin_cancel(now, id, Outcome::kCancelled, reason::kCancelled);
}

void SessionOperations::begin_cancel(Instant now, OperationId id, Outcome outcome, std::string reason) {
  Operation& operation = operations_.at(id);
  // The operation was never sent, so it can end locally.
  if (operation.stage == Stage::kBlocked || operation.request.sequence() == 0) {
    finish_operation(now, id, outcome, std::move(reason));
    return;
  }
  operation.outcome_if_cancelled = outcome;
  operation.reason_if_cancelled = std::move(reason);
  operation.cancel_deadline = now + kCancelTimeout;
  Operation cancel;
  cancel.request.mutable_cancel()->set_operation(operation.request.sequence());
  if (is_join_request(operation.request)) {
    const std::optional<v1::Membership> membership = parse_member_name(operation.names.front());
    cancel.request.mutable_cancel()->add_names(membership->group());
    cancel.request.mutable_cancel()->set_member(membership->member());
  } else {
    for (const std::string& name : operation.names) cancel.request.mutable_cancel()->add_names(name);
  }
  cancel.names = operation.names;
  cancel.cancel_target = id;
  cancel.suppress_outcome = true;
  // The original request is never resent. The response to the cancel decides its outcome.
  unanswered_sequences_.erase(operation.request.sequence());
  operation.cancel = last_operation_id_ + 1;
  (void)add(now, std::move(cancel));
}

OperationId SessionOperations::release_claim(Instant now, const std::string& name, int64_t token,
                                             v1::SessionRequest request) {
  const auto held = held_tokens_.find(name);
  if (held != held_tokens_.end() && held->second == token) held_tokens_.erase(held);
  const OperationId id = submit(now, std::move(request), {name});
  // Keep the name reserved until the server has responded to the release.
  if (operations_.contains(id) && reserved_names_.contains(name) && !operations_.contains(reserved_names_.at(name)))
    reserved_names_[name] = id;
  return id;
}

void SessionOperations::release_orphaned_claim(Instant now, const std::string& name, int64_t token) {
  v1::SessionRequest request;
  request.mutable_release()->set_name(name);
  request.mutable_release()->set_token(token);
  reserved_names_.emplace(name, 0);
  const OperationId id = release_claim(now, name, token, std::move(request));
  const auto found = operations_.find(id);
  if (found != operations_.end()) found->second.suppress_outcome = true;
}

OperationId SessionOperations::transfer(Instant now, const std::string& name, int64_t token, int64_t to) {
  const bool held = holds(name, token);
  v1::SessionRequest request;
  request.mutable_transfer()->set_name(name);
  request.mutable_transfer()->set_token(token);
  request.mutable_transfer()->set_to(to);
  const OperationId id = release_claim(now, name, token, std::move(request));
  const auto found = operations_.find(id);
  if (found != operations_.end() && held) found->second.transferred_token = token;
  return id;
}

void SessionOperations::line_up(OperationId id) {
  const v1::SessionRequest& request = operations_.at(id).request;
  // Until a worker has stopped, each task that it returns is replaced, so that line may never be empty. It must not
  // overtake an earlier capacity.
  const bool stops = request.has_consume() && request.consume().capacity() == 0 && unnumbered_.empty();
  (stops || gives_back(request) ? giving_back_ : unnumbered_).push_back(id);
}

// Sends every request that is ready. Retries go first, because they have the lowest sequence numbers.
void SessionOperations::flush(Instant now) {
  if (!session_status_.attached || session_status_.has_ended()) return;
  for (const uint64_t sequence : unanswered_sequences_) {
    Operation& operation = operations_.at(operation_by_sequence_.at(sequence));
    if (operation.stage == Stage::kReadyToSend && operation.retry_at <= now && now < operation.deadline)
      send(operation);
  }
  while (!refused_.empty() && refused_.begin()->first.first <= now) {
    line_up(refused_.begin()->second);
    refused_.erase(refused_.begin());
  }
  while (!giving_back_.empty() || !unnumbered_.empty()) {
    if (!unanswered_sequences_.empty() && *unanswered_sequences_.begin() + kSequenceWindow <= last_sequence_ + 1) {
      REACHED(client_window_full);
      return;
    }
    std::deque<OperationId>& line = giving_back_.empty() ? unnumbered_ : giving_back_;
    const OperationId id = line.front();
    line.pop_front();
    const auto found = operations_.find(id);
    // If its time is up, the next tick ends it.
    if (found == operations_.end() || found->second.deadline <= now) continue;
    Operation& operation = found->second;
    operation.request.set_sequence(++last_sequence_);
    operation_by_sequence_[last_sequence_] = id;
    unanswered_sequences_.insert(last_sequence_);
    send(operation);
  }
}

void SessionOperations::send(Operation& operation) {
  // The session id may have changed since the operation was created.
  operation.request.set_session(session_status_.id);
  operation.request.set_again(operation.in_doubt);
  operation.in_doubt = true;
  operation.stage = Stage::kSent;
  outbox_.requests.push_back(operation.request);
}

// ---- Reconnecting ----

void SessionOperations::on_disconnected() {
  for (auto& [id, operation] : operations_) {
    if (operation.stage != Stage::kSent) continue;
    operation.stage = Stage::kReadyToSend;
    operation.retry_at = Instant::min();
  }
}

void SessionOperations::list_memberships(v1::AttachSession& attach) {
  listed_memberships_.clear();
  for (const auto& [name, token] : held_tokens_) {
    const std::optional<v1::Membership> membership = parse_member_name(name);
    if (!membership) continue;
    *attach.add_members() = *membership;
    listed_memberships_.insert(name);
  }
}

// The server's list is authoritative: it comes from a linearizable read that includes everything this client has seen.
void SessionOperations::reconcile(Instant now, const v1::SessionAttached& attached) {
  std::map<std::string, const v1::Claim*> listed;
  for (const v1::Claim& claim : attached.claims()) listed[claim.name()] = &claim;
  // A missing membership counts as lost only if the server supports groups and the attach request listed it.
  std::set<std::string> memberships;
  for (const v1::Membership& member : attached.members()) {
    memberships.insert(member_name(member.group(), member.member()));
  }
  std::vector<HeldClaim> lost;
  for (const auto& [name, token] : held_tokens_) {
    if (parse_member_name(name)) {
      const bool is_judged = attached.knows_members() && listed_memberships_.contains(name);
      if (is_judged && !memberships.contains(name)) lost.push_back({.name = name, .token = token});
      continue;
    }
    const auto claim = listed.find(name);
    if (claim == listed.end() || claim->second->token() != token) lost.push_back({.name = name, .token = token});
  }
  for (const HeldClaim& claim : lost) {
    REACHED(client_claim_lost_while_away);
    held_tokens_.erase(claim.name);
    outbox_.events.emplace_back(ClaimLost{.name = claim.name, .token = claim.token});
    unreserve_names(now, {claim.name}, 0);
  }
  for (auto& [id, operation] : operations_) {
    if (operation.transferred_token == 0) continue;
    const auto claim = listed.find(operation.names[0]);
    if (claim != listed.end() && claim->second->token() == operation.transferred_token) continue;
    // Keep a more specific reason if the server has already sent one.
    if (!operation.lost) operation.lost = ClaimLost{.name = operation.names[0], .token = operation.transferred_token};
  }
  std::vector<OperationId> in_line;
  for (const auto& [id, operation] : operations_) {
    if (operation.stage == Stage::kQueuedAtServer) in_line.push_back(id);
  }
  for (const OperationId id : in_line) {
    Operation& operation = operations_.at(id);
    if (is_join_request(operation.request)) {
      if (operation.cancel != 0) continue;
      // The last server may have proposed it when the name became free.
      operation.in_doubt = true;
      reset_sequence(operation);
      line_up(id);
      continue;
    }
    bool all_claims_exist = true;
    for (const std::string& name : operation.names) {
      const auto claim = listed.find(name);
      if (claim == listed.end()) {
        all_claims_exist = false;
      } else if (claim->second->granted()) {
        operation.granted[name] = claim->second->token();
      }
    }
    if (operation.cancel != 0) continue;
    if (all_claims_exist) {
      finish_if_all_granted(now, id);
    } else {
      REACHED(client_wait_lost_while_away);
      finish_as_lost(now, id);
    }
  }
  // Release orphaned claims, which were left by operations that ended with an unknown outcome.
  for (const auto& [name, claim] : listed) {
    if (claim->token() != 0 && !reserved_names_.contains(name)) {
      REACHED(client_orphan_released);
      release_orphaned_claim(now, name, claim->token());
    }
  }
}

// ---- Responses ----

void SessionOperations::on_response(Instant now, const v1::SessionResponse& response) {
  using ResponseKind = v1::SessionResponse::WhatCase;
  switch (response.what_case()) {
    case ResponseKind::kClaimed:
      on_claimed(now, response.sequence(), response.claimed());
      return;
    case ResponseKind::kJoined:
      on_joined(now, response.sequence(), response.joined());
      return;
    case ResponseKind::kReplaced:
      on_replaced(now, response.replaced());
      return;
    case ResponseKind::kCancelled:
      on_cancelled(now, response.sequence());
      return;
    case ResponseKind::kReleased:
      on_done(now, response.sequence(), response.released().held());
      return;
    case ResponseKind::kEnqueued:
      if (const OperationId id = find_by_sequence(response.sequence()); id != 0) {
        for (const int result : response.enqueued().results())
          operations_.at(id).enqueue_results.push_back(static_cast<v1::EnqueueResult>(result));
      }
      on_done(now, response.sequence(), true);
      return;
    case ResponseKind::kGranted:
      on_granted(now, response.granted().name(), response.granted().token());
      return;
    case ResponseKind::kLost:
      on_lost(now, response.lost());
      return;
    case ResponseKind::kReleaseRequested: {
      const v1::ReleaseRequested& wanted = response.release_requested();
      if (!holds(wanted.name(), wanted.token())) return;
      outbox_.events.emplace_back(ReleaseWanted{.name = wanted.name(), .token = wanted.token(), .note = wanted.note()});
      return;
    }
    default:
      // Any other response to an operation means success. Unknown notifications come from a newer server and are
      // ignored.
      if (response.sequence() != 0) on_done(now, response.sequence(), true);
      return;
  }
}

bool SessionOperations::on_error(Instant now, uint64_t sequence, const v1::Error& error) {
  const std::string& reason = error.reason();
  const OperationId id = find_by_sequence(sequence);
  if (id == 0) return false;
  Operation& operation = operations_.at(id);
  // For an operation that is being cancelled, only the response to the cancel counts.
  if (operation.cancel != 0) return false;
  if (is_transient(reason)) {
    // This attempt had no effect, but an earlier attempt may still be in flight.
    operation.in_doubt = operation.request.again();
    if (overtaken_.operation == id) overtaken_ = {};
    operation.refusal_reason = reason;
    operation.refusal_message = error.message();
    retry_later(now, id);
    flush(now);
    return false;
  }
  if (conclave::reason::is_detaching(reason)) {
    REACHED(client_operation_unknown);
    // A waiting join was no longer in doubt, but its server has proposed it since.
    operation.in_doubt = true;
    operation.stage = Stage::kReadyToSend;
    operation.retry_at = Instant::min();
    unanswered_sequences_.insert(sequence);
    return true;
  }
  if (reason == reason::kNotMember && is_leave_request(operation.request)) {
    on_done(now, sequence, false);
  } else if (reason == reason::kNotMember && operation.stage == Stage::kQueuedAtServer) {
    // The join has waited so long that its sequence number left the server's deduplication window.
    REACHED(client_join_anew);
    reset_sequence(operation);
    line_up(id);
    flush(now);
  } else if (reason == reason::kClaimLost) {
    finish_operation(now, id, Outcome::kLost, reason, error.message());
  } else if (operation.cancel_target != 0) {
    // A cancel should never be rejected. If it is, the claim is removed when the session ends.
    finish_operation(now, id, Outcome::kUnknown, reason, error.message());
  } else {
    finish_operation(now, id, Outcome::kRejected, reason, error.message());
  }
  return false;
}

// A number that stays unanswered soon holds up the whole session, so a refused operation keeps it only while it must.
void SessionOperations::retry_later(Instant now, OperationId id) {
  Operation& operation = operations_.at(id);
  const bool is_giving_back = gives_back(operation.request);
  // Without a quorum, no other operation would pass either.
  bool keeps_number = operation.refusal_reason == reason::kNoQuorum;
  if (!keeps_number && operation.in_doubt) {
    keeps_number = ++operation.refusals_in_doubt < kRefusalsInDoubt ||
                   operation.request.sequence() + kSequenceWindow / 2 > last_sequence_;
    // Only giving back does no harm if it takes effect twice.
    if (!keeps_number && !is_giving_back) {
      REACHED(client_gave_up_in_doubt);
      operation.stage = Stage::kReadyToSend;
      if (operation.claims) return begin_cancel(now, id, Outcome::kNotApplied, operation.refusal_reason);
      return finish_operation(now, id, Outcome::kUnknown, operation.refusal_reason, operation.refusal_message);
    }
  }
  const uint64_t delays = keeps_number || is_giving_back ? 1 : 1 + refused_.size() / kSequenceWindow;
  Instant retry_at = now + kSessionRetryDelay * static_cast<int64_t>(std::min(delays, kRetryDelaysMax));
  // Another attempt could not be answered in time, and would only make the outcome unknown.
  if (operation.deadline != kNever && retry_at + kSessionRetryDelay > operation.deadline) {
    retry_at = std::max(retry_at, operation.deadline);
  }
  if (!keeps_number) return rest(id, retry_at);
  operation.stage = Stage::kReadyToSend;
  operation.retry_at = retry_at;
  // A waiting join or claim had been answered before.
  unanswered_sequences_.insert(operation.request.sequence());
}

// Takes the operation's number away, and lets it wait for a new one from `until` on.
void SessionOperations::rest(OperationId id, Instant until) {
  Operation& operation = operations_.at(id);
  reset_sequence(operation);
  operation.retry_at = until;
  operation.refusal_number = ++last_refusal_number_;
  refused_.emplace(std::pair(until, operation.refusal_number), id);
}

void SessionOperations::on_claimed(Instant now, uint64_t sequence, const v1::Claimed& claimed) {
  const OperationId id = find_by_sequence(sequence);
  if (id == 0) return;
  Operation& operation = operations_.at(id);
  if (!operation.claims || operation.cancel != 0) return;
  operation.in_doubt = false;
  operation.refusal_reason.clear();
  unanswered_sequences_.erase(sequence);
  operation.stage = Stage::kQueuedAtServer;
  operation.deadline = operation.wait_until;
  bool lost = false;
  for (const v1::ClaimState& state : claimed.claims()) {
    if (state.granted()) operation.granted[state.name()] = state.token();
    lost = lost || (state.token() == 0 && operation.request.has_acquire());
  }
  if (lost) {
    finish_as_lost(now, id);
  } else {
    finish_if_all_granted(now, id);
  }
  flush(now);
}

void SessionOperations::on_joined(Instant now, uint64_t sequence, const v1::Joined& joined) {
  const OperationId id = find_by_sequence(sequence);
  if (id == 0) return;
  Operation& operation = operations_.at(id);
  if (!operation.claims) return on_done(now, sequence, true);
  if (operation.cancel != 0) return;
  operation.in_doubt = false;
  operation.refusal_reason.clear();
  unanswered_sequences_.erase(sequence);
  operation.stage = Stage::kQueuedAtServer;
  if (!joined.waits()) {
    operation.granted[operation.names[0]] = joined.revision();
    finish_if_all_granted(now, id);
  }
  flush(now);
}

// Prepares an operation that has had no effect to be sent again with a new sequence number.
void SessionOperations::reset_sequence(Operation& operation) {
  operation_by_sequence_.erase(operation.request.sequence());
  unanswered_sequences_.erase(operation.request.sequence());
  operation.request.clear_sequence();
  operation.stage = Stage::kReadyToSend;
}

void SessionOperations::on_replaced(Instant now, const v1::Replaced& replaced) {
  const std::string name = member_name(replaced.group(), replaced.member());
  const auto held = held_tokens_.find(name);
  if (held == held_tokens_.end()) return;
  const int64_t token = held->second;
  held_tokens_.erase(held);
  outbox_.events.emplace_back(ClaimLost{.name = name, .token = token, .by = replaced.by()});
  unreserve_names(now, {name}, 0);
}

void SessionOperations::finish_if_all_granted(Instant now, OperationId id) {
  Operation& operation = operations_.at(id);
  if (operation.granted.size() < operation.names.size()) return;
  for (const auto& [name, token] : operation.granted) held_tokens_[name] = token;
  finish_operation(now, id, Outcome::kDone);
}

// Fails a waiting operation that has lost one of its claims, and withdraws its other claims.
void SessionOperations::finish_as_lost(Instant now, OperationId id) {
  Operation& operation = operations_.at(id);
  operation.granted.clear();
  if (operation.names.size() > 1) {
    begin_cancel(now, id, Outcome::kLost, reason::kClaimLost);
  } else {
    finish_operation(now, id, Outcome::kLost, reason::kClaimLost, "the claim was removed while it was waiting");
  }
}

void SessionOperations::on_granted(Instant now, const std::string& name, int64_t token) {
  const auto busy = reserved_names_.find(name);
  if (busy == reserved_names_.end()) return;
  const auto found = operations_.find(busy->second);
  if (found == operations_.end() || found->second.stage != Stage::kQueuedAtServer || found->second.cancel != 0) return;
  found->second.granted[name] = token;
  finish_if_all_granted(now, found->first);
}

void SessionOperations::on_lost(Instant now, const v1::Lost& lost) {
  const auto held = held_tokens_.find(lost.name());
  if (held != held_tokens_.end() && held->second == lost.token()) {
    held_tokens_.erase(held);
    outbox_.events.emplace_back(
        ClaimLost{.name = lost.name(), .token = lost.token(), .reason = lost.reason(), .note = lost.note()});
    unreserve_names(now, {lost.name()}, 0);
    return;
  }
  const auto busy = reserved_names_.find(lost.name());
  if (busy == reserved_names_.end()) return;
  const auto found = operations_.find(busy->second);
  // A lost candidacy has token zero, which must not be mistaken for a pending transfer.
  if (found != operations_.end() && lost.token() != 0 && found->second.transferred_token == lost.token()) {
    found->second.lost =
        ClaimLost{.name = lost.name(), .token = lost.token(), .reason = lost.reason(), .note = lost.note()};
    return;
  }
  if (found == operations_.end() || found->second.stage != Stage::kQueuedAtServer || found->second.cancel != 0) return;
  finish_as_lost(now, found->first);
}

void SessionOperations::on_cancelled(Instant now, uint64_t sequence) {
  const OperationId id = find_by_sequence(sequence);
  if (id == 0 || operations_.at(id).cancel_target == 0) return;
  const OperationId cancel_target = operations_.at(id).cancel_target;
  finish_operation(now, id, Outcome::kDone);
  const auto found = operations_.find(cancel_target);
  if (found == operations_.end()) return;
  finish_operation(now, cancel_target, found->second.outcome_if_cancelled, found->second.reason_if_cancelled);
}

void SessionOperations::on_done(Instant now, uint64_t sequence, bool was_held) {
  const OperationId id = find_by_sequence(sequence);
  if (id == 0 || operations_.at(id).claims || operations_.at(id).cancel_target != 0) return;
  finish_operation(now, id, Outcome::kDone, {}, {}, was_held);
}

void SessionOperations::finish_operation(Instant now, OperationId id, Outcome outcome, std::string reason,
                                         std::string message, bool was_held) {
  const auto found = operations_.find(id);
  Operation operation = std::move(found->second);
  operations_.erase(found);
  if (operation.stage == Stage::kBlocked) std::erase(blocked_operations_, id);
  refused_.erase({operation.retry_at, operation.refusal_number});
  if (operation.request.sequence() != 0) {
    unanswered_sequences_.erase(operation.request.sequence());
    operation_by_sequence_.erase(operation.request.sequence());
  }
  OperationEnded ended{.operation = id,
                       .outcome = outcome,
                       .reason = std::move(reason),
                       .message = std::move(message),
                       .was_held = was_held,
                       .enqueue_results = std::move(operation.enqueue_results)};
  if (operation.claims && outcome == Outcome::kDone) {
    for (const std::string& name : operation.names) {
      ended.claims.push_back({.name = name, .token = operation.granted.at(name)});
    }
  }
  report_outcome(operation, std::move(ended));
  if (session_status_.has_ended()) return;
  // The names stay reserved after a grant, and after a refused transfer.
  bool keeps = operation.claims && outcome == Outcome::kDone;
  if (operation.transferred_token != 0 && outcome == Outcome::kUnknown) {
    // The transfer may still take effect, so the term is over. The release frees the election if it never does.
    release_orphaned_claim(now, operation.names[0], operation.transferred_token);
  } else if (operation.transferred_token != 0 && outcome != Outcome::kDone) {
    if (operation.lost) {
      outbox_.events.emplace_back(*operation.lost);
    } else {
      keeps = true;
      held_tokens_[operation.names[0]] = operation.transferred_token;
      reserved_names_[operation.names[0]] = 0;
    }
  }
  if (!keeps) unreserve_names(now, operation.names, id);
  flush(now);
}

void SessionOperations::report_outcome(Operation& operation, OperationEnded ended) {
  if (operation.suppress_outcome) return;
  operation.suppress_outcome = true;
  outbox_.events.emplace_back(std::move(ended));
}

void SessionOperations::unreserve_names(Instant now, const std::vector<std::string>& names, OperationId of) {
  for (const std::string& name : names) {
    const auto busy = reserved_names_.find(name);
    if (busy == reserved_names_.end()) continue;
    // Leave the name reserved if another operation has taken it over.
    if (of != 0 ? busy->second == of : !operations_.contains(busy->second)) reserved_names_.erase(busy);
  }
  start_unblocked_operations(now);
}

void SessionOperations::start_unblocked_operations(Instant now) {
  for (size_t i = 0; i < blocked_operations_.size();) {
    const OperationId id = blocked_operations_[i];
    Operation& operation = operations_.at(id);
    if (!are_names_unreserved(operation, id)) {
      ++i;
      continue;
    }
    blocked_operations_.erase(blocked_operations_.begin() + static_cast<std::ptrdiff_t>(i));
    operation.stage = Stage::kReadyToSend;
    for (const std::string& name : operation.names) reserved_names_[name] = id;
    line_up(id);
  }
  flush(now);
}

void SessionOperations::end_all(const std::string& why, bool confirmed) {
  held_tokens_.clear();
  reserved_names_.clear();
  blocked_operations_.clear();
  giving_back_.clear();
  unnumbered_.clear();
  refused_.clear();
  operation_by_sequence_.clear();
  unanswered_sequences_.clear();
  for (auto& [id, operation] : std::exchange(operations_, {})) {
    OperationEnded ended{.operation = id, .reason = why};
    if (ends_claim(operation.request)) {
      // The claim is gone either way, but it may be unknown whether the release or the session's end removed it.
      ended.outcome = operation.in_doubt ? Outcome::kUnknown : Outcome::kLost;
    } else if (operation.request.sequence() == 0 && (operation.claims || !operation.in_doubt)) {
      ended.outcome = Outcome::kNotApplied;
    } else if (!operation.claims && operation.in_doubt) {
      ended.outcome = Outcome::kUnknown;
    } else if (operation.claims && operation.cancel != 0) {
      // Unless a server has confirmed the expiry, a request in flight may still be applied.
      ended.outcome = confirmed ? operation.outcome_if_cancelled : Outcome::kUnknown;
      ended.reason = operation.reason_if_cancelled;
    } else {
      ended.outcome = Outcome::kLost;
    }
    report_outcome(operation, std::move(ended));
  }
}

// ---- Timeouts ----

// TIMED_OUT means that a wait was too long. An operation that never came to wait reports what kept it from that.
void SessionOperations::time_out(Instant now, OperationId id) {
  Operation& operation = operations_.at(id);
  const bool was_refused = !operation.refusal_reason.empty();
  const bool is_wait = operation.claims && !operation.request.acquire().try_();
  const bool had_no_effect = operation.stage == Stage::kReadyToSend && !operation.in_doubt;
  std::string reason = was_refused ? operation.refusal_reason : is_wait ? reason::kTimedOut : reason::kNoServer;
  std::string message = was_refused ? operation.refusal_message : "no server answered in time";
  if (had_no_effect && (was_refused || !is_wait)) {
    finish_operation(now, id, Outcome::kNotApplied, std::move(reason), std::move(message));
  } else if (operation.claims) {
    REACHED(client_acquire_timed_out);
    begin_cancel(now, id, Outcome::kNotApplied, std::move(reason));
  } else {
    // Its number would soon hold up the whole session, and with it every release.
    finish_operation(now, id, Outcome::kUnknown, reason::kUnknownOutcome,
                     "the request may or may not take effect: " + message);
  }
}

OperationId SessionOperations::oldest_giving_back() const {
  for (const uint64_t sequence : unanswered_sequences_) {
    if (const OperationId id = operation_by_sequence_.at(sequence); gives_back(operations_.at(id).request)) return id;
  }
  return giving_back_.empty() ? 0 : giving_back_.front();
}

bool SessionOperations::is_release_stuck(Instant now, Duration ttl) {
  const OperationId oldest = oldest_giving_back();
  if (oldest != overtaken_.operation) overtaken_ = {.operation = oldest, .since = now};
  return oldest != 0 && ++overtaken_.renewals >= limits::kStuckReleaseRenewals && now >= overtaken_.since + ttl;
}

void SessionOperations::tick(Instant now) {
  std::vector<OperationId> late;
  for (const auto& [id, operation] : operations_) {
    if (operation.cancel == 0 && operation.deadline <= now) late.push_back(id);
  }
  for (const OperationId id : late) time_out(now, id);
  for (auto& [id, operation] : operations_) {
    if (operation.cancel == 0 || operation.cancel_deadline > now || operation.suppress_outcome) continue;
    REACHED(client_cancel_unanswered);
    operation.cancel_deadline = kNever;
    report_outcome(
        operation,
        {.operation = id,
         .outcome = Outcome::kUnknown,
         .reason = operation.reason_if_cancelled,
         .message = "no server responded; the claim is withdrawn as soon as one does, or when the session ends"});
  }
  flush(now);
}

Instant SessionOperations::next_deadline() const {
  Instant next = kNever;
  for (const auto& [id, operation] : operations_) {
    if (operation.cancel == 0) {
      next = std::min(next, operation.deadline);
    } else if (!operation.suppress_outcome) {
      next = std::min(next, operation.cancel_deadline);
    }
  }
  if (!session_status_.attached) return next;
  for (const uint64_t sequence : unanswered_sequences_) {
    const Operation& operation = operations_.at(operation_by_sequence_.at(sequence));
    if (operation.stage == Stage::kReadyToSend && operation.retry_at != Instant::min())
      next = std::min(next, operation.retry_at);
  }
  return refused_.empty() ? next : std::min(next, refused_.begin()->first.first);
}

}  // namespace conclave::client
