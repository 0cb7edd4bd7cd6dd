// SessionCore is the client-side state machine of one session. It does no IO and is not thread-safe. Times are passed
// in, from a clock that keeps running during suspend (CLOCK_BOOTTIME).
//
// The session is safe for one TTL from the time at which the last acknowledged keep-alive was *sent*. After that it is
// in jeopardy: it may have expired, so the application must not act on its claims. It is expired for good when a server
// says so, or after jeopardy_max.
//
// Each operation has a sequence number. If a stream breaks, unanswered operations are resent with the same number, so
// they are never applied twice. Each operation ends with exactly one Outcome.
//
// The owner reports streams with on_connected() and on_disconnected(), sends the results of take_requests() in order,
// and passes every response for this session to on_response().
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/time.h"
#include "conclave/v1/session.pb.h"

namespace conclave::client {

enum class SessionState : uint8_t {
  kOpening,   // The server has not responded yet.
  kSafe,      // The deadline has not passed on the client's clock.
  kJeopardy,  // The deadline has passed, and the session may have expired.
  kExpired,   // The session has expired, or must be treated as expired. This is final.
  kClosed,    // The application closed the session. This is final.
};
[[nodiscard]] std::string_view to_string(SessionState state);

enum class Outcome : uint8_t {
  kDone,
  kRejected,    // The cluster refused the operation and changed nothing.
  kNotApplied,  // The operation was abandoned and will never take effect.
  kUnknown,     // The operation may have taken effect.
  kLost,        // The claim was revoked, or the session has ended.
  kCancelled,   // The caller cancelled the operation, and it left nothing behind.
};
[[nodiscard]] std::string_view to_string(Outcome outcome);

struct SessionCoreOptions {
  int64_t id = 0;      // random and positive; used for the first open attempt (see id())
  std::string secret;  // 16 to 64 random bytes
  Duration ttl{};      // 1 s to 30 days
  std::string description;
  // A session that stays in jeopardy for this long is treated as expired.
  Duration jeopardy_max = std::chrono::seconds(45);
  // Limits the operations that neither wait for others nor give something up, such as a try-lock or an enqueue. Zero
  // means no limit.
  Duration request_timeout{};
};

// Identifies an operation to its caller. It is not the sequence number on the wire.
using OperationId = uint64_t;

struct AcquireOptions {
  std::vector<std::string> names;  // all of these are acquired, or none
  bool try_once = false;
  Duration timeout{};     // zero means no limit
  Duration lock_delay{};  // 0 to 60 s
  std::string note;
  bool while_holding = false;
  uint32_t at_once = 1;  // how many sessions may hold the lock together (lock.proto)
  // How long the cluster has to say whether the lock is free, even if `timeout` is shorter.
  Duration answer_timeout{};
};

// Returns the claim name of a group membership. It contains a zero byte, so it cannot clash with a lock's name.
[[nodiscard]] std::string member_name(std::string_view group, std::string_view member);
// Returns the claim name of a pool worker.
[[nodiscard]] std::string worker_name(std::string_view pool, std::string_view worker);
// Parses a result of member_name(). Returns nullopt for the name of a lock or an election.
[[nodiscard]] std::optional<v1::Membership> parse_member_name(std::string_view name);

struct HeldClaim {
  std::string name;
  int64_t token = 0;
};

// ---- Events ----

struct StateChanged {
  SessionState state = SessionState::kOpening;
  std::string reason;
};
// Reported once for each operation. For an acquire, campaign or join, kDone means that all claims are granted. For a
// release, resign, transfer or leave, `was_held` is false if the claim had already been lost.
struct OperationEnded {
  OperationId operation = 0;
  Outcome outcome = Outcome::kDone;
  std::string reason;             // the stable reason of a failure (conclave/reasons.h)
  std::string message;            // human-readable
  std::vector<HeldClaim> claims;  // the granted claims
  bool was_held = false;
  std::vector<v1::EnqueueResult> enqueue_results;  // as in v1::Enqueued
};
// A granted claim was lost although the session is alive. For a membership, `by` is the lease that took over the name,
// or zero if none is known.
struct ClaimLost {
  std::string name;
  int64_t token = 0;
  v1::Lost::Reason reason = v1::Lost::DELETED;
  std::string note;
  int64_t by = 0;
};
struct ReleaseWanted {
  std::string name;
  int64_t token = 0;
  std::string note;
};
struct LeaderSeen {
  std::string name;
  int64_t token = 0;  // zero if there is no leader
  std::string value;
  int64_t lease = 0;
  int64_t revision = 0;
  bool skipped = false;  // Other leaders may have been missed.
  bool is_new = true;    // false if only the candidates have changed
  std::optional<v1::Candidates> candidates;
};
// An update of the session's pool items or queue tasks, to be passed to an OwnedItems (owned_items.h).
struct ItemsUpdated {
  v1::Items items;
};
using SessionEvent = std::variant<StateChanged, OperationEnded, ClaimLost, ReleaseWanted, LeaderSeen, ItemsUpdated>;

// Returns whether the server asks all sessions of this stream to move to another server. The stream's owner delivers
// the response and then closes the stream.
[[nodiscard]] bool is_move_request(const v1::SessionResponse& response);

class SessionCore {
 public:
  SessionCore(SessionCoreOptions options, Instant now);
  SessionCore(const SessionCore&) = delete;
  SessionCore& operator=(const SessionCore&) = delete;
  ~SessionCore();

  // ---- Streams ----
  void on_connected(Instant now);     // opens or attaches the session on the new stream
  void on_disconnected(Instant now);  // Requests in flight may or may not have arrived.
  void on_response(Instant now, const v1::SessionResponse& response);
  // The stream's owner batches the keep-alives of many sessions. It sends one at keep_alive_at() and reports the
  // result.
  [[nodiscard]] Instant keep_alive_at() const;  // kNever while the session is not attached
  void on_keep_alive_sent(Instant now);
  enum class KeepAliveResult : uint8_t { kRenewed, kGone, kFailed };
  void on_keep_alive_result(Instant now, Instant sent, KeepAliveResult kept);

  // ---- Operations; each ends with OperationEnded ----
  // If the session already holds or waits for one of the names, the operation first waits locally.
  OperationId acquire(Instant now, AcquireOptions options);
  OperationId campaign(Instant now, std::string name, std::string value, int32_t priority, Duration timeout = {});
  // With `if_free`, waits while another session has the name. Joining twice under one name is rejected with
  // ALREADY_MEMBER.
  OperationId join(Instant now, std::string_view group, std::string_view member, std::string value, bool if_free);
  // Joins the pool's group of workers, and behaves like join(). If the session already serves the pool, it updates the
  // worker's settings.
  OperationId serve(Instant now, v1::Serve serve);
  // Cancels a pending acquire, campaign, join or serve, which then ends with kCancelled. If no server confirms in time,
  // it ends with kUnknown and the cancellation continues in the background.
  void cancel(Instant now, OperationId operation);
  // Releases a claim. It stops counting as held immediately, whatever the outcome of the request.
  OperationId release(Instant now, const std::string& name, int64_t token);
  OperationId proclaim(Instant now, const std::string& name, int64_t token, std::string value);
  OperationId resign(Instant now, const std::string& name, int64_t token);
  OperationId transfer(Instant now, const std::string& name, int64_t token, int64_t to);
  OperationId update_member(Instant now, const std::string& name, std::string value);
  OperationId leave(Instant now, const std::string& name, int64_t token);
  // `name` is the result of worker_name().
  OperationId stop_serving(Instant now, const std::string& name, int64_t token);
  OperationId give_back(Instant now, const std::string& pool, const std::string& item, int64_t token,
                        uint32_t keep_ms = 0, const std::string& error = {});
  // Sends a consume, done, failed, enqueue or enqueue_many request.
  OperationId submit_queue_request(Instant now, v1::SessionRequest request);
  // Calling this again for the same name changes whether candidates are reported.
  void observe(Instant now, const std::string& name, bool candidates = false);
  void stop_observing(Instant now, const std::string& name);
  // Enters kClosed immediately. wants_stream() stays true until a server has confirmed the close.
  void close(Instant now);

  // ---- State ----
  [[nodiscard]] SessionState state() const;
  // Returns the time before which the session cannot expire.
  [[nodiscard]] Instant safe_until() const;
  [[nodiscard]] bool is_safe(Instant now) const { return state() == SessionState::kSafe && now < safe_until(); }
  // Returns whether the claim is granted and not known to be released or lost. Act on it only while is_safe().
  [[nodiscard]] bool holds(const std::string& name, int64_t token) const;
  [[nodiscard]] const SessionCoreOptions& options() const;
  // Returns the session id. Each attempt to open the session uses a new id. Otherwise a delayed attempt could be
  // applied after the session has ended, and revive it. A session opened by such an attempt is never used.
  [[nodiscard]] int64_t id() const;
  [[nodiscard]] v1::Place place() const;

  // ---- Time ----
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;

  // Returns whether the session still needs a connection to a server.
  [[nodiscard]] bool wants_stream() const;

  // ---- Outputs ----
  [[nodiscard]] std::vector<v1::SessionRequest> take_requests();
  [[nodiscard]] std::vector<SessionEvent> take_events();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace conclave::client
