#include "client/session/session_stream.h"

#include <algorithm>
#include <unordered_set>
#include <utility>

#include <fmt/format.h>
#include "client/core/limits.h"
#include "client/session/side_calls.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

// The minimum response timeout allows for an intercontinental round trip. A shorter one would abandon healthy servers.
constexpr Duration kResponseTimeoutMin = 200ms;
// A login gets at least this long however short the TTL is, because checking a password is slow on purpose.
constexpr Duration kLoginTimeoutMin = 4s;
// Machines that were replaced often leave addresses that are silent. Waiting the full time for each would use up the
// TTL before a learned address has its turn. So in the first round of an outage, a connection must be made within this
// time.
constexpr Duration kHurriedConnectTimeout = 500ms;
constexpr Duration kProbeInterval = 10s;
// Each enqueue has a session of its own. Without this, a loop of them would pay for a backoff and a new connection in
// each round.
constexpr Duration kLinger = 1s;
// The reconnect backoff. Even the first failover waits briefly, so that the clients of a dead server do not all
// reconnect at once.
constexpr Duration kBackoffMin = 20ms;
constexpr Duration kBackoffMax = 1s;
// The stream queues a few thousand requests. Further requests wait in their sessions, which have their own limits.
constexpr size_t kQueuedBytesMax = size_t{4} << 20;
// A safety limit on unanswered keep-alives. The stream normally times out long before it is reached.
constexpr size_t kUnansweredKeepAlivesMax = 1024;
// Beside the stream each session needs a call of its own, and thousands would only add to the delay.
constexpr size_t kRenewalsBesideMax = 256;

std::string without_prefix(const std::string& whole, std::string_view prefix) {
  return whole.substr(whole.starts_with(prefix) ? prefix.size() : 0);
}

}  // namespace

SessionStream::SessionStream(net::Loop& loop, UnaryCaller& calls, uint64_t seed, SessionStreamEvents& events)
    : loop_(loop),
      unary_caller_(calls),
      servers_(calls.servers()),
      events_(events),
      random_(seed),
      response_timeout_(limits::kAttemptTimeoutMax),
      endpoint_index_(static_cast<size_t>(random_.below(servers_.given().size()))) {}

SessionStream::~SessionStream() = default;

void SessionStream::set_needed(bool wanted) {
  if (wanted == std::exchange(is_needed_, wanted)) return;
  if (!wanted) unneeded_since_ = loop_.now();
  // The server may have hung since the last session.
  if (wanted && call_) await_first_response(loop_.now());
}

void SessionStream::shut_down() {
  is_needed_ = false;
  if (call_) disconnect(loop_.now());
}

void SessionStream::set_response_timeout(Duration response_timeout) {
  response_timeout_ = std::clamp<Duration>(response_timeout, kResponseTimeoutMin, limits::kAttemptTimeoutMax);
}

bool SessionStream::is_congested() const {
  return call_ && (call_->queued_bytes() >= kQueuedBytesMax || pending_keep_alives_.size() >= kUnansweredKeepAlivesMax);
}

void SessionStream::send(const v1::SessionRequest& request) {
  if (!call_) return;
  last_request_at_ = loop_.now();
  unanswered_since_ = std::min(unanswered_since_, last_request_at_);
  if (request.has_close()) side_calls_->cancel_enqueue(request.session());
  if (!SideCalls::is_large_enqueue(request)) return call_->send(request.SerializeAsString());
  side_calls_->enqueue(events_.identity_of(request.session()), request,
                       std::bind_front(&SessionStream::on_enqueued, this));
}

void SessionStream::on_enqueued(const v1::SessionRequest& request, const net::GrpcStatus& status, ByteView answer) {
  if (is_broken_) return;
  v1::SessionResponse response;
  response.set_session(request.session());
  response.set_sequence(request.sequence());
  if (status.ok() && response.mutable_enqueued()->ParseFromString(std::string(answer)))
    return events_.on_response(loop_.now(), response);
  if (status.reason == reason::kTakenOver) {
    // The session has attached again, which ends the calls of its earlier incarnation whether or not they took effect.
    // If another client has taken it over, the stream says so.
    response.mutable_error()->set_reason(reason::kUnknownOutcome);
    return events_.on_response(loop_.now(), response);
  }
  const bool is_transient = reason::is_transient(status.reason);
  const bool is_in_doubt = status.ok() || status.code == net::grpc_code::kUnavailable ||
                           status.code == net::grpc_code::kCancelled ||
                           status.code == net::grpc_code::kDeadlineExceeded ||
                           status.code == net::grpc_code::kInternal || status.code == net::grpc_code::kUnknown;
  if (!auth_token_.empty() && is_unauthenticated(status)) {
    // A stream outlives its token, but a call needs a valid one.
    unary_caller_.forget_token(auth_token_);
  } else if (is_transient || !is_in_doubt) {
    // A proxy may allow only the stream. And a call can be refused before anybody has looked for its earlier attempts.
    if (!is_transient && (status.reason.empty() || status.code == net::grpc_code::kUnimplemented ||
                          is_access_refusal(status) || request.again()))
      return call_->send(request.SerializeAsString());
    v1::Error& error = *response.mutable_error();
    error.set_code(status.code);
    error.set_reason(reason_of(status));
    error.set_message(without_prefix(status.message, error.reason() + ": "));
    return events_.on_response(loop_.now(), response);
  }
  is_broken_ = true;
  set_last_failure(fmt::format("{}: {}", server_name(), status.message), status);
}

Instant SessionStream::heard_at() const {
  return std::max(last_response_at_, channel_->advanced_at());
}

// A keep-alive that is late although the stream advances waits behind other messages.
Instant SessionStream::renew_beside_at() const {
  if (pending_keep_alives_.empty() || last_response_at_ == kNever || unrenewed_since_ != kNever) return kNever;
  const Instant asked_at = std::max(pending_keep_alives_.front().sent, asked_beside_at_);
  return heard_at() > asked_at ? asked_at + response_timeout_ / 3 : kNever;
}

void SessionStream::renew_beside(Instant now) {
  asked_beside_at_ = now;
  // Behind a load balancer these calls may reach another server, so they count only from when the stream was heard.
  const Instant counts_from = std::min(now, heard_at());
  std::unordered_set<int64_t> asked;
  for (const SentKeepAlive& pending : pending_keep_alives_) {
    for (const int64_t session : pending.sessions) {
      if (asked.size() == kRenewalsBesideMax) return;
      const v1::SessionIdentity identity = events_.identity_of(session);
      if (identity.session() == 0 || !asked.insert(session).second) continue;
      side_calls_->renew(identity, response_timeout_, [this, session, counts_from] {
        renewed_beside_at_ = loop_.now();
        events_.on_keep_alive_result(loop_.now(), session, counts_from, SessionCore::KeepAliveResult::kRenewed);
      });
    }
  }
}

void SessionStream::keep_alive(Instant now, std::vector<int64_t> sessions) {
  if (!call_) return;
  v1::SessionRequest request;
  v1::KeepSessions& keep = *request.mutable_keep_alive();
  keep.set_id(next_keep_alive_id_);
  keep.mutable_sessions()->Add(sessions.begin(), sessions.end());
  pending_keep_alives_.push_back({.id = next_keep_alive_id_++, .sent = now, .sessions = std::move(sessions)});
  send(request);
}

Instant SessionStream::probe_at() const {
  if (!call_ || last_response_at_ == kNever || !pending_keep_alives_.empty()) return kNever;
  // An operation may rightly wait, so only a keep-alive can show that the server is silent.
  // With one endpoint there is no other server to ask meanwhile, so there is less hurry.
  if (unanswered_since_ != kNever)
    return unanswered_since_ + (servers_.given().size() > 1 ? Duration(limits::kSuspectAfter) : response_timeout_);
  return std::max(last_response_at_, idle_since_) + kProbeInterval;
}

void SessionStream::postpone_probe(Instant now) {
  idle_since_ = now;
  // The sessions are all opening, attaching or closing, so the last request had no reason to wait, though earlier ones
  // may have had. Without this, nothing would leave a server that hangs at the last close, and the next sessions would
  // time out there.
  if (unanswered_since_ != kNever) await_first_response(last_request_at_);
}

void SessionStream::await_first_response(Instant since) {
  opened_at_ = since;
  last_response_at_ = kNever;
  unanswered_since_ = kNever;
}

Instant SessionStream::silent_since() const {
  if (last_response_at_ == kNever) return opened_at_;
  if (pending_keep_alives_.empty()) return kNever;
  // A server is kept for as long as its stream advances and it renews sessions.
  return std::max(pending_keep_alives_.front().sent, std::min(heard_at(), renewed_beside_at_));
}

Duration SessionStream::patience() const {
  const bool is_connecting = has_short_connect_timeout_ && last_response_at_ == kNever && !channel_->is_connected();
  return is_connecting ? std::min(response_timeout_, kHurriedConnectTimeout) : response_timeout_;
}

Instant SessionStream::failover_deadline() const {
  const Instant since = std::min({unrenewed_since_, silent_since(), side_calls_->uploaded_by()});
  return since == kNever ? kNever : since + patience();
}

Instant SessionStream::linger_deadline() const {
  if (!call_) return kNever;
  return is_blameless_ && !is_broken_ ? unneeded_since_ + kLinger : Instant{};
}

Instant SessionStream::next_inquiry_at() const {
  const Instant since = std::min(unrenewed_since_, silent_since());
  if (since == kNever || servers_.given().size() == 1) return kNever;
  return std::max<Instant>(since + unary_caller_.inquiry().patience(), inquired_at_ + limits::kInquiryIntervalMin / 2);
}

bool SessionStream::is_at_replaced_leader(Instant now) {
  const Instant since = std::min(unrenewed_since_, silent_since());
  if (since == kNever) return false;
  inquired_at_ = now;
  return unary_caller_.inquiry().is_replaced_leader(endpoint_index_, since);
}

Instant SessionStream::next_deadline() const {
  if (!is_needed_) return linger_deadline();
  if (!call_) return next_connect_at_;
  if (is_broken_ || side_calls_->has_results()) return Instant{};
  return std::min({failover_deadline(), renew_beside_at(), next_inquiry_at()});
}

void SessionStream::tick(Instant now) {
  if (!is_needed_) {
    if (now >= linger_deadline()) disconnect(now);
    return;
  }
  if (call_) side_calls_->tick();
  if (call_ && is_broken_) disconnect(now);
  if (call_ && now >= renew_beside_at()) renew_beside(now);
  if (call_ && now >= failover_deadline()) {
    set_last_failure(fmt::format("{}: {} for {} ms", server_name(),
                                 unrenewed_since_ == kNever ? "no answer" : "no session was renewed",
                                 to_milliseconds(patience())));
    is_blameless_ = false;
    disconnect(now);
  }
  if (call_ && is_at_replaced_leader(now)) {
    set_last_failure(fmt::format("{}: {}", server_name(), kReplacedLeaderMessage));
    is_blameless_ = false;
    disconnect(now);
  }
  if (!call_ && now >= next_connect_at_) connect(now);
}

void SessionStream::set_last_failure(std::string text, const net::GrpcStatus& status) {
  last_failure_ = std::move(text);
  last_failure_reason_ = reason_of_temporary_failure(status);
}

void SessionStream::choose_cluster() {
  next_connect_at_ = kNever;
  if (last_failure_.empty()) set_last_failure(fmt::format("{}: no answer", server_name()));
  unary_caller_.cluster_choice().make(kNever, [this](const net::GrpcStatus& status) {
    has_discovered_ = status.ok() && is_needed_;
    next_connect_at_ = loop_.now() + (status.ok() ? Duration::zero() : kBackoffMax);
    endpoint_index_ = unary_caller_.cluster_choice().with_quorum(endpoint_index_);
    if (status.ok()) return;
    const Error error = clusters_differ_error(status);
    set_last_failure(error.message);
    events_.on_refused(error);
  });
}

void SessionStream::log_in() {
  if (std::exchange(is_logging_in_, true)) return;
  set_last_failure(fmt::format("{}: the login was not answered ({})", server_name(), kLoginDelayHint));
  unary_caller_.log_in(endpoint_index_, std::max(2 * response_timeout_, kLoginTimeoutMin),
                       [this](const UnaryCaller::Answer& answer) { on_login(answer); });
}

void SessionStream::on_login(const UnaryCaller::Answer& answer) {
  is_logging_in_ = false;
  set_last_failure(
      answer.status.ok() ? "" : fmt::format("{}: {}", servers_.at(answer.endpoint).text(), answer.status.message),
      answer.status);
  login_refusal_ = is_wrong_password(answer.status) ? last_failure_ : "";
  // A stream stays authenticated as the user that opened it, so a new auth token needs a new stream.
  if (call_ && !awaits_login_ && auth_token_ == unary_caller_.token()) return;
  // That includes one that lingers, or the next session would be refused there.
  is_broken_ = true;
  if (!is_needed_) return;
  // A rotation may revoke even the new token at once, if `user sign-out` follows `user passwd`.
  is_login_conclusive_ = !login_refusal_.empty() ||
                         (awaits_login_ && !unary_caller_.token().empty() && !unary_caller_.has_password_file());
  has_tried_login_ = true;
  is_blameless_ = true;
  next_connect_at_ = loop_.now();
}

bool SessionStream::retries_after_login(Instant now, v1::SessionResponse& response) {
  if (!unary_caller_.may_login_help({.code = response.error().code(), .reason = response.error().reason()},
                                    auth_token_))
    return false;
  if (!login_refusal_.empty()) response.mutable_error()->set_message(login_refusal_);
  if (now < no_relogin_until_) return false;
  unary_caller_.forget_token(auth_token_);
  log_in();
  // A refused operation cannot be retried under the same sequence number, so the login helps only later operations.
  if (response.sequence() != 0) return false;
  awaits_login_ = true;
  return true;
}

void SessionStream::connect(Instant now) {
  ClusterChoice& choice = unary_caller_.cluster_choice();
  if (!choice.is_made() && !has_discovered_) return choose_cluster();
  // Later streams follow the inquiry, because the discovery is old by then.
  if (!std::exchange(has_connected_, true)) endpoint_index_ = choice.with_quorum(endpoint_index_);
  if (unary_caller_.can_log_in() && unary_caller_.token().empty() && !has_tried_login_ && !is_logging_in_) {
    // Wait only briefly for the login: a session opened before access control was enabled can attach without a token.
    next_connect_at_ = now + response_timeout_ / 2;
    return log_in();
  }
  has_discovered_ = false;
  has_tried_login_ = false;
  awaits_login_ = false;
  no_relogin_until_ = std::exchange(is_login_conclusive_, false) ? now + response_timeout_ : Instant{};
  auth_token_ = unary_caller_.token();
  endpoint_index_ = servers_.start_at(endpoint_index_);
  const size_t given = servers_.given().size();
  has_short_connect_timeout_ = endpoint_index_ < given && consecutive_failures_ > 0 &&
                               consecutive_failures_ <= given + 1 && !servers_.learned().empty();
  is_blameless_ = false;
  const auto new_channel = [this] {
    std::unique_ptr<net::Channel> made = servers_.new_channel(endpoint_index_);
    made->set_metadata("token", auth_token_);
    return made;
  };
  channel_ = new_channel();
  side_calls_ = std::make_unique<SideCalls>(loop_, new_channel);
  await_first_response(now);
  unrenewed_since_ = kNever;
  is_broken_ = false;
  call_ = channel_->open(rpc::sessions::kSession.path,
                         {.on_message = [this](ByteView message) { on_message(message); },
                          .on_finished = [this](const net::GrpcStatus& status) { on_finished(status); }});
  events_.on_connected(now);
}

void SessionStream::on_finished(const net::GrpcStatus& status) {
  is_broken_ = true;
  unary_caller_.cluster_choice().on_call_failed(status);
  set_last_failure(fmt::format("{}: {}", server_name(), status.message), status);
  // With access control, a server refuses single requests. It refuses the whole stream only if no login can help.
  if (is_permission_denied(status)) events_.on_refused({ErrorKind::kRejected, reason_of(status), last_failure_});
}

void SessionStream::disconnect(Instant now) {
  call_.reset();
  side_calls_.reset();
  channel_.reset();  // The connection may be dead too, so do not reuse it.
  pending_keep_alives_.clear();
  // If it went on to the next server after each pause, a slow loop of enqueues would keep meeting one that hangs.
  if (!is_needed_ && is_blameless_ && !is_broken_) return events_.on_disconnected(now);
  ++consecutive_failures_;  // reset when a stream works
  if (is_needed_ && !is_blameless_) servers_.on_failure(endpoint_index_);
  endpoint_index_ = unary_caller_.successor_of(endpoint_index_);
  const size_t rounds = std::min<size_t>(consecutive_failures_ / servers_.given().size(), 16);
  const Duration pause = std::min(kBackoffMin * (int64_t{1} << rounds), std::min(kBackoffMax, response_timeout_));
  next_connect_at_ = now + random_.between(pause / 2, pause);
  events_.on_disconnected(now);
}

void SessionStream::on_served() {
  consecutive_failures_ = 0;
  is_blameless_ = true;
  unary_caller_.on_success(endpoint_index_);
}

void SessionStream::on_message(ByteView message) {
  const Instant now = loop_.now();
  v1::SessionResponse response;
  if (!response.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
    is_broken_ = true;
    set_last_failure(fmt::format("{}: malformed response", server_name()));
    return;
  }
  if (is_broken_) return;
  // A server that is cut off still refuses requests, so a refusal does not show that the stream advances.
  if (!response.has_error() || last_response_at_ == kNever) last_response_at_ = now;
  unanswered_since_ = kNever;
  if (response.has_error() && retries_after_login(now, response)) return;
  if (response.has_opened() || response.has_attached()) on_served();
  if (response.has_kept()) {
    on_keep_alive_result(now, response.kept());
  } else {
    events_.on_response(now, response);
  }
  if (is_move_request(response)) {
    is_blameless_ = false;
    is_broken_ = true;
    set_last_failure(fmt::format("{}: the server is lagging and redirected the client", server_name()));
  }
}

void SessionStream::on_keep_alive_result(Instant now, const v1::SessionsKept& kept) {
  const auto found = std::ranges::find(pending_keep_alives_, kept.id(), &SentKeepAlive::id);
  if (found == pending_keep_alives_.end()) return;
  const SentKeepAlive sent = std::move(*found);
  pending_keep_alives_.erase(found);
  const std::unordered_set<int64_t> gone(kept.gone().begin(), kept.gone().end());
  const std::unordered_set<int64_t> failed(kept.failed().begin(), kept.failed().end());
  bool renewed = false;
  for (const int64_t session : sent.sessions) {
    const auto became = gone.contains(session)     ? SessionCore::KeepAliveResult::kGone
                        : failed.contains(session) ? SessionCore::KeepAliveResult::kFailed
                                                   : SessionCore::KeepAliveResult::kRenewed;
    renewed |= became != SessionCore::KeepAliveResult::kFailed;
    events_.on_keep_alive_result(now, session, sent.sent, became);
  }
  if (renewed) {
    unary_caller_.inquiry().on_round_trip(now - sent.sent);
    on_served();
    unrenewed_since_ = kNever;
  } else if (unrenewed_since_ == kNever) {
    unrenewed_since_ = sent.sent;
  }
}

}  // namespace conclave::client
