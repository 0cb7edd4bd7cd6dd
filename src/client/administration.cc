// Implements the Client functions that inspect and administer locks, elections and sessions.
#include <utility>

#include "client/session/session_view.h"
#include "client/session/unary.h"
#include "conclave/client.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "conclave/v1/methods.h"
#include "conclave/v1/session.pb.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;
using std::chrono::milliseconds;

// A break can take two TTLs and a lock delay. The default timeout allows this long, which covers most of them.
constexpr milliseconds kDefaultBreakTime = 120s;

std::expected<Duration, Error> timeout_of(const Io& io, const ForceReleaseOptions& options) {
  if (options.timeout < 0ms) {
    return std::unexpected(Error{ErrorKind::kRejected, reason::kInvalidOptions, "timeout must not be negative"});
  }
  if (options.timeout > 0ms) return clamp_timeout(options.timeout);
  return io.request_timeout() + (options.now ? 0ms : kDefaultBreakTime);
}

// The extra time is for the holder. Such a call therefore reads first, so that a cluster that is down does not block
// the caller for all of that time.
bool has_break_time(const ForceReleaseOptions& options) {
  return !options.now && options.timeout == 0ms;
}

LockClaim claim_of(const v1::LockClaim& claim) {
  return {.key = claim.key(),
          .token = claim.token(),
          .lease = claim.lease(),
          .is_session = claim.is_session(),
          .note = claim.note(),
          .description = claim.description(),
          .lock_delay = milliseconds(claim.lock_delay_ms()),
          .at_once = std::max(1U, claim.at_once())};
}

LockDescription lock_of(const v1::LockDescription& lock) {
  LockDescription out{.name = lock.name(), .waiting = lock.waiting(), .revision = lock.revision()};
  if (lock.has_owner()) out.owner = claim_of(lock.owner());
  for (const v1::LockClaim& waiter : lock.waiters()) out.waiters.push_back(claim_of(waiter));
  for (const v1::LockClaim& holder : lock.holders()) out.holders.push_back(claim_of(holder));
  out.holding = lock.holding();
  return out;
}

ElectionDescription election_of(const v1::ElectionDescription& election) {
  const v1::Leadership& leader = election.leader();
  ElectionDescription out{.name = election.name(),
                          .leader = {.name = election.name(),
                                     .token = leader.token(),
                                     .value = leader.value(),
                                     .lease = leader.lease(),
                                     .revision = leader.mod_revision()},
                          .waiting = election.waiting(),
                          .claims_waiting = election.claims_waiting(),
                          .values_hidden = election.values_hidden()};
  for (const v1::Candidate& candidate : election.candidates()) {
    out.candidates.push_back({.session = candidate.session(),
                              .description = candidate.description(),
                              .priority = candidate.priority(),
                              .value = candidate.value()});
  }
  return out;
}

SessionDescription session_of(const v1::SessionDescription& session) {
  SessionDescription out{.session = session.session(),
                         .description = session.description(),
                         .ttl = milliseconds(session.ttl_ms()),
                         .incarnation = session.incarnation(),
                         .user = session.user()};
  for (const v1::Claim& claim : session.claims()) {
    out.claims.push_back(
        {.name = claim.name(),
         .kind = claim.kind() == v1::ELECTION ? SessionClaim::Kind::kElection : SessionClaim::Kind::kLock,
         .token = claim.token(),
         .granted = claim.granted()});
  }
  return out;
}

// Returns the cursor for the next page, if there is one. A page that does not advance the cursor is an error, because
// the caller would loop forever.
template <class After>
std::expected<std::optional<After>, Error> next_page_cursor(bool more, const After& after, const After* last) {
  if (!more) return std::nullopt;
  if (last == nullptr || *last <= after) {
    return std::unexpected(
        Error{ErrorKind::kNotApplied, reason::kUnreadable, "the server announced another page but did not advance"});
  }
  return *last;
}

template <class Request>
Request request_of(const ListOptions& options) {
  Request request;
  request.set_prefix(options.prefix);
  request.set_after(options.after);
  request.set_count(options.count);
  return request;
}

}  // namespace

// ---- Locks ----

std::expected<LockDescription, Error> Client::describe_lock(const std::string& name) {
  v1::DescribeLock request;
  request.set_name(name);
  const auto lock = call_unary(*io_, rpc::locks::kDescribe, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!lock) return std::unexpected(lock.error());
  return lock_of(*lock);
}

std::expected<LockPage, Error> Client::list_locks(const ListOptions& options) {
  const auto list =
      call_unary(*io_, rpc::locks::kList, request_of<v1::ListLocks>(options), UnaryCaller::RetryPolicy::kIdempotent);
  if (!list) return std::unexpected(list.error());
  LockPage page{.is_partial = list->partial()};
  for (const v1::LockDescription& lock : list->locks()) page.locks.push_back(lock_of(lock));
  auto next = next_page_cursor(list->more(), options.after, page.locks.empty() ? nullptr : &page.locks.back().name);
  if (!next) return std::unexpected(std::move(next).error());
  page.next = std::move(*next);
  return page;
}

std::expected<bool, Error> Client::force_release(const std::string& name, int64_t token,
                                                 const ForceReleaseOptions& options) {
  const auto timeout = timeout_of(*io_, options);
  if (!timeout) return std::unexpected(timeout.error());
  if (has_break_time(options)) {
    const auto lock = describe_lock(name);
    if (!lock && lock.error().kind == ErrorKind::kNotApplied) return std::unexpected(lock.error());
  }
  const auto send = [&](auto method, auto request) -> std::expected<bool, Error> {
    request.set_name(name);
    request.set_token(token);
    request.set_reason(options.reason);
    const auto answer = call_unary(*io_, method, request, UnaryCaller::RetryPolicy::kNonIdempotent, *timeout);
    if (!answer) return std::unexpected(answer.error());
    return answer->held();
  };
  if (!options.now) return send(rpc::locks::kBreak, v1::BreakLock());
  v1::ForceReleaseLock at_once;
  at_once.set_now(true);
  return send(rpc::locks::kForceRelease, at_once);
}

std::expected<int64_t, Error> Client::request_release(const std::string& name, const std::string& note, int64_t token) {
  v1::RequestReleaseOfLock request;
  request.set_name(name);
  request.set_note(note);
  request.set_token(token);
  const auto requested =
      call_unary(*io_, rpc::locks::kRequestRelease, request, UnaryCaller::RetryPolicy::kNonIdempotent);
  if (!requested) return std::unexpected(requested.error());
  return requested->token();
}

// ---- Elections ----

std::expected<ElectionDescription, Error> Client::describe_election(const std::string& name) {
  v1::DescribeElection request;
  request.set_name(name);
  const auto election = call_unary(*io_, rpc::elections::kDescribe, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!election) return std::unexpected(election.error());
  return election_of(*election);
}

std::expected<ElectionPage, Error> Client::list_elections(const ListOptions& options) {
  const auto list = call_unary(*io_, rpc::elections::kList, request_of<v1::ListElections>(options),
                               UnaryCaller::RetryPolicy::kIdempotent);
  if (!list) return std::unexpected(list.error());
  ElectionPage page{.is_partial = list->partial()};
  for (const v1::ElectionDescription& election : list->elections()) page.elections.push_back(election_of(election));
  auto next =
      next_page_cursor(list->more(), options.after, page.elections.empty() ? nullptr : &page.elections.back().name);
  if (!next) return std::unexpected(std::move(next).error());
  page.next = std::move(*next);
  return page;
}

// ---- Sessions ----

std::expected<SessionDescription, Error> Client::describe_session(int64_t session) {
  v1::DescribeSession request;
  request.set_session(session);
  const auto described = call_unary(*io_, rpc::sessions::kDescribe, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!described) return std::unexpected(described.error());
  SessionDescription out = session_of(*described);
  out.remaining = milliseconds(described->remaining_ms());
  return out;
}

std::expected<SessionPage, Error> Client::list_sessions(const SessionListOptions& options) {
  v1::ListSessions request;
  request.set_after(options.after);
  request.set_count(options.count);
  const auto list = call_unary(*io_, rpc::sessions::kList, request, UnaryCaller::RetryPolicy::kIdempotent);
  if (!list) return std::unexpected(list.error());
  SessionPage page{.is_partial = list->partial()};
  for (const v1::SessionDescription& session : list->sessions()) page.sessions.push_back(session_of(session));
  auto next =
      next_page_cursor(list->more(), options.after, page.sessions.empty() ? nullptr : &page.sessions.back().session);
  if (!next) return std::unexpected(std::move(next).error());
  page.next = *next;
  return page;
}

std::expected<void, Error> Client::kill_session(int64_t session, const ForceReleaseOptions& options) {
  const auto timeout = timeout_of(*io_, options);
  if (!timeout) return std::unexpected(timeout.error());
  if (has_break_time(options)) {
    const auto found = describe_session(session);
    if (!found && found.error().kind == ErrorKind::kNotApplied) return std::unexpected(found.error());
  }
  const auto send = [&](auto method, auto request) {
    request.set_session(session);
    request.set_reason(options.reason);
    return call_unary(*io_, method, request, UnaryCaller::RetryPolicy::kNonIdempotent, *timeout);
  };
  if (options.now) {
    const auto killed = send(rpc::sessions::kKill, v1::KillSession());
    if (!killed) return std::unexpected(killed.error());
    return {};
  }
  const auto broken = send(rpc::sessions::kBreak, v1::BreakSession());
  if (!broken) return std::unexpected(broken.error());
  if (broken->held()) return {};
  return std::unexpected(
      Error{ErrorKind::kRejected, reason::kSessionExpired, "the session does not exist or has ended"});
}

}  // namespace conclave::client
