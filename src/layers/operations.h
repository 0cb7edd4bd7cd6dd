// Drives each session operation from its request to its response. The logic of each kind is in operation.h.
//
// Every command carries the session, incarnation and sequence number, so it takes effect at most once. A retried
// operation may still be in flight on another server. Before refusing one, we therefore commit an empty command that
// uses up its sequence number. See "No operation twice" in docs/internals/layers.md.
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

#include "layers/asked.h"
#include "layers/operation.h"
#include "layers/parked_operations.h"
#include "layers/speakers.h"
#include "layers/withdrawals.h"

namespace conclave::layers {

// The interface through which Operations reads and withdraws the claims of sessions.
class InLine {
 public:
  virtual ~InLine() = default;
  [[nodiscard]] virtual size_t count_of(SessionId session) const = 0;
  [[nodiscard]] virtual bool has_all(SessionId session, const std::vector<std::string>& names) const = 0;
  // Builds the response for a client that repeats a request while its claim is queued.
  [[nodiscard]] virtual v1::SessionResponse state_of(SessionId session,
                                                     const std::vector<std::string>& names) const = 0;
  // Appends deletions for everything that the cancelled operation may have created.
  virtual void erase(SessionId session, const v1::Cancel& cancel, CommandBuilder& command) const = 0;
  // Stops tracking those of the named claims that no longer exist.
  virtual void forget_ended(SessionId session, const std::vector<std::string>& names) = 0;
  // Called when the session is no longer attached to this server.
  virtual void forget(SessionId session) = 0;
  // Stops tracking the operation's claims and returns an object that deletes them. Set `may_be_in_flight` if the
  // operation's command could still be applied.
  [[nodiscard]] virtual std::unique_ptr<Remains> take_back(SessionId session, uint64_t sequence,
                                                           const std::vector<std::string>& names, bool may_happen) = 0;
  // Loads the session's claims from the keyspace and then calls `then`.
  virtual void list(Instant now, SessionId session, std::move_only_function<void(Instant now)> then) = 0;
};

class Operations {
 public:
  struct Options {
    // Limits a session's operations in flight. A correct client never exceeds kSessionWindow.
    size_t per_session_max = 64;
    size_t in_line_max = 1024;
  };
  using What = v1::SessionRequest::WhatCase;

  Operations(const Options& options, SessionsWorld& world, Asked& asked, Speakers& speakers, InLine& line)
      : options_(options), world_(world), asked_(asked), speakers_(speakers), line_(line) {}
  void add(What what, std::unique_ptr<Operation> kind) { kinds_[what] = std::move(kind); }

  // The request's session must be attached to `stream`.
  void ask(Instant now, StreamId stream, const v1::SessionRequest& request);
  // Removes the operation's waiting claims because its client has disconnected.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // Returns the names that the operation is queued for, or null if it is not queued.
  [[nodiscard]] const std::vector<std::string>* waits_for(SessionId session, uint64_t sequence) const;
  // Forgets a queued operation after its client has been notified of the grant or loss.
  void end_wait(SessionId session, uint64_t sequence);

  // Forgets the operations of a session that has left this server, except those that still have to be withdrawn.
  void forget_unheard(SessionId session);
  // Drops the session's parked operations after a new incarnation attached. The client resends the ones it still wants.
  void drop_parked(SessionId session);
  void end(SessionId session);

  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Operations that read keys are deferred while a large entry is being applied.
  [[nodiscard]] bool has_unsettled() const { return !unsettled_.empty(); }
  void run_settled(Instant now);

  [[nodiscard]] ParkedOperations& parked() { return parked_; }
  // Runs the operations that are parked on these keys again.
  void wake(Instant now, const std::vector<std::string>& keys);

 private:
  enum class Stage : uint8_t {
    kSettle,  // waits until a large entry has been applied
    kList,
    kProve,   // waits for a linearizable read round
    kWrite,   // waits for its command to be applied
    kRefuse,  // waits for an empty command to use up its sequence number, and is then refused
    kParked,  // waits for a key to be deleted
    kInLine,  // waits for its claims to be granted
    // Only a Cancel goes through the remaining stages.
    kTarget,  // waits for the result of the cancelled operation's command
    kMark,    // waits for an empty command to use up the cancelled operation's sequence number
    kErase    // waits for the cancelled operation's claims to be deleted
  };
  struct Entry {
    Operation* kind = nullptr;                    // null for a Cancel
    std::unique_ptr<v1::SessionRequest> request;  // freed once the claim is queued
    StreamId stream = 0;
    Stage stage = Stage::kSettle;
    std::vector<std::string> names;
    Ticket ticket = 0;  // the pending request to the replica; results of earlier requests are ignored
    bool is_proven = false;
    bool is_listed = false;
    uint32_t failed_looks = 0;
    Instant deadline = kNever;
    bool is_cancelled = false;  // a Cancel is waiting for this operation's result
    bool is_withdrawn = false;  // the client has disconnected
    uint64_t incarnation = 0;   // the incarnation in the proposed command
    Refusal refusal;
    std::string parked_at;  // the key whose deletion the operation waits for; empty if it was never parked
  };

  [[nodiscard]] Entry* find(SessionId session, uint64_t sequence);
  [[nodiscard]] Asking asking_of(SessionId session, uint64_t sequence, const Entry& entry) const;
  [[nodiscard]] bool others_under_way(SessionId session, uint64_t sequence) const;
  void run(Instant now, SessionId session, uint64_t sequence);
  void prove(SessionId session, uint64_t sequence, Entry& entry);
  void run_cancel(Instant now, SessionId session, uint64_t sequence, Entry& entry);
  void run_cancels_of(Instant now, SessionId session, uint64_t target);
  void erase_in_line(SessionId session, uint64_t sequence, Entry& entry);

  [[nodiscard]] Ticket await(SessionId session, uint64_t sequence);
  // Proposes the command under `as_sequence`, or under the operation's own sequence number if that is zero.
  void write(SessionId session, uint64_t sequence, Entry& entry, Stage stage, const CommandBuilder& command,
             uint64_t as_sequence = 0);
  void refuse_by_look(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Refusal& refusal);

  void on_answer(Instant now, SessionId session, uint64_t sequence, Ticket ticket, const Answer& answer);
  void on_written(Instant now, SessionId session, uint64_t sequence, Entry& entry, const keyspace::Reply& reply);
  void on_not_written(Instant now, SessionId session, uint64_t sequence, Entry& entry,
                      std::optional<keyspace::ErrorId> reason);
  void on_refused_entry(Instant now, SessionId session, uint64_t sequence, Entry& entry, keyspace::ErrorId error);
  void on_applied(Instant now, SessionId session, uint64_t sequence, Entry& entry, bool repeated);
  void on_guard_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry, uint64_t guard);

  // The next four functions destroy the operation's Entry, so references to it become invalid.
  void finish(Instant now, SessionId session, uint64_t sequence, v1::SessionResponse&& response);
  void fail(Instant now, SessionId session, uint64_t sequence, const Refusal& refusal);
  void fail_cancelled(Instant now, SessionId session, uint64_t sequence);
  void erase(SessionId session, uint64_t sequence);
  void park(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Parked& parked);
  // Removes the operation's timeout and parking slot. Call this before erasing its Entry.
  void let_go(SessionId session, uint64_t sequence, const Entry& entry);

  void take_back(Instant now, SessionId session, uint64_t sequence, bool may_happen);

  const Options options_;
  SessionsWorld& world_;
  Asked& asked_;
  Speakers& speakers_;
  InLine& line_;
  std::map<What, std::unique_ptr<Operation>> kinds_;
  std::unordered_map<SessionId, std::map<uint64_t, Entry>> entries_;  // by session and sequence number
  std::deque<std::pair<SessionId, uint64_t>> unsettled_;
  std::set<std::pair<Instant, std::pair<SessionId, uint64_t>>> waits_;  // the deadlines of queued operations
  ParkedOperations parked_;
  Withdrawals withdrawals_{world_, asked_, speakers_};
};

}  // namespace conclave::layers
