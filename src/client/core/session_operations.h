// SessionOperations tracks one session's pending operations and the claims that they were granted. It numbers the
// requests, resends them after a reconnect, serializes operations on the same name, and reports each outcome once.
//
// Only 64 sequence numbers can be unanswered, and giving something back must always get one. So it goes first, and an
// operation that the servers keep refusing does not keep its number (docs/internals/safety.md, rule 4).
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/core/session_outbox.h"

namespace conclave::client {

inline constexpr Duration kSessionRetryDelay = std::chrono::milliseconds(200);

// Returns whether an error with this reason means that the request had no effect and may succeed later.
[[nodiscard]] bool is_transient(std::string_view reason);

class SessionOperations {
 public:
  SessionOperations(const SessionStatus& session, SessionOutbox& outbox) : session_status_(session), outbox_(outbox) {}

  // Starts an operation that does not acquire a claim. If its outcome is unknown at `deadline`, it is reported as that
  // and is never sent again.
  OperationId submit(Instant now, v1::SessionRequest request, std::vector<std::string> names = {},
                     Instant deadline = kNever);
  // Starts an acquire or a campaign, which is cancelled at `deadline`. Until it is known to wait for somebody else, it
  // lasts at least until `answer_by`.
  OperationId claim(Instant now, v1::SessionRequest request, std::vector<std::string> names, Instant deadline,
                    Instant answer_by = Instant::min());
  OperationId join(Instant now, v1::SessionRequest request, const std::string& name);
  OperationId serve(Instant now, v1::Serve serve);
  void cancel(Instant now, OperationId id);
  OperationId release_claim(Instant now, const std::string& name, int64_t token, v1::SessionRequest request);
  OperationId transfer(Instant now, const std::string& name, int64_t token, int64_t to);
  [[nodiscard]] bool holds(const std::string& name, int64_t token) const {
    const auto held = held_tokens_.find(name);
    return held != held_tokens_.end() && held->second == token && !session_status_.has_ended();
  }

  // Adds the session's group memberships to an attach request, so that the server verifies them.
  void list_memberships(v1::AttachSession& attach);
  // Brings the claims and the waiting operations in line with the server's response to an attach request.
  void reconcile(Instant now, const v1::SessionAttached& attached);
  void on_disconnected();
  void on_response(Instant now, const v1::SessionResponse& response);
  // Returns true if the session must attach again before the operation is retried.
  [[nodiscard]] bool on_error(Instant now, uint64_t sequence, const v1::Error& error);
  // Ends all operations because the session has ended. `confirmed` means that a server has applied the expiry.
  void end_all(const std::string& why, bool confirmed);

  // Notes a renewal, and returns whether renewals have overtaken one unanswered release for a whole TTL.
  [[nodiscard]] bool is_release_stuck(Instant now, Duration ttl);
  // Answers wait behind new assignments, which can be large.
  void on_new_assignments() { overtaken_ = {}; }

  void flush(Instant now);
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;

 private:
  enum class Stage : uint8_t {
    kBlocked,         // Another operation of this session uses one of its names.
    kReadyToSend,     // The next flush() may send it.
    kSent,            // It was sent on the current stream.
    kQueuedAtServer,  // The server has queued it, and some names are not granted yet.
  };
  struct Operation {
    v1::SessionRequest request;
    Stage stage = Stage::kReadyToSend;
    bool in_doubt = false;  // An earlier attempt may have been applied.
    int refusals_in_doubt = 0;
    std::vector<std::string> names;
    std::map<std::string, int64_t> granted;
    bool claims = false;  // true for an acquire, campaign or join
    Instant deadline = kNever;
    Instant wait_until = kNever;  // the deadline of a claim once it waits for somebody else
    Instant retry_at = Instant::min();
    uint64_t refusal_number = 0;  // with `retry_at`, its key in refused_
    // Why a server refused the last attempt, until one is accepted.
    std::string refusal_reason;
    std::string refusal_message;
    // Set while the operation is being cancelled: the cancel operation, the outcome to report, and when to stop waiting
    // for the server.
    OperationId cancel = 0;
    Outcome outcome_if_cancelled = Outcome::kCancelled;
    std::string reason_if_cancelled;
    Instant cancel_deadline = kNever;
    // For a cancel operation, the operation that it cancels.
    OperationId cancel_target = 0;
    bool suppress_outcome = false;  // The outcome is not reported to the caller.
    // For a transfer, the token being given up. It is restored if the transfer is refused, unless the claim was lost in
    // the meantime. If the outcome stays unknown, it is released.
    int64_t transferred_token = 0;
    std::optional<ClaimLost> lost;
    std::vector<v1::EnqueueResult> enqueue_results;
  };

  struct Overtaken {
    OperationId operation = 0;
    Instant since{};
    uint32_t renewals = 0;
  };

  [[nodiscard]] OperationId oldest_giving_back() const;
  OperationId add(Instant now, Operation operation);
  [[nodiscard]] bool are_names_unreserved(const Operation& operation, OperationId self) const;
  [[nodiscard]] bool is_taken(const std::string& name) const;
  void line_up(OperationId id);
  void retry_later(Instant now, OperationId id);
  void rest(OperationId id, Instant until);
  void unreserve_names(Instant now, const std::vector<std::string>& names, OperationId of);
  void start_unblocked_operations(Instant now);
  void send(Operation& operation);
  void finish_operation(Instant now, OperationId id, Outcome outcome, std::string reason = {}, std::string message = {},
                        bool was_held = false);
  void report_outcome(Operation& operation, OperationEnded ended);
  void begin_cancel(Instant now, OperationId id, Outcome outcome, std::string reason);
  void time_out(Instant now, OperationId id);
  void release_orphaned_claim(Instant now, const std::string& name, int64_t token);

  void on_claimed(Instant now, uint64_t sequence, const v1::Claimed& claimed);
  void on_joined(Instant now, uint64_t sequence, const v1::Joined& joined);
  void on_replaced(Instant now, const v1::Replaced& replaced);
  void reset_sequence(Operation& operation);
  void on_granted(Instant now, const std::string& name, int64_t token);
  void on_lost(Instant now, const v1::Lost& lost);
  void on_cancelled(Instant now, uint64_t sequence);
  void on_done(Instant now, uint64_t sequence, bool was_held);
  void finish_if_all_granted(Instant now, OperationId id);
  void finish_as_lost(Instant now, OperationId id);
  [[nodiscard]] OperationId find_by_sequence(uint64_t sequence) const {
    const auto found = operation_by_sequence_.find(sequence);
    return found == operation_by_sequence_.end() ? 0 : found->second;
  }

  const SessionStatus& session_status_;
  SessionOutbox& outbox_;
  std::map<OperationId, Operation> operations_;
  OperationId last_operation_id_ = 0;
  uint64_t last_sequence_ = 0;
  std::map<uint64_t, OperationId> operation_by_sequence_;
  std::set<uint64_t> unanswered_sequences_;     // the sequence numbers that still await a response
  std::map<std::string, int64_t> held_tokens_;  // the token of each granted claim
  // The operation that has reserved each name. A granted name stays reserved until it is released.
  std::map<std::string, OperationId> reserved_names_;
  std::deque<OperationId> blocked_operations_;
  // These wait for a sequence number, and those that give something back go first. Some may have ended since.
  std::deque<OperationId> giving_back_;
  std::deque<OperationId> unnumbered_;
  // These have given up their numbers, and are ordered by the time of their retry.
  std::map<std::pair<Instant, uint64_t>, OperationId> refused_;
  uint64_t last_refusal_number_ = 0;
  Overtaken overtaken_;
  std::set<std::string> listed_memberships_;  // the memberships that the last attach request listed
};

}  // namespace conclave::client
