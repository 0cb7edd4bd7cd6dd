// The interface for one kind of session operation, such as Acquire or Campaign. An implementation plans the command and
// builds the response. Operations (operations.h) handles retries and cancellation for all kinds.
//
// Implementations are stateless, so one object serves all sessions. Each primitive registers its own.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "access/check.h"
#include "base/assert.h"
#include "base/time.h"
#include "base/types.h"
#include "conclave/v1/session.pb.h"
#include "coordination/common/command_builder.h"
#include "coordination/common/stream_registry.h"
#include "coordination/session/pending_requests.h"

namespace conclave::coordination {

// The first write creates revision 2, so no key has this create revision and a guard that requires it always fails.
inline constexpr Revision kRevisionOfEmptyKeyspace(1);

struct OperationContext {
  SessionId session;
  uint64_t sequence = 0;
  const v1::SessionRequest& request;
  const std::vector<std::string>& names;
  bool is_state_current = false;   // a read round has confirmed that the state is no older than the request
  uint32_t conflicts = 0;          // counts the commands that failed because of concurrent changes
  bool are_claims_loaded = false;  // the session's claims have just been loaded
  // True if another Acquire or Campaign of the session is in flight or is being withdrawn on this server.
  bool has_other_claims_in_flight = false;
  // Set when a wait with a time limit has lost its registration and is planned again.
  std::optional<Duration> wait_left;
};

// The local state would lead to a refusal but may be stale. Plan again after a linearizable read round.
struct NeedsReadRound {};
// The session's claims are not loaded on this server. Plan again after loading them.
struct NeedsClaimsLoaded {};
// An index that the operation needs is still being built. Plan again in the next turn of the event loop.
struct RetryNextTurn {};
// The operation must wait for a key to be deleted. Send `response` now, and plan again after the deletion.
struct Parked {
  v1::SessionResponse response;
  std::string awaited_key;
};
// The result of planning: a command to propose, a refusal, or a reason to plan again later.
using Plan =
    std::variant<CommandBuilder, Refusal, DetailedRefusal, NeedsReadRound, NeedsClaimsLoaded, RetryNextTurn, Parked>;

// The claim is queued. The client gets `response` now and a notification when the claim is granted.
struct Queued {
  v1::SessionResponse response;
};
// The command has registered the session for something. The response follows when Operation::wait_state() allows it.
struct Waiting {};
struct Replan {};
// The result of an applied command. The Operations class adds the session and sequence number to a response.
using Outcome = std::variant<v1::SessionResponse, Queued, Waiting, Refusal, DetailedRefusal, Replan>;

// Only a state that is no older than the request may refuse it.
[[nodiscard]] Plan refuse_if_current(const OperationContext& context, auto refusal) {
  if (!context.is_state_current) return NeedsReadRound{};
  return refusal;
}

// The leader's part in an operation's command.
struct LeadersPart {
  // Set if the leader has added a decision, which binds the whole command to its term (safety.md, rule 6). If the
  // command fails, the operation is planned again with one more conflict.
  Term term;
  // Called with the command's result, also if the operation has been forgotten by then.
  std::function<void(const RequestResult& result)> on_finished;
};

struct WaitState {
  v1::SessionResponse response;  // what the client gets if the wait ends now
  bool is_satisfied = false;
  bool is_registered = false;  // the registration still exists, so it has to be removed before the response
};

class Operation {
 public:
  virtual ~Operation() = default;
  // Returns why the request is invalid, or an empty string if it is valid. The caller validates the names.
  [[nodiscard]] virtual std::string_view validate(const v1::SessionRequest& request) const = 0;
  [[nodiscard]] virtual std::vector<std::string> names_of(const v1::SessionRequest& request) const = 0;
  // Adds the permissions that the request needs. An operation that gives something up needs none: access was checked
  // when its session attached, and releasing must work even after a permission is revoked.
  virtual void require_access(access::Check& check, const OperationContext& context) const = 0;
  // Returns whether plan() reads keys. If so, planning is deferred while a large entry is being applied.
  [[nodiscard]] virtual bool reads_keys(const v1::SessionRequest&) const { return false; }
  // Returns whether the operation queues a claim, which can be withdrawn while it waits.
  [[nodiscard]] virtual bool queues_claim() const { return false; }
  // Returns whether the operation can wait for other sessions. It is then withdrawn if its unary call is cancelled.
  [[nodiscard]] virtual bool may_wait() const { return queues_claim(); }
  // Returns whether the operation only obtains something new, so that a client can give up its first attempt.
  [[nodiscard]] virtual bool may_be_given_up() const { return queues_claim(); }
  [[nodiscard]] virtual std::optional<Duration> wait_timeout(const v1::SessionRequest&) const { return std::nullopt; }

  [[nodiscard]] virtual Plan plan(const OperationContext& context) = 0;
  // Called just before the planned command is proposed. Once it has had a conflict, it must get no decision.
  [[nodiscard]] virtual LeadersPart add_leaders_part(Instant /*now*/, const OperationContext& /*context*/,
                                                     CommandBuilder& /*command*/) {
    return {};
  }
  // Called when the command was applied. `repeated` means that an earlier attempt had already been applied, so the
  // response must be derived from the current state.
  [[nodiscard]] virtual Outcome on_applied(const OperationContext& context, bool repeated) = 0;
  // Called when the guard at position `guard` failed and the command had no effect.
  [[nodiscard]] virtual Outcome on_guard_failed(const OperationContext& context, uint64_t guard) = 0;

  // ---- Only for an operation whose outcome can be Waiting ----
  // Called at once, whenever Operations::resume() is called for the session, and when wait_timeout() has passed.
  // If the wait goes on without a registration, plan() is called again, and its command must be safe to repeat.
  [[nodiscard]] virtual WaitState wait_state(const OperationContext& /*context*/) const { UNREACHABLE(); }
  // Returns the command that removes the registration.
  [[nodiscard]] virtual std::optional<CommandBuilder> stop_waiting(SessionId /*session*/) const { return std::nullopt; }
};

}  // namespace conclave::coordination
