#include "client/transport/unary_caller.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "base/base64.h"
#include "client/core/limits.h"
#include "client/transport/address_learner.h"
#include "client/transport/promise.h"
#include "conclave/client/etcd_subset.pb.h"
#include "conclave/reasons.h"
#include "conclave/v1/methods.h"
#include "net/slow_link.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

// An attempt that can be retried elsewhere may be silent for half of the call's timeout, but at least this long.
constexpr Duration kAttemptTimeoutMin = 500ms;
// The backoff after all servers have been tried.
constexpr Duration kCallBackoffMin = 20ms;
constexpr Duration kCallBackoffMax = 200ms;
constexpr Duration kSilenceCheckInterval = 50ms;
constexpr Duration kPasswordFileInterval = 100ms;
static_assert(limits::kUploadRateMin == net::kSlowLinkBytesPerSecond);

// Returns whether the error is a final answer, which a retry would not change.
bool is_final_error(const net::GrpcStatus& status) {
  if (reason::is_final(status.reason)) return true;
  return status.code != net::grpc_code::kCancelled && status.code != net::grpc_code::kDeadlineExceeded &&
         status.code != net::grpc_code::kInternal && status.code != net::grpc_code::kUnavailable &&
         status.code != net::grpc_code::kResourceExhausted;
}

// Returns whether the error guarantees that the request was not applied.
bool is_not_applied(const net::GrpcStatus& status) {
  if (status.code == net::grpc_code::kResourceExhausted || status.was_refused) return true;
  return status.code == net::grpc_code::kUnavailable && reason::is_not_applied(status.reason);
}

// Returns whether the server is reachable but temporarily unable to serve.
bool is_temporary_error(const net::GrpcStatus& status) {
  return status.code == net::grpc_code::kUnavailable && reason::is_from_replica(status.reason);
}

// Ranks the errors of several servers by what they say about the cluster. An error from a running server says more
// than a failed connection, and a temporary error even promises that a retry may succeed.
int significance_of(const net::GrpcStatus& status) {
  if (is_temporary_error(status)) return 2;
  return is_not_applied(status) ? 1 : 0;
}

net::GrpcStatus unavailable_status(std::string_view message, std::string reason) {
  return {.code = net::grpc_code::kUnavailable, .message = std::string(message), .reason = std::move(reason)};
}

// A server without a leader would stall a write that another server could accept.
bool has_no_leader(std::string_view status) {
  etcd::StatusResponse response;
  return response.ParseFromString(std::string(status)) && response.has_header() && response.leader() == 0;
}

}  // namespace

struct UnaryCaller::Call {
  std::string path;
  std::string request;
  RetryPolicy retry_policy = RetryPolicy::kIdempotent;
  bool waits_for_server = false;  // Keep retrying even if no server is reachable.
  Instant end{};
  Duration attempt_timeout{};
  Duration backoff = kCallBackoffMin;
  size_t endpoint = 0;
  size_t servers_tried = 0;    // the number of servers tried in this round
  std::string token{};         // sent with the last attempt
  std::string password{};      // likewise
  bool was_connected = false;  // when the last attempt began
  bool was_refused = false;
  bool has_discovered = false;  // A discovery has run for this round.
  uint64_t requests_sent = 0;
  Instant unanswered_since = kNever;
  // When the server was last asked for a sign of life beside a large request, and when it last gave one.
  Instant asked_beside_at{};
  Instant answered_beside_at{};
  bool is_probing = false;
  bool may_have_applied = false;  // An earlier attempt may have been applied.
  Answer failure;                 // the most significant error of this round
  AnswerCallback on_result;
  std::shared_ptr<ClusterPin> history;
};

UnaryCaller::UnaryCaller(net::Loop& loop, std::vector<net::Endpoint> endpoints)
    : loop_(loop),
      servers_(loop, std::move(endpoints)),
      cluster_choice_(loop, servers_.given(), [this] { on_cluster_chosen(); }) {
  servers_.set_cluster(cluster_choice_.header());
  for (const net::Endpoint& endpoint : servers_.given()) {
    if (endpoint.credentials) credentials_ = endpoint.credentials;
    if (endpoint.tls && !renewal_warning_) renewal_warning_ = std::make_unique<RenewalWarning>(loop, endpoint.tls);
  }
  if (!credentials_) return;
  password_ = credentials_->password;
  if (credentials_->password_file.empty()) return;
  password_file_ = std::make_unique<PasswordFile>(credentials_->password_file, password_);
  password_ = password_file_->choose(Instant{});
}

UnaryCaller::~UnaryCaller() {
  loop_.cancel(silence_timer_);
}

void UnaryCaller::shut_down() {
  is_shut_down_ = true;
  cluster_choice_.shut_down();
  inquiry_.shut_down();
  loop_.cancel(silence_timer_);
  servers_.shut_down();
  learner_.reset();
  renewal_warning_.reset();
  while (!pending_calls_.empty()) finish(std::shared_ptr(*pending_calls_.begin()), {});
}

void UnaryCaller::follow_cluster() {
  if (!learner_) learner_ = std::make_unique<AddressLearner>(loop_, *this);
}

void UnaryCaller::on_success(size_t endpoint) {
  servers_.on_success(endpoint);
  inquiry_.on_success(endpoint);
  if (learner_) learner_->on_success(endpoint);
}

void UnaryCaller::on_failure(size_t endpoint, const net::GrpcStatus& status, bool was_connected) {
  cluster_choice_.on_call_failed(status);
  history_check_.on_call_failed(status);
  const bool is_lost_connection = was_connected && status.reason == reason::kNoServer;
  if (!is_lost_connection && status.code != net::grpc_code::kResourceExhausted && !is_access_refusal(status))
    servers_.on_failure(endpoint);
}

size_t UnaryCaller::successor_of(size_t failed) {
  const std::optional<size_t> found = inquiry_.successor_of(failed);
  if (!found) return servers_.after(failed);
  servers_.offer(*found);
  return *found;
}

void UnaryCaller::finish(const std::shared_ptr<Call>& call, Answer answer) {
  if (call->may_have_applied && !answer.status.ok() && !is_final_error(answer.status)) answer.may_have_applied = true;
  if (pending_calls_.erase(call) != 0) call->on_result(std::move(answer));
}

void UnaryCaller::call(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout,
                       Done done, std::shared_ptr<ClusterPin> history) {
  start_call(
      path, std::move(request), retry_policy, timeout, true, preferred_endpoint_,
      [this, is_native = path.starts_with("/conclave."), done = std::move(done)](Answer answer) mutable {
        if (is_shut_down_) return done(std::unexpected(client_closed()));
        if (answer.status.ok()) return done(std::move(answer.message));
        // Every release has etcd's calls, so only a proxy can fail to know those.
        if (is_native && is_unknown_call(answer.status))
          return done(std::unexpected(unknown_call_error(servers_.at(answer.endpoint).text())));
        Error error{ErrorKind::kNotApplied, reason_of_temporary_failure(answer.status),
                    fmt::format("{}: {}", servers_.at(answer.endpoint).text(), answer.status.message)};
        if (error.reason == reason::kNoServer && answer.status.code == net::grpc_code::kResourceExhausted) {
          error.reason = reason::kOverloaded;
        }
        if (answer.status.reason == reason::kDatabaseFull) error.message += " (the quota or a disk is full)";
        if (answer.was_arriving) error.reason = reason::kTimedOut;
        if (answer.may_have_applied) {
          error.kind = ErrorKind::kOutcomeUnknown;
          error.reason = reason::kUnknownOutcome;
        } else if (is_final_error(answer.status)) {
          error.kind = ErrorKind::kRejected;
          error.reason = reason_of(answer.status);
        }
        if (error.reason == reason::kClustersDiffer) error = clusters_differ_error(answer.status);
        done(std::unexpected(std::move(error)));
      },
      std::move(history));
}

void UnaryCaller::call_fail_fast(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout,
                                 AnswerCallback on_result, std::shared_ptr<ClusterPin> history) {
  start_call(path, std::move(request), retry_policy, timeout, false, preferred_endpoint_, std::move(on_result),
             std::move(history));
}

void UnaryCaller::start_call(std::string_view path, std::string request, RetryPolicy retry_policy, Duration timeout,
                             bool waits_for_server, size_t endpoint, AnswerCallback on_result,
                             std::shared_ptr<ClusterPin> history) {
  const auto call = std::make_shared<Call>(Call{
      .path = std::string(path),
      .request = std::move(request),
      .retry_policy = retry_policy,
      .waits_for_server = waits_for_server,
      .end = loop_.now() + timeout,
      .attempt_timeout = servers_.given().size() == 1 ? timeout : std::max(kAttemptTimeoutMin, timeout / 2),
      .endpoint = endpoint,
      .failure = {.status = unavailable_status("the timeout expired before the request was sent", reason::kTimedOut),
                  .message = {},
                  .endpoint = endpoint},
      .on_result = std::move(on_result),
      .history = std::move(history),
  });
  pending_calls_.insert(call);
  attempt(call);
}

void UnaryCaller::on_cluster_chosen() {
  servers_.set_cluster(cluster_choice_.header());
  preferred_endpoint_ = cluster_choice_.with_quorum(preferred_endpoint_);
}

void UnaryCaller::choose_cluster_for(const std::shared_ptr<Call>& call) {
  cluster_choice_.make(call->end, [this, call](const net::GrpcStatus& status) {
    call->has_discovered = true;
    const bool has_tried_a_server = call->backoff > kCallBackoffMin;
    // If the time is up, what a server said in an earlier round explains more.
    if (!status.ok() && (is_final_error(status) || !has_tried_a_server)) call->failure.status = status;
    if (!status.ok()) return finish(call, std::move(call->failure));
    call->endpoint = cluster_choice_.with_quorum(call->endpoint);
    attempt(call);
  });
}

void UnaryCaller::log_in(size_t endpoint, Duration timeout, AnswerCallback on_result) {
  const Instant end = loop_.now() + timeout;
  // Sessions and watches all log in after a rotation. They take turns, so that an old password is only one guess.
  if (is_trying_password_file_ || !refresh_password()) {
    loop_.call_at(std::min(end, loop_.now() + kPasswordFileInterval), [this, endpoint, end, old_token = token_,
                                                                       on_result = std::move(on_result)]() mutable {
      if (is_shut_down_) return;
      if (!token_.empty() && token_ != old_token) return on_result({.status = {}, .message = {}, .endpoint = endpoint});
      if (loop_.now() < end) return log_in(endpoint, end - loop_.now(), std::move(on_result));
      const auto silence = unavailable_status("the login was not answered", reason::kNoServer);
      on_result({.status = password_.empty() ? password_wait_status() : silence, .message = {}, .endpoint = endpoint});
    });
    return;
  }
  is_trying_password_file_ = has_password_file();
  etcd::AuthenticateRequest request;
  request.set_name(credentials_->user);
  request.set_password(password());
  start_call(rpc::etcd::auth::kAuthenticate.path, request.SerializeAsString(), RetryPolicy::kIdempotent, timeout, true,
             endpoint, [this, end, used = password_, on_result = std::move(on_result)](Answer answer) mutable {
               if (is_shut_down_) return;
               is_trying_password_file_ = false;
               if (tries_other_password(answer.status, used))
                 return log_in(answer.endpoint, end - loop_.now(), std::move(on_result));
               if (answer.status.ok() || is_wrong_password(answer.status)) was_password_refused_ = !answer.status.ok();
               etcd::AuthenticateResponse response;
               is_access_control_off_ = answer.status.reason == reason::kAuthNotEnabled;
               if (is_access_control_off_) {
                 answer.status = {};
               } else if (answer.status.ok() && response.ParseFromString(answer.message) && !response.token().empty()) {
                 set_token(response.token());
                 on_password_accepted(used);
               } else if (answer.status.ok()) {
                 answer.status = {.code = net::grpc_code::kInternal,
                                  .message = "the answer to a login contains no token",
                                  .reason = reason::kUnreadable};
               } else if (answer.status.code == net::grpc_code::kDeadlineExceeded) {
                 answer.status.message += fmt::format(" ({})", kLoginDelayHint);
               } else if (is_wrong_password(answer.status) && password_file_) {
                 answer.status.message += fmt::format(" (the password is from {})", credentials_->password_file);
               }
               on_result(std::move(answer));
             });
}

void UnaryCaller::log_in_for(const std::shared_ptr<Call>& call) {
  log_in(call->endpoint, call->end - loop_.now(), [this, call](Answer answer) {
    if (!answer.status.ok()) return finish(call, std::move(answer));
    call->endpoint = answer.endpoint;
    attempt(call);
  });
}

void UnaryCaller::set_token(std::string token) {
  token_ = std::move(token);
  servers_.set_metadata("token", token_);
}

bool UnaryCaller::may_login_help(const net::GrpcStatus& status, const std::string& token) const {
  // Without a token, the server may have taken the name in the client's certificate for the user.
  return can_log_in() && (is_unauthenticated(status) || (token.empty() && is_permission_denied(status)));
}

void UnaryCaller::forget_token(const std::string& refused) {
  is_access_control_off_ = false;
  if (token_ == refused) set_token({});
}

void UnaryCaller::set_password(std::string chosen) {
  password_ = std::move(chosen);
  if (sends_password_) send_password();
}

void UnaryCaller::send_password() {
  sends_password_ = true;
  // A refused password would count as a guess even in a call that needs none.
  servers_.set_metadata("authorization",
                        password_.empty() ? "" : "Basic " + to_base64(credentials_->user + ":" + password_));
}

bool UnaryCaller::refresh_password() {
  if (!password_file_) return true;
  set_password(password_file_->choose(loop_.now()));
  if (password_.empty()) refusal_warning_.print(password_file_->wait_message());
  return !password_.empty();
}

void UnaryCaller::on_password_accepted(const std::string& used) {
  has_password_worked_ = true;
  refusal_warning_.on_accepted();
  if (password_file_) password_file_->on_accepted(used);
}

net::GrpcStatus UnaryCaller::password_wait_status() const {
  return unavailable_status(password_file_->wait_message(), reason::kNoServer);
}

bool UnaryCaller::is_password_refusal(const net::GrpcStatus& status) const {
  return is_wrong_password(status) || (sends_password_ && is_unauthenticated(status));
}

bool UnaryCaller::tries_other_password(const net::GrpcStatus& status, const std::string& used) {
  if (!credentials_ || !is_password_refusal(status) || status.reason == reason::kRulesChanged) return false;
  if (password_file_) {
    if (!password_file_->waits_after_refusal(used, loop_.now())) return false;
    if (used == password_) set_password({});
    return true;
  }
  if (!credentials_->untrimmed_password.empty()) {
    const bool was_trimmed = used == credentials_->password;
    set_password(was_trimmed ? credentials_->untrimmed_password : credentials_->password);
    if (was_trimmed) return true;
  }
  // The refusal of a first login is the error of its call. A later one may show only as the loss of a lock.
  if (has_password_worked_) {
    refusal_warning_.print(
        fmt::format("the password was refused; user '{}' has got a new one or was deleted", credentials_->user));
  }
  return false;
}

template <class Callback>
auto UnaryCaller::unless_left(const std::shared_ptr<Call>& call, Callback callback) {
  call->unanswered_since = loop_.now();
  if (silence_timer_ == 0 && servers_.given().size() > 1)
    silence_timer_ = loop_.call_at(loop_.now() + limits::kSuspectAfter, [this] { leave_silent_servers(); });
  return [this, call, number = ++call->requests_sent, callback = std::move(callback)](const net::GrpcStatus& status,
                                                                                      auto response) {
    if (number != call->requests_sent) return;
    if (status.ok() && call->unanswered_since != kNever) inquiry_.on_round_trip(loop_.now() - call->unanswered_since);
    call->unanswered_since = kNever;
    // This call may have no time left for another server, but the next one should not wait for the same.
    if (status.code == net::grpc_code::kDeadlineExceeded) {
      servers_.on_failure(call->endpoint);
      if (preferred_endpoint_ == call->endpoint) preferred_endpoint_ = successor_of(call->endpoint);
    }
    callback(status, response);
  };
}

net::Channel& UnaryCaller::channel_of(const Call& call) {
  return call.request.size() > limits::kSmallBytesMax ? servers_.upload_channel(call.endpoint)
                                                      : servers_.channel(call.endpoint);
}

bool UnaryCaller::is_attempt_over(const std::shared_ptr<Call>& call) {
  if (call->is_probing || call->retry_policy == RetryPolicy::kNonIdempotent) return false;
  const Instant now = loop_.now();
  const Instant heard_at =
      std::max({call->unanswered_since, call->answered_beside_at, channel_of(*call).advanced_at()});
  // Kernels and proxies hide how far an upload has come.
  const bool may_be_uploading = call->request.size() > limits::kSmallBytesMax &&
                                now < call->unanswered_since + net::time_on_slow_link(call->request.size());
  if (may_be_uploading && now >= std::max(heard_at, call->asked_beside_at) + call->attempt_timeout / 3) {
    call->asked_beside_at = now;
    channel(call->endpoint)
        .call(rpc::endpoint::kIdentify.path, {}, call->attempt_timeout,
              [this, call, number = call->requests_sent](const net::GrpcStatus& status, ByteView) {
                if (status.ok() && number == call->requests_sent) call->answered_beside_at = loop_.now();
              });
  }
  return now >= heard_at + call->attempt_timeout;
}

void UnaryCaller::leave_silent_servers() {
  silence_timer_ = 0;
  bool is_any_waiting = false;
  // A call's callback may start and end others.
  for (const std::shared_ptr<Call>& call : std::vector(pending_calls_.begin(), pending_calls_.end())) {
    if (!pending_calls_.contains(call) || call->unanswered_since == kNever) continue;
    const bool is_late = is_attempt_over(call);
    if (!is_late && !inquiry_.is_replaced_leader(call->endpoint, call->unanswered_since)) {
      is_any_waiting = true;
      continue;
    }
    ++call->requests_sent;
    call->unanswered_since = kNever;
    if (preferred_endpoint_ == call->endpoint) preferred_endpoint_ = successor_of(call->endpoint);
    const net::GrpcStatus status = is_late ? net::GrpcStatus{.code = net::grpc_code::kDeadlineExceeded,
                                                             .message = "deadline exceeded",
                                                             .reason = reason::kTimedOut}
                                           : unavailable_status(kReplacedLeaderMessage, reason::kNoServer);
    call->is_probing ? try_next_endpoint(call, status) : on_answer(call, status, {});
  }
  if (is_any_waiting && silence_timer_ == 0 && !is_shut_down_)
    silence_timer_ = loop_.call_at(loop_.now() + kSilenceCheckInterval, [this] { leave_silent_servers(); });
}

void UnaryCaller::attempt(const std::shared_ptr<Call>& call) {
  if (!pending_calls_.contains(call)) return;
  const Duration left = std::min(call->end - loop_.now(), call->attempt_timeout);
  if (left <= Duration::zero()) return finish(call, std::move(call->failure));
  // A close needs only the session's secret, so it waits for no login or password.
  const bool needs_user = call->path != rpc::sessions::kClose.path;
  if (!may_send() && needs_user) {
    call->failure.status = password_wait_status();
    loop_.call_at(loop_.now() + std::min(left, kPasswordFileInterval), [this, call] { attempt(call); });
    return;
  }
  if (!cluster_choice_.is_made() && !call->has_discovered) return choose_cluster_for(call);
  if (needs_login() && needs_user && call->path != rpc::etcd::auth::kAuthenticate.path) return log_in_for(call);
  call->endpoint = servers_.start_at(call->endpoint);
  net::Channel& channel = channel_of(*call);
  call->was_connected = channel.is_connected();
  call->password = password_;
  if (call->history) return send_within_history(call, left);
  const bool may_lead = channel.is_connected() && call->failure.status.reason != reason::kNoLeader;
  if (call->retry_policy == RetryPolicy::kIdempotent || may_lead) return send_request(call);
  // Probe the server before sending a write. If the probe fails, the write can safely go to another server.
  call->is_probing = true;
  channel.call(rpc::etcd::maintenance::kStatus.path, {}, left,
               unless_left(call, [this, call](const net::GrpcStatus& status, ByteView response) {
                 // A second attempt with a wrong password would only lengthen the delay that follows it.
                 if (is_password_refusal(status)) return on_answer(call, status, response);
                 const bool is_cut_off = status.ok() && has_no_leader(response);
                 if (!is_cut_off && (status.ok() || is_final_error(status))) return send_request(call);
                 try_next_endpoint(
                     call, is_cut_off ? unavailable_status("etcdserver: no leader", reason::kNoLeader) : status);
               }));
}

void UnaryCaller::send_within_history(const std::shared_ptr<Call>& call, Duration timeout) {
  call->is_probing = true;
  history_check_.identify(
      call->endpoint, timeout,
      unless_left(call, [this, call](const net::GrpcStatus& status, const std::optional<ClusterName>& found) {
        if (!status.ok()) return try_next_endpoint(call, status);
        const net::GrpcStatus entered = HistoryCheck::enter(*call->history, found);
        if (!entered.ok()) return finish(call, {.status = entered, .message = {}, .endpoint = call->endpoint});
        send_request(call);
      }));
}

void UnaryCaller::send_request(const std::shared_ptr<Call>& call) {
  const Duration left = call->end - loop_.now();
  if (left <= Duration::zero()) return finish(call, std::move(call->failure));
  if (sends_password_ && call->password != password_) return attempt(call);
  call->token = token_;
  call->is_probing = false;
  const auto on_end = [this, call, sent_at = loop_.now(), left](const net::GrpcStatus& status, ByteView response) {
    const bool was_arriving =
        status.code == net::grpc_code::kDeadlineExceeded && channel_of(*call).advanced_at() > sent_at + left / 2;
    if (!was_arriving || call->retry_policy != RetryPolicy::kIdempotent) return on_answer(call, status, response);
    Answer answer{.status = status, .message = {}, .endpoint = call->endpoint, .was_arriving = true};
    answer.status.message = "its answer was still arriving when the time was up";
    finish(call, std::move(answer));
  };
  // The request gets all the time that is left. leave_silent_servers() ends the attempt sooner unless it advances.
  // But a small write has nothing to advance, and its server may answer by the deadline with what it is waiting for.
  const bool is_small_write =
      call->retry_policy == RetryPolicy::kIdempotentWrite && call->request.size() <= limits::kSmallBytesMax;
  const Duration timeout = is_small_write ? std::min(left, call->attempt_timeout) : left;
  net::Channel& channel = channel_of(*call);
  const auto start = [&] { channel.call(call->path, call->request, timeout, unless_left(call, on_end)); };
  call->history ? history_check_.within(*call->history, call->endpoint, channel, start) : start();
}

void UnaryCaller::on_answer(const std::shared_ptr<Call>& call, const net::GrpcStatus& status,
                            std::string_view response) {
  Answer answer{.status = status, .message = std::string(response), .endpoint = call->endpoint};
  if (call->path != rpc::etcd::auth::kAuthenticate.path && may_login_help(status, call->token) &&
      !std::exchange(call->was_refused, true)) {
    // A refused call has changed nothing, so even a write may be repeated.
    forget_token(call->token);
    return attempt(call);
  }
  if (sends_password_ && tries_other_password(status, call->password)) return attempt(call);
  if (status.ok() || is_final_error(status)) {
    preferred_endpoint_ = call->endpoint;
    if (status.ok()) on_success(call->endpoint);
    // AuthStatus, a close and some writes succeed even with a wrong password.
    const bool needs_user = call->retry_policy == RetryPolicy::kIdempotent &&
                            call->path != rpc::etcd::auth::kAuthStatus.path && call->path != rpc::sessions::kClose.path;
    if (status.ok() && sends_password_ && needs_user) on_password_accepted(call->password);
    if (status.ok() && call->history) call->history->has_begun = true;
    return finish(call, std::move(answer));
  }
  if (call->retry_policy == RetryPolicy::kIdempotent || is_not_applied(status)) return try_next_endpoint(call, status);
  if (call->retry_policy == RetryPolicy::kIdempotentWrite) {
    call->may_have_applied = true;
    return try_next_endpoint(call, status);
  }
  answer.may_have_applied = true;
  if (is_not_applied(call->failure.status)) {
    answer.status.message += fmt::format("; the attempt before it was refused: {}", call->failure.status.message);
  }
  finish(call, std::move(answer));
}

void UnaryCaller::try_next_endpoint(const std::shared_ptr<Call>& call, const net::GrpcStatus& error) {
  on_failure(call->endpoint, error, call->was_connected);
  // The order of the endpoints must not decide whether the call is retried, or which error it reports.
  // An attempt that was cut short by the call's own end says nothing new either.
  const bool is_cut_short = error.code == net::grpc_code::kDeadlineExceeded && loop_.now() >= call->end;
  // Nor may it hide why this server's connection failed just before, for example because a certificate has expired.
  const bool hides_cause =
      is_cut_short && call->failure.endpoint == call->endpoint && call->failure.status.reason == reason::kNoServer;
  if ((call->servers_tried == 0 && !is_cut_short) ||
      (!hides_cause && significance_of(error) >= significance_of(call->failure.status))) {
    call->failure = {.status = error, .message = {}, .endpoint = call->endpoint};
  }
  call->endpoint = successor_of(call->endpoint);
  if (++call->servers_tried < servers_.round_size()) return attempt(call);
  if (!call->waits_for_server && !is_temporary_error(call->failure.status))
    return finish(call, std::move(call->failure));
  call->servers_tried = 0;
  call->has_discovered = false;
  // A write that is sent just before the end would have an unknown outcome, although all others were refused.
  const Instant next = loop_.now() + call->backoff;
  const bool is_too_late =
      next >= call->end || (is_not_applied(call->failure.status) && next + kCallBackoffMax > call->end);
  loop_.call_at(is_too_late ? call->end : next, [this, call] { attempt(call); });
  call->backoff = std::min(2 * call->backoff, kCallBackoffMax);
}

}  // namespace conclave::client
