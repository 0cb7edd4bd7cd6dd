#include "api/call/call.h"

#include <charconv>
#include <utility>

#include "api/auth/needs.h"
#include "api/call/held_requests.h"
#include "base/assert.h"
#include "base/mark.h"

namespace conclave::api {
namespace {

constexpr std::string_view kMinRevisionHeader = "conclave-min-revision";
// A change whose client hung up, or that timed out, may still take effect.
constexpr std::string_view kUnknownVerdict = "unknown";

}  // namespace

Call::Call(Context& context, net::ServerCall& wire, Method method)
    : context_(context),
      server_call_(&wire),
      method_(method),
      started_at_(context.now()),
      caller_(context.gate().identify(wire)) {
  ++context_.metrics().calls_open;
  ++context_.metrics().started[static_cast<size_t>(method)];
}

Call::~Call() {
  // The network layer destroys a handler only after its call has finished or was cancelled.
  ASSERT(server_call_ == nullptr);
}

void Call::on_cancel() {
  if (server_call_ == nullptr) return;
  ++context_.metrics().calls_cancelled;
  --context_.metrics().calls_open;
  on_cancelled();
  server_call_ = nullptr;
  if (audit_event_) audit_event_->verdict = kUnknownVerdict;
  close(false);
}

void Call::finish(const net::GrpcStatus& status) {
  ASSERT(server_call_ != nullptr);
  context_.metrics().count(method_, status.code, context_.now() - started_at_);
  --context_.metrics().calls_open;
  std::exchange(server_call_, nullptr)->finish(status);
  if (audit_event_ && status.code == static_cast<uint32_t>(keyspace::GrpcCode::kUnavailable))
    audit_event_->verdict = kUnknownVerdict;
  close(status.ok());
}

void Call::close(bool succeeded) {
  if (held_requests_) held_requests_->close();
  if (audit_event_) {
    if (audit_event_->verdict.empty()) audit_event_->verdict = succeeded ? "done" : "failed";
    context_.audit().record(*audit_event_);
  }
  on_closed();
}

void Call::fail(keyspace::ErrorId error) {
  net::GrpcStatus status = status_of(error);
  if (error == keyspace::ErrorId::kTooManyRequests) status.retry_after = context_.retry_after();
  finish(status);
}

void Call::answer(std::string message) {
  server_call_->send(std::move(message));
  finish({});
}

void Call::answer(std::vector<std::string> pieces) {
  if (pieces.size() == 1) return answer(std::move(pieces.front()));
  server_call_->send_pieces(pieces);
  finish({});
}

// ---- Access control ----

void Call::on_message(ByteView message) {
  if (!is_open()) return;
  if ((!held_requests_ || held_requests_->empty()) && !has_unverified_password()) {
    const access::Check check = check_access(message);
    if (check.allows()) return admit(message, check);
  }
  if (!held_requests_) held_requests_ = std::make_unique<HeldRequests>(*this);
  held_requests_->add(message);
}

void Call::on_half_close() {
  if (held_requests_ && !held_requests_->empty()) return held_requests_->half_close();
  on_client_half_closed();
}

access::Check Call::check_access(ByteView message) {
  access::Check check = check_caller();
  add_access_requirements(check, method_, message);
  return check;
}

void Call::admit(ByteView message, const access::Check& check) {
  if (!saved_request_ && served_by(method_) != ServedBy::kKv) {
    save_request(message);
    if (is_audited(method_)) {
      audit_event_ = std::make_unique<AuditEvent>(audit_event(check.rights(), describe_request(method_, message), {}));
    }
  }
  on_caller_checked();
  on_admitted(message);
}

void Call::deny(const access::Check& check) {
  record_denial(check);
  on_denied(check.error());
}

void Call::record_denial(const access::Check& check) {
  audit_event_.reset();
  ++context_.metrics().denials[static_cast<size_t>(method_)];
  if (!is_open()) return;
  const bool is_known = check.error() == keyspace::ErrorId::kPermissionDenied;
  context_.audit().record_refusal(
      context_.now(), audit_event(check.rights(), check.unmet_requirement(), is_known ? "denied" : "unauthenticated"));
}

void Call::on_denied(keyspace::ErrorId error) {
  // etcd's lock and election services report every error as UNKNOWN, and their clients match the text.
  if (served_by(method_) == ServedBy::kLock || served_by(method_) == ServedBy::kElection) {
    fail(keyspace::GrpcCode::kUnknown, keyspace::error_text(error));
  } else {
    fail_before_handling(error);
  }
}

void Call::fail_before_handling(keyspace::ErrorId error) {
  if (!is_native(method_)) return fail(error);
  finish(status_of(native_error(error)));
}

const access::User* Call::record_login_result(const std::string& name, const std::string& hash) {
  const access::User* const user = rules().user(name);
  if (user != nullptr && !hash.empty() && user->password_hash == hash) {
    ++context_.metrics().logins_accepted;
    return user;
  }
  ++context_.metrics().logins_wrong_password;
  // An unknown name is left out, because it may be a password that was typed into the wrong field.
  context_.audit().record_refusal(context_.now(), audit_event(rules().rights(name), {}, "wrong_password"));
  return nullptr;
}

AuditEvent Call::audit_event(const access::Rights* rights, std::string range, std::string_view verdict) {
  return {.user = rights == nullptr ? "" : rights->name,
          .address = server_call_->client(),
          .call = path_of(method_),
          .range = std::move(range),
          .verdict = verdict};
}

// ---- Calls with one request ----

void UnaryCall::on_admitted(ByteView message) {
  if (std::exchange(has_request_, true) || !is_open()) return;
  if (!context().role().has_leader() && requires_leader()) {
    fail(keyspace::ErrorId::kNoLeader);
    return;
  }
  rules_version_at_admission_ = rules().version();
  on_request(message);
}

void UnaryCall::on_client_half_closed() {
  // gRPC specifies UNIMPLEMENTED for a unary call with the wrong number of requests.
  if (!has_request_ && is_open()) fail(keyspace::GrpcCode::kUnimplemented, "the call ended without a request");
}

void UnaryCall::on_applied(node::RequestId, const keyspace::Reply& reply) {
  request_id_ = 0;
  is_state_current_ = true;
  if (reply.error != keyspace::ErrorId::kAuthOldRevision) return applied(reply);
  REACHED(access_write_checked_again);
  ++retries_;
  check_and_propose(reply.header, reply.body);
}

void UnaryCall::on_keep_alive_done(node::RequestId, std::span<const int64_t> ttl_ms) {
  request_id_ = 0;
  on_lease_ttl(ttl_ms.front());
}

void UnaryCall::on_ready(node::RequestId) {
  request_id_ = 0;
  if (std::exchange(is_state_current_, is_state_current_ || has_started_read_round_)) return on_state_readable();
  // Permission to read a range depends only on the access rules, so no second check is needed if they are unchanged.
  if (method() == Method::kRange && rules().version() == rules_version_at_admission_) return on_state_readable();
  // Permissions may have changed during the read round, so check them again.
  if (const access::Check check = recheck_access(); check.allows()) {
    on_state_readable();
  } else if (is_state_current_) {
    deny(check);
  } else {
    read();
  }
}

void UnaryCall::on_change_done(node::RequestId) {
  request_id_ = 0;
  on_member_change_done();
}

void UnaryCall::on_refused(node::RequestId, keyspace::ErrorId error) {
  request_id_ = 0;
  refused(error);
}

void UnaryCall::applied(const keyspace::Reply&) {
  UNREACHABLE();
}

void UnaryCall::on_state_readable() {
  UNREACHABLE();
}

void UnaryCall::on_lease_ttl(int64_t) {
  UNREACHABLE();
}

void UnaryCall::on_member_change_done() {
  UNREACHABLE();
}

UnaryCall::UnaryCall(Context& context, net::ServerCall& wire, Method method) : Call(context, wire, method) {
  ++context.metrics().unary_calls_open;
}

void UnaryCall::on_closed() {
  --context().metrics().unary_calls_open;
  context().requests().forget(std::exchange(request_id_, 0));
}

void UnaryCall::write(const keyspace::CommandHeader& header, ByteView body, QuotaClass quota_class) {
  quota_class_ = quota_class;
  retries_ = 0;
  check_and_propose(header, body);
}

void UnaryCall::write_as_root(const keyspace::InternalCommand& command) {
  quota_class_.reset();
  retries_ = 0;
  std::string body;
  keyspace::encode(command, body);
  check_and_propose({.kind = keyspace::CommandKind::kInternal}, body);
}

// A denial here is final without a read round, because the state has just admitted the request or is known to be fresh.
void UnaryCall::check_and_propose(const keyspace::CommandHeader& header, ByteView body) {
  Gate& gate = context().gate();
  access::Check check = recheck_access();
  const Gate::Admission admission =
      quota_class_
          ? gate.admit(context().keyspace(), check,
                       {.kind = header.kind, .canonical = body, .quota_class = *quota_class_, .retries = retries_})
          : gate.admit_administration(check, retries_);
  if (!check.allows()) return deny(check);
  propose(admission, header, body);
}

void UnaryCall::propose(const Gate::Admission& admission, const keyspace::CommandHeader& header, ByteView body) {
  ASSERT(request_id_ == 0);
  if (!admission) return refused(admission.error());
  request_id_ = context().requests().register_waiter(*this);
  context().requests().write(request_id_, *admission, header, body);
}

void UnaryCall::read() {
  ASSERT(request_id_ == 0);
  has_started_read_round_ = true;
  request_id_ = context().requests().register_waiter(*this);
  context().requests().read(request_id_);
}

void UnaryCall::read_local() {
  ASSERT(request_id_ == 0);
  if (context().replica().has_caught_up()) return on_state_readable();
  request_id_ = context().requests().register_waiter(*this);
  context().requests().read_local(request_id_);
}

void UnaryCall::read_at_least(Revision revision) {
  ASSERT(request_id_ == 0);
  request_id_ = context().requests().register_waiter(*this);
  context().requests().read_at_least(request_id_, revision);
}

void UnaryCall::read_serializable() {
  const std::string_view text = wire().header(kMinRevisionHeader);
  if (text.empty()) {
    read_local();
    return;
  }
  int64_t least = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), least);
  if (error != std::errc() || end != text.data() + text.size() || least < 0) {
    fail(keyspace::GrpcCode::kInvalidArgument, "conclave-min-revision is not a revision");
    return;
  }
  read_at_least(Revision(least));
}

void UnaryCall::request_lease_ttl(LeaseId lease) {
  ASSERT(request_id_ == 0);
  request_id_ = context().requests().register_waiter(*this);
  context().requests().lease_time_to_live(request_id_, lease);
}

void UnaryCall::change(const node::MemberChange& change) {
  ASSERT(request_id_ == 0);
  request_id_ = context().requests().register_waiter(*this);
  context().requests().change_members(request_id_, change);
}

}  // namespace conclave::api
