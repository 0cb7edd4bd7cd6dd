#include "client/core/session_core.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "base/assert.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "base/reasons.h"
#include "base/types.h"
#include "client/core/observed_elections.h"
#include "client/core/session_operations.h"
#include "conclave/reasons.h"

namespace conclave::client {
namespace {

// Derives a pseudo-random session id for a later open attempt from the first id.
int64_t session_id_for_attempt(int64_t first, uint64_t attempt) {
  const uint64_t mixed = mix64(static_cast<uint64_t>(first) + attempt * 0x9e3779b97f4a7c15ULL);
  return static_cast<int64_t>(mixed >> 1 | 1);
}

}  // namespace

std::string_view to_string(SessionState state) {
  static constexpr std::string_view kNames[] = {"opening", "safe", "jeopardy", "expired", "closed"};
  return kNames[static_cast<size_t>(state)];
}

std::string_view to_string(Outcome outcome) {
  static constexpr std::string_view kNames[] = {"done", "rejected", "not applied", "outcome unknown",
                                                "lost", "cancelled"};
  return kNames[static_cast<size_t>(outcome)];
}

std::string member_name(std::string_view group, std::string_view member) {
  return std::string(group).append(1, '\0').append(member);
}

std::string worker_name(std::string_view pool, std::string_view worker) {
  return member_name(std::string(pool).append(kWorkersSide), worker);
}

std::optional<v1::Membership> parse_member_name(std::string_view name) {
  const size_t zero = name.find('\0');
  if (zero == std::string_view::npos) return std::nullopt;
  v1::Membership membership;
  membership.set_group(std::string(name.substr(0, zero)));
  membership.set_member(std::string(name.substr(zero + 1)));
  return membership;
}

bool is_move_request(const v1::SessionResponse& response) {
  return response.has_ended() && response.ended().reason() == v1::SessionEnded::MOVED;
}

// Impl manages the life of the session itself: opening, attaching, renewal, expiry and closing.
class SessionCore::Impl {
 public:
  Impl(SessionCoreOptions options, Instant) : options_(std::move(options)) {
    ASSERT(options_.id > 0);
    status_.id = options_.id;
    ASSERT(options_.ttl > Duration());
  }

  void on_connected(Instant now);
  void on_disconnected();
  void on_response(Instant now, const v1::SessionResponse& response);
  [[nodiscard]] Instant keep_alive_at() const;
  void on_keep_alive_sent(Instant now) { keep_alive_at_ = now + options_.ttl / 3; }
  void on_keep_alive_result(Instant now, Instant sent, KeepAliveResult kept);
  void close(Instant now);
  [[nodiscard]] bool wants_stream() const { return !status_.has_ended() || awaits_close_confirmation_; }
  void tick(Instant now);
  [[nodiscard]] Instant next_deadline() const;

  [[nodiscard]] Instant request_deadline(Instant now) const {
    return options_.request_timeout > Duration() ? now + options_.request_timeout : kNever;
  }

  const SessionCoreOptions options_;
  SessionStatus status_;
  Instant safe_until_ = Instant::min();
  v1::Place place_;
  SessionOutbox outbox_;
  SessionOperations operations_{status_, outbox_};
  ObservedElections elections_{status_, outbox_};

 private:
  void attach(Instant now);
  void extend_deadline(Instant now, Instant sent);
  void give_up_if_release_is_stuck(Instant now);
  void set_state(SessionState state, std::string reason);
  // `is_applied` is false if the expiry may only have been proposed so far.
  void expire(std::string reason, bool is_applied = true);

  void on_opened(Instant now);
  void on_attached(Instant now, const v1::SessionAttached& attached);
  void on_ended(const v1::SessionEnded& ended);
  void on_error(Instant now, uint64_t sequence, const v1::Error& error);

  bool is_connected_ = false;
  bool was_opened_ = false;
  bool attach_sent_ = false;  // An open or attach request was sent on this stream.
  bool awaits_close_confirmation_ = false;
  uint64_t open_attempts_ = 0;
  Instant open_sent_at_{};  // when the latest open request was sent
  Instant attach_retry_at_ = kNever;
  uint64_t incarnation_ = 1;
  Instant keep_alive_at_ = Instant::min();
};

void SessionCore::Impl::on_connected(Instant now) {
  is_connected_ = true;
  attach_sent_ = false;
  status_.attached = false;
  attach_retry_at_ = kNever;
  if (wants_stream()) attach(now);
}

void SessionCore::Impl::on_disconnected() {
  is_connected_ = false;
  status_.attached = false;
  outbox_.requests.clear();
  operations_.on_disconnected();
}

void SessionCore::Impl::attach(Instant now) {
  attach_sent_ = true;
  v1::SessionRequest request;
  request.set_session(status_.id);
  if (!was_opened_) {
    if (open_attempts_++ > 0) status_.id = session_id_for_attempt(options_.id, open_attempts_);
    open_sent_at_ = now;
    request.set_session(status_.id);
    v1::OpenSession& open = *request.mutable_open();
    open.set_session(status_.id);
    open.set_secret(options_.secret);
    open.set_ttl_ms(to_milliseconds(options_.ttl));
    open.set_description(options_.description);
  } else {
    v1::AttachSession& attach = *request.mutable_attach();
    attach.set_secret(options_.secret);
    attach.set_incarnation(++incarnation_);
    *attach.mutable_place() = place_;
    operations_.list_memberships(attach);
  }
  outbox_.requests.push_back(std::move(request));
}

Instant SessionCore::Impl::keep_alive_at() const {
  return status_.attached && !status_.has_ended() ? keep_alive_at_ : kNever;
}

void SessionCore::Impl::on_keep_alive_result(Instant now, Instant sent, KeepAliveResult kept) {
  // A session that is gone leaves nothing to close.
  if (kept == KeepAliveResult::kGone) awaits_close_confirmation_ = false;
  if (status_.has_ended()) return;
  switch (kept) {
    case KeepAliveResult::kRenewed:
      extend_deadline(now, sent);
      give_up_if_release_is_stuck(now);
      return;
    case KeepAliveResult::kGone:
      // The server may only have proposed the expiry to Raft so far. The claims remain until it is applied.
      expire(reason::kSessionExpired, false);
      return;
    case KeepAliveResult::kFailed:
      keep_alive_at_ = std::min(keep_alive_at_, now + std::min<Duration>(kSessionRetryDelay, options_.ttl / 10));
      return;
  }
}

// The TTL counts from when the keep-alive was sent, because the server cannot have renewed the session any earlier.
void SessionCore::Impl::extend_deadline(Instant now, Instant sent) {
  safe_until_ = std::max(safe_until_, sent + options_.ttl);
  if (now < safe_until_ && status_.state != SessionState::kSafe) set_state(SessionState::kSafe, {});
}

// Only expiry can free that claim. Closing would hand the others on before their work has stopped.
void SessionCore::Impl::give_up_if_release_is_stuck(Instant now) {
  if (operations_.is_release_stuck(now, options_.ttl)) expire(reason::kJeopardy);
}

void SessionCore::Impl::set_state(SessionState state, std::string reason) {
  if (status_.state == state) return;
  status_.state = state;
  outbox_.events.emplace_back(StateChanged{.state = state, .reason = std::move(reason)});
}

void SessionCore::Impl::on_response(Instant now, const v1::SessionResponse& response) {
  if (!is_connected_ || response.session() != status_.id) return;
  if (response.place().index() > place_.index()) place_.set_index(response.place().index());
  if (response.place().revision() > place_.revision()) place_.set_revision(response.place().revision());
  if (awaits_close_confirmation_) {
    if (response.what_case() == v1::SessionResponse::kClosed ||
        (response.what_case() == v1::SessionResponse::kEnded && !is_move_request(response)) ||
        response.error().reason() == reason::kSessionExpired || response.error().reason() == reason::kWrongSecret ||
        response.error().reason() == reason::kTakenOver || response.error().reason() == reason::kPlaceUnknown) {
      awaits_close_confirmation_ = false;
    } else if (response.what_case() == v1::SessionResponse::kOpened ||
               response.what_case() == v1::SessionResponse::kAttached) {
      was_opened_ = true;
      status_.attached = true;
      v1::SessionRequest request;
      request.set_session(status_.id);
      request.mutable_close();
      outbox_.requests.push_back(std::move(request));
    } else if (response.has_error() && response.sequence() == 0) {
      // The close is sent again after the next attach. Otherwise the claims would stay until the session expires.
      status_.attached = false;
      attach_retry_at_ = now + kSessionRetryDelay;
    }
    return;
  }
  if (status_.has_ended()) return;
  if (response.has_error()) {
    on_error(now, response.sequence(), response.error());
    return;
  }
  using ResponseKind = v1::SessionResponse::WhatCase;
  switch (response.what_case()) {
    case ResponseKind::kOpened:
      on_opened(now);
      return;
    case ResponseKind::kAttached:
      on_attached(now, response.attached());
      return;
    case ResponseKind::kClosed:
      expire(reason::kClosed);
      return;
    case ResponseKind::kEnded:
      on_ended(response.ended());
      return;
    case ResponseKind::kItems:
      if (!response.items().whole()) operations_.on_new_assignments();
      outbox_.events.emplace_back(ItemsUpdated{.items = response.items()});
      return;
    case ResponseKind::kLeadership:
      elections_.on_leadership(response.leadership());
      return;
    default:
      operations_.on_response(now, response);
      return;
  }
}

void SessionCore::Impl::on_opened(Instant now) {
  was_opened_ = true;
  status_.attached = true;
  keep_alive_at_ = open_sent_at_ + options_.ttl / 3;
  extend_deadline(now, open_sent_at_);
  // The response took longer than the TTL, so only a keep-alive can show whether the session is alive.
  if (status_.state == SessionState::kOpening)
    set_state(SessionState::kJeopardy, "the response to the open request arrived after the TTL");
  elections_.resubscribe();
  operations_.flush(now);
}

void SessionCore::Impl::on_attached(Instant now, const v1::SessionAttached& attached) {
  was_opened_ = true;
  keep_alive_at_ = now;
  operations_.reconcile(now, attached);
  // A release that fails again and again can cut off the answers to renewals that still reach the server.
  if (status_.state == SessionState::kJeopardy) give_up_if_release_is_stuck(now);
  if (status_.has_ended()) return;
  // This comes last, so that a session that is given up has sent nothing more.
  status_.attached = true;
  elections_.resubscribe();
  operations_.flush(now);
}

void SessionCore::Impl::on_ended(const v1::SessionEnded& ended) {
  switch (ended.reason()) {
    case v1::SessionEnded::MOVED:
      REACHED(client_session_moved);
      // Send nothing more on this stream. Its owner is about to close it.
      status_.attached = false;
      return;
    case v1::SessionEnded::TAKEN_OVER:
      expire(reason::kTakenOver);
      return;
    default:
      expire(reason::kSessionExpired);
  }
}

void SessionCore::Impl::on_error(Instant now, uint64_t sequence, const v1::Error& error) {
  const std::string& reason = error.reason();
  if (sequence == 0) {
    if (is_transient(reason) || reason == reason::kUnknownOutcome) {
      if (!status_.attached) attach_retry_at_ = now + kSessionRetryDelay;
    } else if (reason == reason::kNotAttached) {
      // Ignore NOT_ATTACHED. The request that caused it is repeated after the next attach.
    } else if (!status_.attached || conclave::reason::is_session_end(reason)) {
      expire(reason);
    }
    return;
  }
  if (conclave::reason::is_session_end(reason)) {
    expire(reason);
    return;
  }
  const bool must_reattach = operations_.on_error(now, sequence, error);
  // Attaching raises the incarnation, so a copy of the request that is still in flight can no longer take effect.
  if (must_reattach && status_.attached) {
    status_.attached = false;
    attach(now);
  }
}

void SessionCore::Impl::close(Instant) {
  if (status_.has_ended()) return;
  const bool was_asked = was_opened_ || attach_sent_;
  set_state(SessionState::kClosed, {});
  expire({});
  if (!was_asked) return;
  awaits_close_confirmation_ = true;
  if (!status_.attached) return;
  v1::SessionRequest request;
  request.set_session(status_.id);
  request.mutable_close();
  outbox_.requests.push_back(std::move(request));
}

void SessionCore::Impl::expire(std::string reason, bool is_applied) {
  const bool proven = is_applied && reason == reason::kSessionExpired;
  const std::string why = status_.state == SessionState::kClosed ? reason::kClosed : reason;
  if (status_.state != SessionState::kClosed) {
    if (status_.has_ended()) return;
    set_state(SessionState::kExpired, std::move(reason));
  }
  operations_.end_all(why, proven);
}

void SessionCore::Impl::tick(Instant now) {
  if (attach_retry_at_ <= now) {
    attach_retry_at_ = kNever;
    if (is_connected_ && !status_.attached && wants_stream()) {
      attach(now);
    }
  }
  if (status_.has_ended()) return;
  if (status_.state == SessionState::kSafe && now >= safe_until_) set_state(SessionState::kJeopardy, {});
  if (status_.state == SessionState::kJeopardy && now >= safe_until_ + options_.jeopardy_max) {
    REACHED(client_jeopardy_too_long);
    expire(reason::kJeopardy);
    return;
  }
  operations_.tick(now);
}

Instant SessionCore::Impl::next_deadline() const {
  if (status_.has_ended()) return awaits_close_confirmation_ ? attach_retry_at_ : kNever;
  Instant next = attach_retry_at_;
  if (status_.state == SessionState::kSafe) next = std::min(next, safe_until_);
  if (status_.state == SessionState::kJeopardy) next = std::min(next, safe_until_ + options_.jeopardy_max);
  return std::min(next, operations_.next_deadline());
}

// ---- The public interface ----

SessionCore::SessionCore(SessionCoreOptions options, Instant now)
    : impl_(std::make_unique<Impl>(std::move(options), now)) {}
SessionCore::~SessionCore() = default;
void SessionCore::on_connected(Instant now) {
  impl_->on_connected(now);
}
void SessionCore::on_disconnected(Instant) {
  impl_->on_disconnected();
}
void SessionCore::on_response(Instant now, const v1::SessionResponse& response) {
  impl_->on_response(now, response);
}
Instant SessionCore::keep_alive_at() const {
  return impl_->keep_alive_at();
}
void SessionCore::on_keep_alive_sent(Instant now) {
  impl_->on_keep_alive_sent(now);
}
void SessionCore::on_keep_alive_result(Instant now, Instant sent, KeepAliveResult kept) {
  impl_->on_keep_alive_result(now, sent, kept);
}
OperationId SessionCore::acquire(Instant now, AcquireOptions options) {
  v1::SessionRequest request;
  v1::Acquire& acquire = *request.mutable_acquire();
  for (const std::string& name : options.names) acquire.add_names(name);
  if (options.try_once) acquire.set_try_(true);
  if (options.at_once > 1) acquire.set_at_once(options.at_once);
  acquire.set_lock_delay_ms(
      static_cast<uint32_t>(std::clamp<int64_t>(to_milliseconds(options.lock_delay), 0, UINT32_MAX)));
  acquire.set_note(options.note);
  acquire.set_while_holding(options.while_holding);
  Instant deadline = options.try_once ? impl_->request_deadline(now) : kNever;
  if (options.timeout > Duration()) deadline = now + options.timeout;
  return impl_->operations_.claim(now, std::move(request), std::move(options.names), deadline,
                                  now + options.answer_timeout);
}
OperationId SessionCore::campaign(Instant now, std::string name, std::string value, int32_t priority,
                                  Duration timeout) {
  v1::SessionRequest request;
  v1::Campaign& campaign = *request.mutable_campaign();
  campaign.set_name(name);
  campaign.set_value(std::move(value));
  campaign.set_priority(priority);
  return impl_->operations_.claim(now, std::move(request), {std::move(name)},
                                  timeout > Duration() ? now + timeout : kNever);
}
OperationId SessionCore::join(Instant now, std::string_view group, std::string_view member, std::string value,
                              bool if_free) {
  v1::SessionRequest request;
  v1::Join& join = *request.mutable_join();
  join.set_group(std::string(group));
  join.set_member(std::string(member));
  join.set_value(std::move(value));
  join.set_if_free(if_free);
  return impl_->operations_.join(now, std::move(request), member_name(group, member));
}
void SessionCore::cancel(Instant now, OperationId operation) {
  impl_->operations_.cancel(now, operation);
}
OperationId SessionCore::release(Instant now, const std::string& name, int64_t token) {
  v1::SessionRequest request;
  request.mutable_release()->set_name(name);
  request.mutable_release()->set_token(token);
  return impl_->operations_.release_claim(now, name, token, std::move(request));
}
OperationId SessionCore::proclaim(Instant now, const std::string& name, int64_t token, std::string value) {
  v1::SessionRequest request;
  v1::Proclaim& proclaim = *request.mutable_proclaim();
  proclaim.set_name(name);
  proclaim.set_token(token);
  proclaim.set_value(std::move(value));
  return impl_->operations_.submit(now, std::move(request), {name}, impl_->request_deadline(now));
}
OperationId SessionCore::resign(Instant now, const std::string& name, int64_t token) {
  v1::SessionRequest request;
  request.mutable_resign()->set_name(name);
  request.mutable_resign()->set_token(token);
  return impl_->operations_.release_claim(now, name, token, std::move(request));
}
OperationId SessionCore::transfer(Instant now, const std::string& name, int64_t token, int64_t to) {
  return impl_->operations_.transfer(now, name, token, to);
}
OperationId SessionCore::update_member(Instant now, const std::string& name, std::string value) {
  const std::optional<v1::Membership> membership = parse_member_name(name);
  ASSERT(membership);
  v1::SessionRequest request;
  v1::UpdateMember& update = *request.mutable_update();
  update.set_group(membership->group());
  update.set_member(membership->member());
  update.set_value(std::move(value));
  return impl_->operations_.submit(now, std::move(request), {name}, impl_->request_deadline(now));
}
OperationId SessionCore::leave(Instant now, const std::string& name, int64_t token) {
  const std::optional<v1::Membership> membership = parse_member_name(name);
  ASSERT(membership);
  v1::SessionRequest request;
  request.mutable_leave()->set_group(membership->group());
  request.mutable_leave()->set_member(membership->member());
  return impl_->operations_.release_claim(now, name, token, std::move(request));
}
OperationId SessionCore::serve(Instant now, v1::Serve serve) {
  return impl_->operations_.serve(now, std::move(serve));
}
OperationId SessionCore::stop_serving(Instant now, const std::string& name, int64_t token) {
  const std::optional<v1::Membership> membership = parse_member_name(name);
  ASSERT(membership && membership->group().ends_with(kWorkersSide));
  v1::SessionRequest request;
  const std::string& group = membership->group();
  request.mutable_stop_serving()->set_pool(group.substr(0, group.size() - kWorkersSide.size()));
  request.mutable_stop_serving()->set_worker(membership->member());
  return impl_->operations_.release_claim(now, name, token, std::move(request));
}
OperationId SessionCore::give_back(Instant now, const std::string& pool, const std::string& item, int64_t token,
                                   uint32_t keep_ms, const std::string& error) {
  v1::SessionRequest request;
  v1::GiveBack& back = *request.mutable_give_back();
  back.set_pool(pool);
  back.set_item(item);
  back.set_token(token);
  back.set_keep_ms(keep_ms);
  back.set_error(error);
  return impl_->operations_.submit(now, std::move(request));
}
OperationId SessionCore::submit_queue_request(Instant now, v1::SessionRequest request) {
  const bool enqueues = request.has_enqueue() || request.has_enqueue_many() || request.has_enqueue_with_headers() ||
                        request.has_enqueue_after();
  return impl_->operations_.submit(now, std::move(request), {}, enqueues ? impl_->request_deadline(now) : kNever);
}
void SessionCore::observe(Instant, const std::string& name, bool candidates) {
  impl_->elections_.observe(name, candidates);
}
void SessionCore::stop_observing(Instant, const std::string& name) {
  impl_->elections_.stop_observing(name);
}
void SessionCore::close(Instant now) {
  impl_->close(now);
}
SessionState SessionCore::state() const {
  return impl_->status_.state;
}
Instant SessionCore::safe_until() const {
  return impl_->safe_until_;
}
bool SessionCore::holds(const std::string& name, int64_t token) const {
  return impl_->operations_.holds(name, token);
}
const SessionCoreOptions& SessionCore::options() const {
  return impl_->options_;
}
int64_t SessionCore::id() const {
  return impl_->status_.id;
}
v1::Place SessionCore::place() const {
  return impl_->place_;
}
void SessionCore::tick(Instant now) {
  impl_->tick(now);
}
Instant SessionCore::next_deadline() const {
  return impl_->next_deadline();
}
bool SessionCore::wants_stream() const {
  return impl_->wants_stream();
}
std::vector<v1::SessionRequest> SessionCore::take_requests() {
  return std::exchange(impl_->outbox_.requests, {});
}
std::vector<SessionEvent> SessionCore::take_events() {
  return std::exchange(impl_->outbox_.events, {});
}

}  // namespace conclave::client
