// Operations: what sessions ask for, each from its request to its one answer. Free of what is asked: that is a kind
// each (operation.h), and what it leaves in line belongs to InLine.
//
// A command carries session, incarnation and sequence, so that its entry has an effect once. Which stages may refuse
// without an entry of the log, and what that needs: an operation that was sent before may be under way elsewhere, so
// that a refusal from a look alone would be no promise. Its sequence is marked first; only then it is told.
// (docs/internals/layers.md, "No operation twice")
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

// What sessions have in line, by name.
class InLine {
 public:
  virtual ~InLine() = default;
  [[nodiscard]] virtual size_t count_of(SessionId session) const = 0;
  [[nodiscard]] virtual bool has_all(SessionId session, const std::vector<std::string>& names) const = 0;
  // For a client that asks once more while it waits.
  [[nodiscard]] virtual v1::SessionResponse state_of(SessionId session,
                                                     const std::vector<std::string>& names) const = 0;
  // Appends what deletes all that the cancelled operation may have left, whatever has become of it meanwhile.
  virtual void erase(SessionId session, const v1::Cancel& cancel, CommandBuilder& command) const = 0;
  // What stands no more is known no more.
  virtual void forget_ended(SessionId session, const std::vector<std::string>& names) = 0;
  // Nobody speaks for the session here.
  virtual void forget(SessionId session) = 0;
  // Takes over what this operation has there. `may_happen`: its entry may be under way.
  [[nodiscard]] virtual std::unique_ptr<Remains> take_back(SessionId session, uint64_t sequence,
                                                           const std::vector<std::string>& names, bool may_happen) = 0;
  // Learns from the state what the session has, and goes on.
  virtual void list(Instant now, SessionId session, std::move_only_function<void(Instant now)> then) = 0;
};

class Operations {
 public:
  struct Options {
    // Under way of one session: the client's window (kSessionWindow) is the bound, and this checks it.
    size_t per_session_max = 64;
    size_t in_line_max = 1024;
  };
  using What = v1::SessionRequest::WhatCase;

  Operations(const Options& options, SessionsWorld& world, Asked& asked, Speakers& speakers, InLine& line)
      : options_(options), world_(world), asked_(asked), speakers_(speakers), line_(line) {}
  void add(What what, std::unique_ptr<Operation> kind) { kinds_[what] = std::move(kind); }

  // By a stream that speaks for the session.
  void ask(Instant now, StreamId stream, const v1::SessionRequest& request);
  // The client that asked for it is gone, so nothing of it may stay.
  void withdraw(Instant now, StreamId stream, SessionId session, uint64_t sequence);

  // Its names, while it waits in line; null: it does not.
  [[nodiscard]] const std::vector<std::string>* waits_for(SessionId session, uint64_t sequence) const;
  // That is over, as its client was told.
  void end_wait(SessionId session, uint64_t sequence);

  // Nobody speaks for the session here: what is still to be taken back stays known.
  void forget_unheard(SessionId session);
  // A later incarnation speaks for it, and asks anew for what waits for a key to be gone.
  void drop_parked(SessionId session);
  void end(SessionId session);

  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;
  // Some wait for a state that may be looked at.
  [[nodiscard]] bool has_unsettled() const { return !unsettled_.empty(); }
  void run_settled(Instant now);

  [[nodiscard]] ParkedOperations& parked() { return parked_; }
  // Runs the operations that are parked on these keys again.
  void wake(Instant now, const std::vector<std::string>& keys);

 private:
  enum class Stage : uint8_t {
    kSettle,  // for the state to be looked at
    kList,    // for the session's claims to be known
    kProve,   // for a round before a look that could refuse
    kWrite,   // for its entry
    kRefuse,  // for the mark that keeps it from happening later, before it is refused
    kParked,  // for a key to be gone
    kInLine,  // its client was told that it waits
    // Of a cancel:
    kTarget,  // for what is cancelled to be decided
    kMark,    // for the mark that keeps that from happening later
    kErase    // for the deletion
  };
  struct Entry {
    Operation* kind = nullptr;                    // null: a cancel
    std::unique_ptr<v1::SessionRequest> request;  // until it waits in line
    StreamId stream = 0;
    Stage stage = Stage::kSettle;
    std::vector<std::string> names;
    Ticket ticket = 0;  // what it waits for: an answer to an earlier one of that sequence is none
    bool is_proven = false;
    bool is_listed = false;
    uint32_t failed_looks = 0;
    Instant deadline = kNever;
    bool is_cancelled = false;  // a cancel waits for it to be decided
    bool is_withdrawn = false;  // nobody waits for it
    uint64_t incarnation = 0;   // that its command carries
    Refusal refusal;
    std::string parked_at;  // the key that is to be gone; empty: it never was parked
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
  // As the operation's own sequence, or another.
  void write(SessionId session, uint64_t sequence, Entry& entry, Stage stage, const CommandBuilder& command,
             uint64_t as_sequence = 0);
  void refuse_by_look(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Refusal& refusal);

  void on_answer(Instant now, SessionId session, uint64_t sequence, Ticket ticket, const Answer& answer);
  void on_written(Instant now, SessionId session, uint64_t sequence, Entry& entry, const keyspace::Reply& reply);
  void on_not_written(Instant now, SessionId session, uint64_t sequence, Entry& entry, std::optional<NotDone> reason);
  void on_refused_entry(Instant now, SessionId session, uint64_t sequence, Entry& entry, keyspace::ErrorId error);
  void on_applied(Instant now, SessionId session, uint64_t sequence, Entry& entry, bool repeated);
  void on_guard_failed(Instant now, SessionId session, uint64_t sequence, Entry& entry, uint64_t guard);

  // These end an operation; it is not to be looked at afterwards.
  void finish(Instant now, SessionId session, uint64_t sequence, v1::SessionResponse&& response);
  void fail(Instant now, SessionId session, uint64_t sequence, const Refusal& refusal);
  void fail_cancelled(Instant now, SessionId session, uint64_t sequence);
  void erase(SessionId session, uint64_t sequence);
  void park(Instant now, SessionId session, uint64_t sequence, Entry& entry, const Parked& parked);
  // Before an entry is erased: nothing may refer to it.
  void let_go(SessionId session, uint64_t sequence, const Entry& entry);

  void take_back(Instant now, SessionId session, uint64_t sequence, bool may_happen);

  const Options options_;
  SessionsWorld& world_;
  Asked& asked_;
  Speakers& speakers_;
  InLine& line_;
  std::map<What, std::unique_ptr<Operation>> kinds_;
  std::unordered_map<SessionId, std::map<uint64_t, Entry>> entries_;  // by sequence; never walked but to end
  std::deque<std::pair<SessionId, uint64_t>> unsettled_;
  std::set<std::pair<Instant, std::pair<SessionId, uint64_t>>> waits_;  // in line, with a limit
  ParkedOperations parked_;
  Withdrawals withdrawals_{world_, asked_, speakers_};
};

}  // namespace conclave::layers
