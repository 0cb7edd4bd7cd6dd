// Drives each session operation from its request to its response. The logic of each kind is in operation.h.
//
// Every command carries the session, incarnation and sequence number, so it takes effect at most once. A retried
// operation may still be in flight on another server. Before refusing one, we therefore commit an empty command that
// uses up its sequence number. See "No operation twice" in docs/internals/coordination.md.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "coordination/common/stream_registry.h"
#include "coordination/session/operation.h"
#include "coordination/session/parked_operations.h"
#include "coordination/session/pending_requests.h"
#include "coordination/session/withdrawals.h"

namespace conclave::coordination {

// The interface through which Operations reads and withdraws the claims of sessions.
class ClaimTracker {
 public:
  virtual ~ClaimTracker() = default;
  [[nodiscard]] virtual size_t count_of(SessionId session) const = 0;
  [[nodiscard]] virtual bool has_all_claims(SessionId session, const std::vector<std::string>& names) const = 0;
  // Builds the response for a client that repeats a request while its claim is queued.
  [[nodiscard]] virtual v1::SessionResponse claim_state_response(SessionId session,
                                                                 const std::vector<std::string>& names) const = 0;
  // Appends deletions for everything that the cancelled operation may have created.
  virtual void erase(SessionId session, const v1::Cancel& cancel, CommandBuilder& command) const = 0;
  // Stops tracking the claims that the Cancel has deleted. Those that are not known to be the cancelled operation's are
  // reported as lost.
  virtual void forget_cancelled_claims(SessionId session, const v1::Cancel& cancel) = 0;
  // Called when the session is no longer attached to this server.
  virtual void forget(SessionId session) = 0;
  // Stops tracking the operation's claims and returns an object that deletes them. Set `may_be_in_flight` if the
  // operation's command could still be applied.
  [[nodiscard]] virtual std::unique_ptr<AbandonedClaims> start_withdrawal(SessionId session, uint64_t sequence,
                                                                          const std::vector<std::string>& names,
                                                                          bool may_be_in_flight) = 0;
  // Loads the session's claims from the keyspace and then calls `callback`.
  virtual void list(Instant now, SessionId session, std::move_only_function<void(Instant now)> callback) = 0;
};

class Operations {
 public:
  struct Options {
    // Limits a session's operations in flight. A correct client never exceeds kSessionDedupWindow.
    size_t per_session_max = 64;
    size_t claims_per_session_max = 4000;
  };
  using RequestKind = v1::SessionRequest::WhatCase;

  Operations(const Options& options, SessionsBackend& backend, PendingRequests& pending, StreamRegistry& registry,
             ClaimTracker& claims)
      : options_(options), backend_(backend), pending_(pending), registry_(registry), claims_(claims) {}
  void add(RequestKind what, std::unique_ptr<Operation> kind) { handlers_[what] = std::move(kind); }

  // The request's session must be attached to `stream`.
  void submit(Instant now, StreamId stream, v1::SessionRequest&& request);
  // Removes the operation's waiting claims because its client has disconnected.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // Returns the names that the operation is queued for, or null if it is not queued.
  [[nodiscard]] const std::vector<std::string>* awaited_names(SessionId session, uint64_t sequence) const;
  // Forgets a queued operation after its client has been notified of the grant or loss.
  void end_wait(SessionId session, uint64_t sequence);

  // Makes the session's operations that are Waiting look at the state again.
  void resume(Instant now, SessionId session);

  // Forgets the operations of a session that has left this server, except those that still have to be withdrawn.
  void forget_detached(SessionId session);
  // Drops the session's parked operations after a new incarnation attached. The client resends the ones it still wants.
  void drop_parked(SessionId session);
  void end(SessionId session);

  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Operations that read keys are deferred while a large entry is being applied.
  [[nodiscard]] bool has_deferred() const { return !deferred_operations_.empty(); }
  void run_deferred(Instant now);

  [[nodiscard]] ParkedOperations& parked() { return parked_; }
  // Runs the operations that are parked on these keys again.
  void wake(Instant now, const std::vector<std::string>& keys);

 private:
  enum class Stage : uint8_t {
    kDeferred,  // waits until a large entry has been applied
    kLoadingClaims,
    kAwaitingReadRound,     // waits for a linearizable read round
    kWrite,                 // waits for its command to be applied
    kFencingBeforeRefusal,  // waits for an empty command to fence earlier attempts, and is then refused
    kParked,                // waits for a key to be deleted
    kQueued,                // waits for its claims to be granted
    kWaiting,               // waits until Operation::wait_state() is satisfied, or its time is up
    kRegisteringAgain,      // waits for the command that restores its registration
    kStoppingWait,          // waits for the command that removes its registration
    // Only a Cancel goes through the remaining stages.
    kAwaitingCancelledOperation,  // waits for the result of the cancelled operation's command
    kFencingCancelledOperation,   // waits for an empty command to use up the cancelled operation's sequence number
    kDeletingClaims               // waits for its own command, which deletes what that operation created
  };
  struct Entry {
    Operation* kind = nullptr;                    // null for a Cancel
    std::unique_ptr<v1::SessionRequest> request;  // freed once the claim is queued
    StreamId stream = 0;
    Stage stage = Stage::kDeferred;
    std::vector<std::string> names;
    BackendRequestId request_id = 0;  // the pending request to the replica; results of earlier requests are ignored
    bool is_state_current = false;
    bool are_claims_loaded = false;
    uint32_t conflicts = 0;
    Instant deadline = kNever;
    bool is_cancelled = false;  // a Cancel is waiting for this operation's result
    bool is_withdrawn = false;  // the client has disconnected
    bool has_stopped_waiting = false;
    bool has_decision = false;  // the proposed command carries one of the leader
    uint64_t incarnation = 0;  // the incarnation in the proposed command
    Refusal refusal;
    std::unique_ptr<DetailedRefusal> detailed_refusal;  // owns the message of `refusal`, unless that is a constant
    std::string awaited_key;  // the key whose deletion the operation waits for; empty if it was never parked
  };

  struct SessionEntries {
    std::map<uint64_t, Entry> by_sequence;
    size_t name_count = 0;  // of all these entries
  };

  [[nodiscard]] Entry* find(SessionId session, uint64_t sequence);
  [[nodiscard]] OperationContext context_of(SessionId session, uint64_t sequence, const Entry& entry) const;
  [[nodiscard]] bool has_other_claims_in_flight(SessionId session, uint64_t sequence) const;
  [[nodiscard]] bool has_room_for_claims(SessionId session, size_t added) const;
  void run(Instant now, SessionId session, uint64_t sequence);
  void start_read_round(SessionId session, uint64_t sequence, Entry& entry);
  void run_cancel(Instant now, SessionId session, uint64_t sequence, Entry& entry);
  void run_cancels_of(Instant now, SessionId session, uint64_t target);
  void propose_claim_deletion(Instant now, SessionId session, uint64_t sequence, Entry& entry);

  [[nodiscard]] BackendRequestId register_callback(SessionId session, uint64_t sequence,
                                                   std::function<void(const RequestResult&)> on_finished = {});
  // Proposes the command under `as_sequence`, or under the operation's own sequence number if that is zero. Drops the
  // operation instead if the session has left the stream that brought it.
  void propose_command(Instant now, SessionId session, uint64_t sequence, Entry& entry, Stage stage,
                       const CommandBuilder& command, uint64_t as_sequence = 0, LeadersPart leaders_part = {});
  void refuse_without_proposing(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                                const Refusal& refusal);

  void on_answer(Instant now, SessionId session, uint64_t sequence, BackendRequestId request_id,
                 const RequestResult& answer);
  void on_written(Instant now, SessionId session, uint64_t sequence, Entry& entry, const keyspace::Reply& reply);
  void on_write_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                       std::optional<keyspace::ErrorId> reason);
  void on_entry_rejected(Instant now, SessionId session, uint64_t sequence, Entry& entry, keyspace::ErrorId error);
  void on_applied(Instant now, SessionId session, uint64_t sequence, Entry& entry, bool repeated);
  void on_guard_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry, uint64_t guard);

  void continue_wait(Instant now, SessionId session, uint64_t sequence, Entry& entry);
  void register_again(Instant now, SessionId session, uint64_t sequence, Entry& entry);
  void on_registered_again(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                           const RequestResult& answer);
  // Removes the registration of an operation whose client no longer waits. Nobody needs the result.
  void abandon_wait(SessionId session, const Entry& entry);

  // The next five functions destroy the operation's Entry, so references to it become invalid.
  void finish(Instant now, SessionId session, uint64_t sequence, v1::SessionResponse&& response);
  void fail(Instant now, SessionId session, uint64_t sequence, const Refusal& refusal);
  void fail_cancelled(Instant now, SessionId session, uint64_t sequence);
  void drop(Instant now, SessionId session, uint64_t sequence);  // sends no response
  void erase(SessionId session, uint64_t sequence);
  void park(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Parked& parked);
  // Removes the operation's timeout and parking slot. Call this before erasing its Entry.
  void unregister(SessionId session, uint64_t sequence, const Entry& entry);

  void start_withdrawal(Instant now, SessionId session, uint64_t sequence, bool may_be_in_flight);

  const Options options_;
  SessionsBackend& backend_;
  PendingRequests& pending_;
  StreamRegistry& registry_;
  ClaimTracker& claims_;
  std::map<RequestKind, std::unique_ptr<Operation>> handlers_;
  std::unordered_map<SessionId, SessionEntries> entries_;
  std::deque<std::pair<SessionId, uint64_t>> deferred_operations_;
  std::set<std::pair<Instant, std::pair<SessionId, uint64_t>>> wait_deadlines_;  // of queued and waiting operations
  ParkedOperations parked_;
  Withdrawals withdrawals_{backend_, pending_, registry_};
};

}  // namespace conclave::coordination
