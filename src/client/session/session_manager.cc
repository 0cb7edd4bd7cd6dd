#include "client/session/session_manager.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "client/core/limits.h"
#include "client/core/session_operations.h"
#include "client/session/held_claims.h"
#include "conclave/reasons.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

// This is the server's limit for one stream (coordination::CoordinatorOptions).
constexpr size_t kSessionsMax = 16'384;
// The limit on pending operations per session. Only 64 of them are in flight at a time. Releases are exempt.
constexpr size_t kOperationsMax = 16'384;
// Keep-alives that are due within this time are sent early, in the same message.
constexpr Duration kKeepAliveSlack = 20ms;
// How often a congested stream is checked for room.
constexpr Duration kCongestionRetryDelay = 10ms;

State public_state(SessionState state) {
  switch (state) {
    case SessionState::kOpening:
      return State::kOpening;
    case SessionState::kSafe:
      return State::kSafe;
    case SessionState::kJeopardy:
      return State::kJeopardy;
    case SessionState::kExpired:
      return State::kExpired;
    case SessionState::kClosed:
      return State::kClosed;
  }
  return State::kExpired;
}

OperationEnded session_lost_outcome() {
  return {.outcome = Outcome::kLost, .reason = reason::kSessionExpired, .message = "the session has ended"};
}

}  // namespace

struct SessionManager::ManagedSession {
  ManagedSession(SessionCoreOptions core_options, const SessionOptions& options, std::shared_ptr<SessionView> shown,
                 Instant now)
      : id(core_options.id), ttl(core_options.ttl), core(std::move(core_options), now), view(std::move(shown)) {
    on_state = options.on_state;
    on_release_wanted = options.on_release_wanted;
  }

  const int64_t id;       // the local id, which never changes
  int64_t server_id = 0;  // the id that servers know
  uint64_t sent_incarnation = 1;
  // Calls beside the stream use this one. If a call overtook the stream's Attach with the new incarnation, the server
  // would tell the stream that the session was taken over.
  uint64_t attached_incarnation = 1;
  const Duration ttl;
  SessionCore core;
  const std::shared_ptr<SessionView> view;
  std::function<void(client::State, const std::string&)> on_state;
  std::function<void(const std::string&, int64_t, const std::string&)> on_release_wanted;
  EventListener listener;  // set by workers and consumers

  Instant due = kNever;
  std::map<OperationId, OutcomeCallback> outcome_callbacks;
  HeldClaims held;
  ElectionObservers observers;
  OpenCallback opened;
  std::string open_refusal_message;   // the message to report if opening is refused
  std::optional<Error> open_failure;  // the last temporary refusal, which explains a timeout
  bool was_opened = false;            // The session has been safe at least once.
  std::move_only_function<void(bool)> closed;
  net::TimerId timer = 0;  // the timeout for opening or closing
  bool is_processing_output = false;
  bool is_backlogged = false;
};

SessionManager::SessionManager(net::Loop& loop, UnaryCaller& calls, uint64_t seed)
    : loop_(loop), unary_caller_(calls), stream_(loop, calls, seed, *this) {}

SessionManager::~SessionManager() = default;

SessionManager::ManagedSession* SessionManager::find(int64_t session) {
  const auto found = sessions_.find(session);
  return found == sessions_.end() ? nullptr : found->second.get();
}

SessionManager::ManagedSession* SessionManager::find_by_server_id(int64_t id) {
  const auto found = local_ids_.find(id);
  return found == local_ids_.end() ? nullptr : find(found->second);
}

// ---- Opening and closing ----

void SessionManager::open(SessionCoreOptions core, const SessionOptions& options, std::shared_ptr<SessionView> view,
                          Duration timeout, OpenCallback opened) {
  // Sessions that were closed in this event-loop iteration must not count against the session limit.
  if (sessions_.size() >= kSessionsMax) erase_ended_sessions();
  if (sessions_.size() >= kSessionsMax) {
    return opened(
        std::unexpected(Error{ErrorKind::kNotApplied, reason::kTooManySessions,
                              fmt::format("this client has reached its limit of {} sessions", kSessionsMax)}));
  }
  const Instant now = loop_.now();
  const int64_t id = core.id;
  auto made = std::make_unique<ManagedSession>(std::move(core), options, std::move(view), now);
  ManagedSession& managed = *made;
  managed.opened = std::move(opened);
  managed.timer = loop_.call_at(now + timeout, [this, id] {
    ManagedSession* const late = find(id);
    if (late == nullptr || !late->opened) return;
    if (late->open_failure) return give_up_opening(*late, Error(*late->open_failure));
    const std::string failure =
        unary_caller_.waits_for_password_file() ? unary_caller_.password_wait_status().message : stream_.last_failure();
    give_up_opening(*late,
                    {ErrorKind::kNotApplied, stream_.last_failure_reason(),
                     fmt::format("no server opened the session in time{}{}", failure.empty() ? "" : ": ", failure)});
  });
  sessions_.emplace(id, std::move(made));
  session_ttls_.insert(managed.ttl);
  update_response_timeout();
  stream_.set_needed(true);
  if (stream_.is_connected()) managed.core.on_connected(now);
  process_output(managed);
}

void SessionManager::give_up_opening(ManagedSession& managed, const Error& error) {
  loop_.cancel(std::exchange(managed.timer, 0));
  std::exchange(managed.opened, nullptr)(std::unexpected(error));
  close_in_background(managed);
  managed.core.close(loop_.now());
  process_output(managed);
}

void SessionManager::on_refused(const Error& error) {
  std::vector<int64_t> opening;
  for (const auto& [id, managed] : sessions_) {
    if (managed->opened) opening.push_back(id);
  }
  for (const int64_t id : opening) {
    if (ManagedSession* const managed = find(id); managed != nullptr && managed->opened)
      give_up_opening(*managed, error);
  }
}

void SessionManager::close(int64_t session, Duration timeout, std::move_only_function<void(bool)> closed) {
  ManagedSession* const managed = find(session);
  if (managed == nullptr || managed->closed) return closed(false);
  managed->closed = std::move(closed);
  loop_.cancel(managed->timer);
  managed->timer = loop_.call_at(loop_.now() + timeout, [this, session] {
    if (ManagedSession* const late = find(session)) {
      late->timer = 0;
      finish_closing(*late, false);
    }
  });
  closing_sessions_.insert(session);
  managed->core.close(loop_.now());
  process_output(*managed);
}

std::string SessionManager::close_request_of(const ManagedSession& managed) {
  v1::SessionIdentity identity;
  identity.set_session(managed.core.id());
  identity.set_secret(managed.core.options().secret);
  identity.set_incarnation(managed.sent_incarnation);
  return identity.SerializeAsString();
}

void SessionManager::close_without_login(int64_t session) {
  const ManagedSession* const managed = find(session);
  if (managed == nullptr || !managed->closed) return;
  unary_caller_.call(rpc::sessions::kClose.path, close_request_of(*managed), UnaryCaller::RetryPolicy::kIdempotent,
                     limits::kAttemptTimeoutMax, [this, session](const std::expected<std::string, Error>& answer) {
                       ManagedSession* const closing = find(session);
                       if (closing == nullptr || !closing->closed) return;
                       if (answer || answer.error().reason == reason::kSessionExpired)
                         return finish_closing(*closing, true);
                       if (answer.error().kind != ErrorKind::kRejected) closing_sessions_.insert(session);
                     });
}

void SessionManager::finish_closing(ManagedSession& managed, bool confirmed) {
  managed.view->close_confirmed = confirmed;
  loop_.cancel(std::exchange(managed.timer, 0));
  std::exchange(managed.closed, nullptr)(confirmed);
  if (confirmed) return remove(managed.id);
  // Keep trying for one TTL, because a successful close frees the claims before the session expires.
  close_in_background(managed);
}

void SessionManager::close_in_background(ManagedSession& managed) {
  managed.closed = [](bool) {};
  managed.timer = loop_.call_at(loop_.now() + managed.ttl, [this, id = managed.id] {
    if (ManagedSession* const late = find(id)) late->timer = 0;
    remove(id);
  });
}

// The session is erased only at the end of this event-loop iteration, because the caller may still be using it.
void SessionManager::remove(int64_t session) {
  ended_sessions_.push_back(session);
}

void SessionManager::erase_ended_sessions() {
  for (const int64_t session : std::exchange(ended_sessions_, {})) {
    const auto found = sessions_.find(session);
    if (found == sessions_.end()) continue;
    ManagedSession& managed = *found->second;
    loop_.cancel(managed.timer);
    if (managed.closed) managed.closed(false);
    deadlines_.erase({managed.due, session});
    session_ttls_.erase(session_ttls_.find(managed.ttl));
    local_ids_.erase(managed.server_id);
    closing_sessions_.erase(session);
    for (auto& [operation, ended] : std::exchange(managed.outcome_callbacks, {})) ended(session_lost_outcome());
    sessions_.erase(found);
  }
}

void SessionManager::update_response_timeout() {
  if (!session_ttls_.empty()) stream_.set_response_timeout(*session_ttls_.begin() / 3);
}

// ---- Operations ----

OperationId SessionManager::submit(int64_t session, StartOperation start, OutcomeCallback ended) {
  const ManagedSession* const managed = find(session);
  if (managed != nullptr && managed->outcome_callbacks.size() >= kOperationsMax) {
    ended({.outcome = Outcome::kNotApplied,
           .reason = reason::kOverloaded,
           .message = fmt::format("the session has reached its limit of {} pending operations", kOperationsMax)});
    return 0;
  }
  return submit_without_limit(session, std::move(start), std::move(ended));
}

OperationId SessionManager::submit_without_limit(int64_t session, StartOperation start, OutcomeCallback ended) {
  ManagedSession* const managed = find(session);
  if (managed == nullptr) {
    ended(session_lost_outcome());
    return 0;
  }
  const OperationId operation = start(managed->core, loop_.now());
  managed->outcome_callbacks.emplace(operation, std::move(ended));
  process_output(*managed);
  return operation;
}

void SessionManager::cancel(int64_t session, OperationId operation) {
  ManagedSession* const managed = find(session);
  if (managed == nullptr || !managed->outcome_callbacks.contains(operation)) return;
  managed->core.cancel(loop_.now(), operation);
  process_output(*managed);
}

void SessionManager::release(int64_t session, HeldState::Kind kind, const HeldClaim& claim, OutcomeCallback ended) {
  if (ManagedSession* const managed = find(session)) managed->held.erase(claim.name);
  const auto start = [&](SessionCore& core, Instant now) {
    switch (kind) {
      case HeldState::Kind::kLock:
        return core.release(now, claim.name, claim.token);
      case HeldState::Kind::kTerm:
        return core.resign(now, claim.name, claim.token);
      case HeldState::Kind::kMember:
        return core.leave(now, claim.name, claim.token);
    }
    UNREACHABLE();
  };
  submit_without_limit(session, start, std::move(ended));
}

void SessionManager::set_listener(int64_t session, EventListener listener) {
  if (ManagedSession* const managed = find(session)) managed->listener = std::move(listener);
}

void SessionManager::observe(int64_t session, const std::weak_ptr<Observation::State>& observation) {
  ManagedSession* const managed = find(session);
  const std::shared_ptr<Observation::State> observer = observation.lock();
  if (managed == nullptr || !observer) return;
  if (!is_utf8(observer->name()))
    return observer->refuse({ErrorKind::kRejected, reason::kInvalidName, "names must be valid UTF-8"});
  if (!managed->observers.add(observer)) return;
  managed->core.observe(loop_.now(), observer->name(), observer->wants_candidates());
  process_output(*managed);
}

void SessionManager::stop_observing(int64_t session, const std::string& name) {
  ManagedSession* const managed = find(session);
  if (managed == nullptr || !managed->observers.remove_ended(name)) return;
  managed->core.stop_observing(loop_.now(), name);
  process_output(*managed);
}

bool SessionManager::hold(const std::shared_ptr<HeldState>& held) {
  ManagedSession* const managed = find(held->session());
  if (managed == nullptr) return false;
  for (const HeldClaim& claim : held->claims()) {
    if (!managed->core.holds(claim.name, claim.token)) return false;
  }
  managed->held.add(held);
  // A grant that was on its way when the jeopardy began would otherwise miss the signal.
  if (managed->core.state() == SessionState::kJeopardy) held->on_jeopardy();
  return true;
}

bool SessionManager::holds(int64_t session, const HeldClaim& claim) {
  const ManagedSession* const managed = find(session);
  return managed != nullptr && managed->core.holds(claim.name, claim.token);
}

std::shared_ptr<HeldState> SessionManager::held(int64_t session, const std::string& name) {
  ManagedSession* const managed = find(session);
  return managed == nullptr ? nullptr : managed->held.find(name);
}

// ---- Requests and events ----

void SessionManager::process_output(ManagedSession& managed) {
  // A callback may use the core again. The outer call then dispatches the new events in order.
  if (std::exchange(managed.is_processing_output, true)) return;
  if (managed.server_id != managed.core.id()) {
    local_ids_.erase(managed.server_id);
    managed.server_id = managed.core.id();
    local_ids_.emplace(managed.server_id, managed.id);
    managed.view->id = managed.server_id;
  }
  send_requests(managed);
  for (auto events = managed.core.take_events(); !events.empty(); events = managed.core.take_events()) {
    dispatch_events(managed, std::move(events));
    send_requests(managed);
  }
  managed.is_processing_output = false;
  update_session_view(managed);
  if (managed.closed && !managed.core.wants_stream()) finish_closing(managed, true);
  deadlines_.erase({managed.due, managed.id});
  managed.due = std::min(managed.core.next_deadline(), stream_.is_connected() ? managed.core.keep_alive_at() : kNever);
  deadlines_.insert({managed.due, managed.id});
}

void SessionManager::send_requests(ManagedSession& managed) {
  if (!stream_.is_connected()) return;
  if (stream_.is_congested()) {
    if (!std::exchange(managed.is_backlogged, true)) backlogged_sessions_.push_back(managed.id);
    return;
  }
  for (const v1::SessionRequest& request : managed.core.take_requests()) {
    if (request.has_attach()) managed.sent_incarnation = request.attach().incarnation();
    stream_.send(request);
  }
}

void SessionManager::update_session_view(ManagedSession& managed) {
  const State state = public_state(managed.core.state());
  const int64_t until = to_nanoseconds(managed.core.safe_until());
  SessionView& view = *managed.view;
  if (view.state.load(std::memory_order_relaxed) == state && view.safe_until.load(std::memory_order_relaxed) == until) {
    return;
  }
  const std::lock_guard lock(view.mutex);
  view.safe_until.store(until, std::memory_order_release);
  view.state.store(state, std::memory_order_release);
  view.changed.notify_all();
}

void SessionManager::dispatch_events(ManagedSession& managed, std::vector<SessionEvent> events) {
  // Publish lost claims first, so that no thread sees a safe session with a claim it has lost (session_view.h).
  for (const SessionEvent& event : events) {
    if (const auto* const lost = std::get_if<ClaimLost>(&event)) managed.held.on_lost(*lost);
  }
  for (SessionEvent& event : events) {
    if (managed.listener) managed.listener(event);
    if (const auto* const changed = std::get_if<StateChanged>(&event)) {
      on_state(managed, *changed);
    } else if (auto* const ended = std::get_if<OperationEnded>(&event)) {
      const auto found = managed.outcome_callbacks.find(ended->operation);
      if (found == managed.outcome_callbacks.end()) continue;
      OutcomeCallback call = std::move(found->second);
      managed.outcome_callbacks.erase(found);
      call(std::move(*ended));
    } else if (const auto* const wanted = std::get_if<ReleaseWanted>(&event)) {
      if (managed.on_release_wanted) managed.on_release_wanted(wanted->name, wanted->token, wanted->note);
    } else if (const auto* const seen = std::get_if<LeaderSeen>(&event)) {
      managed.observers.on_leader(*seen);
    }
  }
}

void SessionManager::refuse_observers(ManagedSession& managed, const std::string& name, const v1::Error& error) {
  const ElectionObservers::Observers observers = managed.observers.extract(name);
  if (observers.empty()) return;
  managed.core.stop_observing(loop_.now(), name);
  process_output(managed);
  const ErrorKind kind = is_transient(error.reason()) ? ErrorKind::kNotApplied : ErrorKind::kRejected;
  for (const auto& each : observers) {
    if (const auto observer = each.lock()) observer->refuse({kind, error.reason(), error.message()});
  }
}

void SessionManager::on_state(ManagedSession& managed, const StateChanged& changed) {
  {
    const std::lock_guard lock(managed.view->mutex);
    managed.view->reason = changed.reason;
    if (changed.state == SessionState::kExpired && managed.was_opened && is_access_refusal(changed.reason))
      managed.view->pending_close = close_request_of(managed);
  }
  // Publish the state first, because the callbacks below may query the session.
  update_session_view(managed);
  switch (changed.state) {
    case SessionState::kOpening:
      break;
    case SessionState::kSafe:
      if (!std::exchange(managed.was_opened, true)) {
        loop_.cancel(std::exchange(managed.timer, 0));
        if (managed.opened) std::exchange(managed.opened, nullptr)({});
      }
      break;
    case SessionState::kJeopardy:
      managed.held.on_jeopardy();
      break;
    case SessionState::kExpired:
      managed.held.end_all(
          HeldState::EndCause::kLost, reason::kSessionExpired,
          fmt::format("the session has ended{}{}", changed.reason.empty() ? "" : ": ", changed.reason));
      if (managed.opened) {
        loop_.cancel(std::exchange(managed.timer, 0));
        std::exchange(managed.opened, nullptr)(std::unexpected(
            Error{ErrorKind::kRejected, changed.reason,
                  fmt::format("the session was not opened: {}",
                              managed.open_refusal_message.empty() ? changed.reason : managed.open_refusal_message)}));
      }
      // The core reports the outcomes of the pending operations before the session is erased.
      remove(managed.id);
      break;
    case SessionState::kClosed:
      managed.held.end_all(HeldState::EndCause::kClosed, reason::kSessionClosed, "the session was closed by its owner");
      break;
  }
  if (managed.on_state) managed.on_state(public_state(changed.state), changed.reason);
}

void SessionManager::shut_down() {
  for (auto& [id, managed] : sessions_) {
    {
      const std::lock_guard lock(managed->view->mutex);
      managed->view->reason = "the client has ended";
      managed->view->state.store(State::kExpired, std::memory_order_release);
      managed->view->changed.notify_all();
    }
    managed->held.end_all(HeldState::EndCause::kLost, reason::kClientClosed, "the client has ended");
    if (managed->listener)
      managed->listener(StateChanged{.state = SessionState::kExpired, .reason = "the client has ended"});
    if (managed->opened) managed->opened(std::unexpected(client_closed()));
    if (managed->closed) managed->closed(false);
    for (auto& [operation, ended] : std::exchange(managed->outcome_callbacks, {})) {
      ended({.operation = operation,
             .outcome = Outcome::kUnknown,
             .reason = client_closed().reason,
             .message = client_closed().message});
    }
  }
  sessions_.clear();
  local_ids_.clear();
  deadlines_.clear();
  session_ttls_.clear();
  stream_.shut_down();
}

// ---- The stream ----

void SessionManager::on_connected(Instant now) {
  for (auto& [id, managed] : sessions_) {
    managed->core.on_connected(now);
    process_output(*managed);
  }
}

void SessionManager::on_disconnected(Instant now) {
  for (auto& [id, managed] : sessions_) {
    managed->core.on_disconnected(now);
    process_output(*managed);
  }
}

void SessionManager::on_response(Instant now, const v1::SessionResponse& response) {
  ManagedSession* const managed = find_by_server_id(response.session());
  if (managed == nullptr) return;
  if (response.has_error() && response.has_leadership()) {
    return refuse_observers(*managed, response.leadership().name(), response.error());
  }
  if (response.sequence() == 0 && is_access_refusal(response.error().reason())) {
    managed->open_refusal_message = response.error().message();
    if (closing_sessions_.erase(managed->id) != 0) close_without_login(managed->id);
  }
  if (response.sequence() == 0 && response.error().reason() == reason::kCorrupt) {
    managed->open_refusal_message = "the cluster has the CORRUPT alarm; see `conclave status`";
  }
  if (managed->opened && is_transient(response.error().reason())) {
    managed->open_failure = Error{ErrorKind::kNotApplied, response.error().reason(),
                                  fmt::format("the session was not opened: {}", response.error().message())};
  }
  if (response.has_attached()) managed->attached_incarnation = managed->sent_incarnation;
  managed->core.on_response(now, response);
  process_output(*managed);
}

void SessionManager::on_keep_alive_result(Instant now, int64_t session, Instant sent,
                                          SessionCore::KeepAliveResult kept) {
  ManagedSession* const managed = find_by_server_id(session);
  if (managed == nullptr) return;
  managed->core.on_keep_alive_result(now, sent, kept);
  process_output(*managed);
}

v1::SessionIdentity SessionManager::identity_of(int64_t session) {
  v1::SessionIdentity identity;
  const ManagedSession* const managed = find_by_server_id(session);
  if (managed == nullptr || !managed->core.wants_stream()) return identity;
  identity.set_session(session);
  identity.set_secret(managed->core.options().secret);
  identity.set_incarnation(managed->attached_incarnation);
  return identity;
}

void SessionManager::send_keep_alives(Instant now) {
  std::vector<int64_t> sessions;
  const bool probe = now >= stream_.probe_at();
  for (auto at = deadlines_.begin();
       at != deadlines_.end() && (at->first <= now + kKeepAliveSlack || (probe && sessions.empty())); ++at) {
    const Instant keep_alive_at = sessions_.at(at->second)->core.keep_alive_at();
    if (keep_alive_at <= now + kKeepAliveSlack || (probe && sessions.empty() && keep_alive_at != kNever)) {
      sessions.push_back(at->second);
    }
  }
  if (sessions.empty()) {
    if (probe) stream_.postpone_probe(now);
    return;
  }
  std::vector<int64_t> server_id;
  server_id.reserve(sessions.size());
  for (const int64_t session : sessions) {
    ManagedSession& managed = *sessions_.at(session);
    server_id.push_back(managed.server_id);
    managed.core.on_keep_alive_sent(now);
    process_output(managed);
  }
  stream_.keep_alive(now, std::move(server_id));
}

void SessionManager::tick(Instant now) {
  stream_.tick(now);
  std::vector<int64_t> due;
  for (auto at = deadlines_.begin(); at != deadlines_.end() && at->first <= now; ++at) due.push_back(at->second);
  for (const int64_t session : due) {
    ManagedSession& managed = *sessions_.at(session);
    managed.core.tick(now);
    process_output(managed);
  }
  if (!stream_.is_congested()) {
    for (const int64_t session : std::exchange(backlogged_sessions_, {})) {
      ManagedSession* const managed = find(session);
      if (managed == nullptr) continue;
      managed->is_backlogged = false;
      process_output(*managed);
    }
    if (stream_.is_connected()) send_keep_alives(now);
  }
  // The login may be delayed, be refused or wait for its password file, and until then the stream can close nothing.
  if (unary_caller_.needs_login()) {
    for (const int64_t session : std::exchange(closing_sessions_, {})) close_without_login(session);
  }
  erase_ended_sessions();
  update_response_timeout();
  stream_.set_needed(!sessions_.empty());
  stream_.tick(now);
}

Instant SessionManager::next_deadline() const {
  if (!ended_sessions_.empty()) return Instant{};
  Instant link = std::min(stream_.next_deadline(), stream_.probe_at());
  if (!backlogged_sessions_.empty()) link = std::min(link, loop_.now() + kCongestionRetryDelay);
  if (deadlines_.empty()) return link;
  const Instant due = deadlines_.begin()->first;
  return std::min(link, stream_.is_congested() ? std::max(due, loop_.now() + kCongestionRetryDelay) : due);
}

}  // namespace conclave::client
