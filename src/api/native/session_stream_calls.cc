#include "api/native/session_stream_calls.h"

#include <deque>
#include <optional>
#include <string>
#include <utility>

#include "api/call/stream_call.h"
#include "api/call/watch_heartbeat.h"
#include "base/mark.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::GrpcCode;

constexpr std::string_view kSlowReaderMessage = "the client does not read its responses fast enough";

// The base of calls that stream session responses to the client, with a limit on their backlog.
class SessionPushCall : public StreamCall, public SessionsHost::Listener {
 public:
  SessionPushCall(Context& context, SessionsHost& host, net::ServerCall& wire, const Method& method)
      : StreamCall(context, wire, method), host_(host) {}

  void on_drained() override {
    if (is_open()) (void)account_backlog();
  }
  void on_refused(node::RequestId, ErrorId) override {}

 protected:
  [[nodiscard]] SessionsHost& host() { return host_; }
  [[nodiscard]] std::optional<SessionsHost::StreamId> stream() const { return stream_; }
  // Enabling access control ends a stream that was opened without it, so that its client logs in and attaches again.
  [[nodiscard]] bool predates_access_control() { return !began_with_access_control_ && rules().enabled(); }
  // Ends the call and returns false if there are too many streams.
  [[nodiscard]] bool open_stream() {
    stream_ = host_.add_stream(*this, *this);
    if (stream_) host_.open(*stream_);
    if (!stream_) fail(overloaded_error("this server has too many session streams"));
    return stream_.has_value();
  }
  using StreamCall::fail;
  void fail(const v1::Error& error) { finish(status_with_retry_delay(context(), error)); }
  void push(std::string message) {
    if (!has_room_for_finished(message.size())) return fail(overloaded_error(kSlowReaderMessage));
    send_message(std::move(message));
    (void)account_backlog();
  }
  // Returns the size of the queued requests.
  [[nodiscard]] virtual size_t queued_request_bytes() const { return 0; }
  // Accounts for this stream's backlog. Ends the call and returns false if a limit is exceeded.
  [[nodiscard]] bool account_backlog() {
    const size_t held = wire().queued_bytes() + queued_request_bytes();
    const size_t counts = held > kUncountedBacklogBytesMax ? held : 0;
    host_.streams().backlog_bytes() += counts - accounted_backlog_bytes_;
    accounted_backlog_bytes_ = counts;
    const bool is_one_of_many =
        held > kStreamBytesQueuedMax && host_.streams().backlog_bytes() > kTotalSessionStreamBytesMax;
    if (held <= kSessionStreamBytesMax && !is_one_of_many) return true;
    REACHED(session_stream_not_read);
    fail(overloaded_error(kSlowReaderMessage));
    return false;
  }
  void on_closed() override {
    host_.streams().backlog_bytes() -= std::exchange(accounted_backlog_bytes_, 0);
    if (stream_) host_.close(*std::exchange(stream_, std::nullopt));
    StreamCall::on_closed();
  }

 private:
  SessionsHost& host_;
  std::optional<SessionsHost::StreamId> stream_;
  size_t accounted_backlog_bytes_ = 0;  // this stream's share of SessionStreams::backlog_bytes()
  const bool began_with_access_control_ = rules().enabled();
};

// Serves the bidirectional Sessions.Session stream. After a half-close it ends once all requests are answered.
class SessionStreamCall final : public SessionPushCall {
 public:
  using SessionPushCall::SessionPushCall;

  void on_admitted(ByteView message) override {
    // Ending the stream makes the client try another server, and repeat its unanswered operations there.
    if (is_open() && context().is_cut_off()) return fail(native_error(ErrorId::kNoLeader));
    if (!is_open() || (!stream() && !open_stream())) return;
    if (requests_.empty() && can_process_request()) {
      handle_request(message);
      return;
    }
    if (requests_.size() >= kSessionRequestsWaitingMax) {
      REACHED(session_requests_refused);
      fail(overloaded_error(kSlowReaderMessage));
      return;
    }
    requests_.emplace_back(message);
    request_bytes_ += message.size();
    (void)account_backlog();
  }
  void on_client_half_closed() override {
    if (!is_open()) return;
    half_closed_ = true;
    finish_if_all_answered();
  }
  void on_drained() override {
    if (is_open() && account_backlog()) process_queued_requests();
  }
  void on_response(v1::SessionResponse&& response) override {
    // End the stream if the observer has lost its permission. The client reconnects, and its new Observe is refused.
    if (response.has_leadership() && !response.has_error() &&
        !check_caller().require_read_below(response.leadership().name()).allows()) {
      fail(ErrorId::kLeaderChanged);
      return;
    }
    if (const std::string& why = response.error().reason();
        why == reason::kPermissionDenied || why == reason::kUnauthenticated) {
      response.mutable_error()->mutable_message()->append(cause_of_denial());
    }
    if (response.has_kept() && unanswered_keep_alives_ > 0) --unanswered_keep_alives_;
    push(response.SerializeAsString());
    if (is_open()) process_queued_requests();
  }

 protected:
  bool is_still_authorized() override { return !predates_access_control(); }
  size_t queued_request_bytes() const override { return request_bytes_; }
  void on_closed() override {
    requests_.clear();
    SessionPushCall::on_closed();
  }

 private:
  [[nodiscard]] bool can_process_request() {
    return wire().queued_bytes() < kStreamBytesQueuedMax &&
           host().streams().pending_attach_count(*stream()) < kPendingAttachesPerStreamMax;
  }
  void handle_request(ByteView message) {
    v1::SessionRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      fail(native_error(ErrorId::kMalformed));
      return;
    }
    if (request.has_keep_alive()) ++unanswered_keep_alives_;
    host().request(*stream(), std::move(request));
  }
  // Guards against recursion, because a request can be answered synchronously.
  void process_queued_requests() {
    if (std::exchange(is_processing_, true)) return;
    while (is_open() && !requests_.empty() && can_process_request()) {
      const std::string message = std::move(requests_.front());
      requests_.pop_front();
      request_bytes_ -= message.size();
      handle_request(message);
    }
    is_processing_ = false;
    if (is_open() && account_backlog()) finish_if_all_answered();
  }
  void finish_if_all_answered() {
    if (!half_closed_ || !requests_.empty() || unanswered_keep_alives_ > 0) return;
    if (!stream() || host().streams().unanswered_count(*stream()) == 0) finish({});
  }

  std::deque<std::string> requests_;  // requests that are queued by flow control
  size_t request_bytes_ = 0;
  size_t unanswered_keep_alives_ = 0;  // the number of unanswered keep-alives
  bool half_closed_ = false;
  bool is_processing_ = false;
};

// The base of calls that take one request and then stream events.
class SessionSubscriptionCall : public SessionPushCall {
 public:
  using SessionPushCall::SessionPushCall;

  void on_admitted(ByteView message) override {
    if (!is_open() || std::exchange(has_request_, true)) return;
    v1::SessionRequest request;
    if (!to_request(message, request)) {
      fail(native_error(ErrorId::kMalformed));
    } else if (request.has_observe() && !add_watch()) {
      fail(native_error(ErrorId::kNamespaceWatches));
    } else if (open_stream()) {
      host().request(*stream(), std::move(request));
    }
  }
  void on_client_half_closed() override {
    if (is_open() && !has_request_) fail(GrpcCode::kUnimplemented, "the call ended without a request");
  }
  void on_response(v1::SessionResponse&& response) override {
    if (response.has_error()) {
      fail(response.error());
    } else {
      handle_response(response);
    }
  }

 protected:
  [[nodiscard]] virtual bool to_request(ByteView message, v1::SessionRequest& request) = 0;
  virtual void handle_response(const v1::SessionResponse& response) = 0;

 private:
  bool has_request_ = false;
};

// Serves Sessions.Events and Sessions.Attach, which differ only in their request.
template <class Request>
class SessionEventsCall final : public SessionSubscriptionCall {
 public:
  using SessionSubscriptionCall::SessionSubscriptionCall;

 protected:
  bool is_still_authorized() override { return !predates_access_control() && recheck_access().allows(); }
  bool to_request(ByteView message, v1::SessionRequest& request) override {
    if (std::is_same_v<Request, v1::AttachRequest>) {
      v1::AttachRequest from;
      if (!from.ParseFromArray(message.data(), static_cast<int>(message.size()))) return false;
      request.set_session(from.session());
      *request.mutable_attach() = std::move(*from.mutable_attach());
    } else {
      v1::SessionIdentity identity;
      if (!identity.ParseFromArray(message.data(), static_cast<int>(message.size()))) return false;
      request.set_session(identity.session());
      request.mutable_attach()->set_secret(identity.secret());
      request.mutable_attach()->set_incarnation(identity.incarnation());
    }
    attachment_ = {request.session(), request.attach().incarnation()};
    return true;
  }
  void handle_response(const v1::SessionResponse& response) override {
    if (response.has_attached() && !std::exchange(is_attached_, true)) {
      host().streams().add_event_stream(attachment_);
      context().timers().set(heartbeat_, context().now() + kEventHeartbeatInterval);
    }
    push(response.SerializeAsString());
    if (is_open() && response.has_ended()) finish({});
  }
  void on_closed() override {
    context().timers().stop(heartbeat_);
    if (std::exchange(is_attached_, false)) host().streams().remove_event_stream(attachment_);
    SessionSubscriptionCall::on_closed();
  }

 private:
  class HeartbeatTimer final : public TimerTarget {
   public:
    explicit HeartbeatTimer(SessionEventsCall& call) : call_(call) {}
    void on_timer(Instant now) override { call_.send_heartbeat(now); }

   private:
    SessionEventsCall& call_;
  };

  void send_heartbeat(Instant now) {
    // The timer is set first, because push() may end the call.
    context().timers().set(heartbeat_, now + kEventHeartbeatInterval);
    v1::SessionResponse response;
    response.set_session(attachment_.first);
    response.mutable_heartbeat();
    push(response.SerializeAsString());
  }

  HeartbeatTimer heartbeat_{*this};
  SessionStreams::Attachment attachment_;
  bool is_attached_ = false;
};

class ObserveElectionCall final : public SessionSubscriptionCall {
 public:
  ObserveElectionCall(Context& context, SessionsHost& host, net::ServerCall& wire, const Method& method)
      : SessionSubscriptionCall(context, host, wire, method), heartbeat_(context, wire, [this] { push({}); }) {
    end_when_cut_off();
  }

 protected:
  bool to_request(ByteView message, v1::SessionRequest& request) override {
    return request.mutable_observe()->ParseFromArray(message.data(), static_cast<int>(message.size()));
  }
  void handle_response(const v1::SessionResponse& response) override {
    if (!response.has_leadership()) return;
    heartbeat_.begin();
    push(response.leadership().SerializeAsString());
  }
  void on_closed() override {
    heartbeat_.stop();
    SessionSubscriptionCall::on_closed();
  }

 private:
  WatchHeartbeat heartbeat_;
};

}  // namespace

constinit const Handler kSessionsSessionHandler = make_call_with<SessionStreamCall, SessionsHost>;
constinit const Handler kSessionsEventsHandler = make_call_with<SessionEventsCall<v1::SessionIdentity>, SessionsHost>;
constinit const Handler kSessionsAttachHandler = make_call_with<SessionEventsCall<v1::AttachRequest>, SessionsHost>;
constinit const Handler kElectionsObserveHandler = make_call_with<ObserveElectionCall, SessionsHost>;

net::GrpcStatus status_with_retry_delay(Context& context, const v1::Error& error) {
  net::GrpcStatus status = status_of(error);
  if (error.reason() == reason::kOverloaded) status.retry_after = context.retry_after();
  return status;
}

v1::Error overloaded_error(std::string_view why) {
  return native_error(GrpcCode::kResourceExhausted, reason::kOverloaded, why);
}

}  // namespace conclave::api
