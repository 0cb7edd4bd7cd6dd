#include "api/native/sessions.h"

#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>

#include "api/call/call.h"
#include "api/native/session_stream_calls.h"
#include "api/native/sessions_host.h"
#include "base/mark.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "conclave/v1/session.pb.h"
#include "coordination/session/session_lifecycle.h"

namespace conclave::api {
namespace {

namespace protobuf = google::protobuf;

using keyspace::ErrorId;
using keyspace::GrpcCode;

// Returns the error for a call whose session ended or moved while the call was waiting.
v1::Error error_of(const v1::SessionEnded& ended) {
  switch (ended.reason()) {
    case v1::SessionEnded::TAKEN_OVER:
      return native_error(GrpcCode::kFailedPrecondition, reason::kTakenOver,
                          "a later incarnation has taken over the session");
    case v1::SessionEnded::MOVED:
      return native_error(GrpcCode::kUnavailable, reason::kUnknownOutcome,
                          "retry on another server with the same sequence number");
    default:
      return native_error(GrpcCode::kNotFound, reason::kSessionExpired,
                          "the session has ended, and with it all it owned");
  }
}

// Runs one request on a short-lived internal stream. Except for Open, the session is attached to it first.
class SessionCall : public UnaryCall, public SessionsHost::Listener {
 public:
  SessionCall(Context& context, SessionsHost& host, net::ServerCall& wire, const Method& method)
      : UnaryCall(context, wire, method), host_(host) {}

  void on_response(v1::SessionResponse&& response) final {
    // Ignore responses that are triggered by withdrawing the operation.
    if (!is_open() || is_withdrawn_) return;
    if (response.has_error()) {
      handle_error(response.error());
    } else if (response.has_ended()) {
      ended(response);
    } else {
      handle_response(response);
    }
  }
  std::optional<coordination::Refusal> check_attached_call() final {
    // Check access again, because the session and its user may have been unknown here when the call was admitted.
    if (const access::Check check = recheck_access(); !check.allows()) {
      record_denial(check);
      return coordination::refusal_of(check.error());
    }
    if (required_event_stream_ && !host_.streams().has_event_stream(*required_event_stream_)) {
      return coordination::Refusal{GrpcCode::kFailedPrecondition, reason::kNotAttached,
                                   "the session's event stream is not on this server"};
    }
    return std::nullopt;
  }

 protected:
  virtual void handle_response(const v1::SessionResponse& response) = 0;
  virtual void handle_error(const v1::Error& error) { fail(error); }
  virtual void ended(const v1::SessionResponse& response) { fail(error_of(response.ended())); }
  // Returns whether the response belongs to this call's operation rather than to another one of the session.
  [[nodiscard]] bool is_own_response(const v1::SessionResponse& response) const {
    return response.sequence() != 0 && response.sequence() == request_.sequence();
  }

  using UnaryCall::fail;
  void fail(const v1::Error& error) { finish(status_with_retry_delay(context(), error)); }
  // Ends the call with an error and returns false if the request cannot be parsed.
  template <class Message>
  [[nodiscard]] bool parse_request(ByteView bytes, Message& message) {
    if (message.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return true;
    fail(native_error(ErrorId::kMalformed));
    return false;
  }
  [[nodiscard]] v1::SessionRequest& request() { return request_; }
  void attach_and_submit(const v1::SessionIdentity& identity) {
    request_.set_session(identity.session());
    request_.set_sequence(identity.sequence());
    // We cannot know whether a unary call is a retry, so we assume that an earlier attempt may be in flight.
    request_.set_again(true);
    if (identity.requires_event_stream()) required_event_stream_.emplace(identity.session(), identity.incarnation());
    if (add_stream()) host_.call(*stream_, identity, request_);
  }
  void submit() {
    if (!add_stream()) return;
    host_.open(*stream_, true);
    host_.request(*stream_, v1::SessionRequest(request_));
  }
  // Ends the operation's wait, even if its command is still in flight.
  void withdraw() {
    is_withdrawn_ = true;
    if (!stream_) return;
    host_.withdraw(*stream_, SessionId(static_cast<uint64_t>(request_.session())), request_.sequence());
  }
  void on_closed() override {
    if (stream_) host_.close(*std::exchange(stream_, std::nullopt));
    UnaryCall::on_closed();
  }

 private:
  [[nodiscard]] bool add_stream() {
    stream_ = host_.add_stream(*this, *this);
    if (!stream_) fail(overloaded_error("this server has too many session streams"));
    return stream_.has_value();
  }

  SessionsHost& host_;
  std::optional<SessionsHost::StreamId> stream_;
  std::optional<SessionStreams::Attachment> required_event_stream_;
  v1::SessionRequest request_;
  bool is_withdrawn_ = false;
};

class OpenSessionCall final : public SessionCall {
 public:
  using SessionCall::SessionCall;

 protected:
  void on_request(ByteView message) override {
    if (!parse_request(message, *request().mutable_open())) return;
    request().set_session(request().open().session());
    submit();
  }
  void handle_response(const v1::SessionResponse& response) override {
    if (response.has_opened()) answer(response.SerializeAsString());
  }
};

class SessionKeepAliveCall final : public SessionCall {
 public:
  using SessionCall::SessionCall;

 protected:
  void on_request(ByteView message) override {
    v1::KeepSession keep;
    if (!parse_request(message, keep)) return;
    request().mutable_keep_alive()->add_sessions(keep.identity().session());
    attach_and_submit(keep.identity());
  }
  void handle_response(const v1::SessionResponse& response) override {
    if (!response.has_kept()) return;
    if (response.kept().gone_size() > 0) {
      fail(error_of(v1::SessionEnded()));
    } else if (response.kept().failed_size() > 0) {
      fail(native_error(ErrorId::kNoLeader));
    } else {
      v1::SessionResponse out = response;
      out.set_session(request().session());
      answer(out.SerializeAsString());
    }
  }
};

// Needs only the session's secret, so that a client whose login was revoked can still give back what it holds.
class CloseSessionCall final : public SessionCall {
 public:
  using SessionCall::SessionCall;

 protected:
  void on_request(ByteView message) override {
    v1::SessionIdentity identity;
    if (!parse_request(message, identity)) return;
    request().mutable_close();
    attach_and_submit(identity);
  }
  void handle_response(const v1::SessionResponse& response) override {
    if (response.has_closed()) answer(response.SerializeAsString());
  }
  // Only its user and root may learn without the secret that a session exists.
  void handle_error(const v1::Error& error) override {
    if (error.reason() != reason::kWrongSecret) return fail(error);
    access::Check check = check_caller();
    if (check.require_user().require_session(SessionId(static_cast<uint64_t>(request().session()))).allows())
      return fail(error);
    record_denial(check);
    fail(native_error(coordination::kNoSuchSession));
  }
  // The notification that the session has ended can arrive before the response to Close.
  void ended(const v1::SessionResponse& response) override {
    const v1::SessionEnded::Reason reason = response.ended().reason();
    if (reason != v1::SessionEnded::CLOSED && reason != v1::SessionEnded::EXPIRED) {
      SessionCall::ended(response);
      return;
    }
    v1::SessionResponse out;
    out.set_session(response.session());
    *out.mutable_place() = response.place();
    out.mutable_closed();
    answer(out.SerializeAsString());
  }
};

// Serves any unary operation that has a single response. It uses reflection to convert the request into a
// SessionRequest and to extract the result from the SessionResponse.
class OperationCall final : public SessionCall {
 public:
  using SessionCall::SessionCall;

 protected:
  void on_request(ByteView message) override {
    const protobuf::Descriptor& form = *method().descriptor()->input_type();
    const std::unique_ptr<protobuf::Message> from(
        protobuf::MessageFactory::generated_factory()->GetPrototype(&form)->New());
    if (!parse_request(message, *from)) return;
    const auto part = [&](std::string_view name) -> const protobuf::Message& {
      return from->GetReflection()->GetMessage(*from, form.FindFieldByName(std::string(name)));
    };
    const protobuf::FieldDescriptor* const chosen =
        form.oneof_decl_count() == 0 ? nullptr
                                     : from->GetReflection()->GetOneofFieldDescriptor(*from, form.oneof_decl(0));
    const protobuf::FieldDescriptor& operation = chosen != nullptr ? *chosen : *form.FindFieldByNumber(kOperationField);
    const protobuf::FieldDescriptor* const to = request().GetDescriptor()->FindFieldByName(operation.name());
    request().GetReflection()->MutableMessage(&request(), to)->CopyFrom(part(operation.name()));
    v1::SessionIdentity identity;
    identity.CopyFrom(part("identity"));
    attach_and_submit(identity);
  }
  void handle_response(const v1::SessionResponse& response) override {
    // Skip the interim response of a Join that is waiting.
    if (!is_own_response(response) || response.joined().waits()) return;
    // A Take may have waited for hours. If its client can log in again, the retry gets the same tasks.
    if (!response.tasks_taken().tasks().empty() && is_login_revoked())
      return fail(native_error(coordination::kUnknownOutcome));
    const protobuf::Reflection& reflection = *response.GetReflection();
    const protobuf::FieldDescriptor* const what =
        reflection.GetOneofFieldDescriptor(response, response.GetDescriptor()->FindOneofByName("what"));
    answer(reflection.GetMessage(response, what).SerializeAsString());
  }
  void on_cancelled() override { withdraw(); }

 private:
  static constexpr int kOperationField = 2;
};

// The base of Acquire and Campaign. It responds when all claims are granted, and withdraws them if the client leaves.
// With answer_when_claimed it responds once the claims are queued, and they no longer depend on the call.
class AwaitGrantCall : public SessionCall {
 public:
  using SessionCall::SessionCall;

 protected:
  void handle_response(const v1::SessionResponse& response) final {
    if (is_own_response(response) && response.has_claimed()) {
      // This is newer than any grant that came before it, which may even be for an earlier claim on the same name.
      claims_.assign(response.claimed().claims().begin(), response.claimed().claims().end());
      are_claims_queued_ = true;
    } else if (response.has_granted()) {
      on_grant(response.granted());
    } else if (response.has_lost()) {
      on_loss(response.lost());
    }
    const auto is_granted = [](const v1::ClaimState& claim) { return claim.granted(); };
    if (!is_open() || !are_claims_queued_) return;
    if (answers_when_claimed_ || std::ranges::all_of(claims_, is_granted)) respond(claims_, response.place());
  }
  void on_cancelled() override {
    if (!answers_when_claimed_) withdraw();
  }
  virtual void respond(const std::vector<v1::ClaimState>& claims, const v1::Place& place) = 0;

  bool answers_when_claimed_ = false;

 private:
  // A candidate's token can change while it waits, so a Campaign matches any token.
  [[nodiscard]] bool matches_token(const v1::ClaimState& claim, int64_t token) {
    return request().has_campaign() || claim.token() == token;
  }
  void on_grant(const v1::Granted& granted) {
    for (v1::ClaimState& claim : claims_) {
      if (claim.name() != granted.name() || !matches_token(claim, granted.token())) continue;
      claim.set_token(granted.token());
      claim.set_granted(true);
    }
  }
  void on_loss(const v1::Lost& lost) {
    for (const v1::ClaimState& claim : claims_) {
      if (claim.name() != lost.name() || !matches_token(claim, lost.token())) continue;
      REACHED(claim_lost_while_waiting);
      withdraw();
      fail(native_error(GrpcCode::kNotFound, reason::kClaimLost,
                        "the claim on " + lost.name() + " was deleted while it waited; nothing is left of the others"));
      return;
    }
  }

  std::vector<v1::ClaimState> claims_;
  bool are_claims_queued_ = false;
};

class AcquireCall final : public AwaitGrantCall {
 public:
  using AwaitGrantCall::AwaitGrantCall;

 protected:
  void on_request(ByteView message) override {
    v1::AcquireRequest from;
    if (!parse_request(message, from)) return;
    *request().mutable_acquire() = std::move(*from.mutable_acquire());
    answers_when_claimed_ = from.answer_when_claimed();
    // With answer_when_claimed the call ends before the wait does, so it could not report a timeout.
    if (answers_when_claimed_ && request().acquire().up_to_ms() > 0) {
      return fail(native_error(GrpcCode::kInvalidArgument, reason::kInvalidRequest,
                               "up_to_ms cannot be combined with answer_when_claimed: cancel the operation instead"));
    }
    attach_and_submit(from.identity());
  }
  void respond(const std::vector<v1::ClaimState>& claims, const v1::Place&) override {
    v1::LocksHeld held;
    for (const v1::ClaimState& claim : claims) *held.add_claims() = claim;
    answer(held.SerializeAsString());
  }
};

class CampaignSessionCall final : public AwaitGrantCall {
 public:
  using AwaitGrantCall::AwaitGrantCall;

 protected:
  void on_request(ByteView message) override {
    v1::CampaignRequest from;
    if (!parse_request(message, from)) return;
    *request().mutable_campaign() = std::move(*from.mutable_campaign());
    answers_when_claimed_ = from.answer_when_claimed();
    attach_and_submit(from.identity());
  }
  void respond(const std::vector<v1::ClaimState>& claims, const v1::Place& place) override {
    v1::Elected elected;
    if (!claims.empty() && claims.front().granted()) {
      elected.set_token(claims.front().token());
    } else {
      elected.set_waits(true);
    }
    if (answers_when_claimed_) elected.set_revision(place.revision());
    answer(elected.SerializeAsString());
  }
};

}  // namespace

constinit const Handler kSessionsOpenHandler = make_call_with<OpenSessionCall, SessionsHost>;
constinit const Handler kSessionsKeepAliveHandler = make_call_with<SessionKeepAliveCall, SessionsHost>;
constinit const Handler kSessionsCloseHandler = make_call_with<CloseSessionCall, SessionsHost>;
constinit const Handler kLocksAcquireHandler = make_call_with<AcquireCall, SessionsHost>;
constinit const Handler kElectionsCampaignHandler = make_call_with<CampaignSessionCall, SessionsHost>;
constinit const Handler kOperationHandler = make_call_with<OperationCall, SessionsHost>;

}  // namespace conclave::api
