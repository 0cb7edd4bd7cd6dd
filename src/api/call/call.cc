#include "api/call/call.h"

#include <charconv>
#include <deque>
#include <utility>

#include "api/call/fail_fast.h"
#include "api/call/health_failure.h"
#include "api/call/logins.h"
#include "api/gate/check_keys.h"
#include "api/gate/needs.h"
#include "base/assert.h"
#include "base/mark.h"
#include "conclave/v1/session.pb.h"
#include "node/replica.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;

constexpr std::string_view kMinRevisionHeader = "conclave-min-revision";
// A change whose client hung up, or that timed out, may still take effect.
constexpr std::string_view kUnknownVerdict = "unknown";

bool fails_fast(Context& context, const net::ServerCall& wire) {
  return !context.role().has_leader() && context.is_cut_off() && asks_to_fail_fast(wire);
}

// `etcdctl endpoint health` sends a plain read of the key "health".
bool is_etcd_health_check(const Method& method, ByteView message) {
  return message == "\x0a\x06health" && method.path == "/etcdserverpb.KV/Range";
}

bool is_port_closed_to(Context& context, const net::ServerCall& wire) {
  return context.options().access.refuses_anonymous && !opens_cluster(wire.identity());
}

// Health checks pass, and so do the calls by which a client with a password finds out whether it can log in.
bool must_log_in(Context& context, const net::ServerCall& wire, const Method& method) {
  return is_port_closed_to(context, wire) && (method.permission != needs::nothing || !method.has(kReadOnly));
}

// Clients would report UNAUTHENTICATED as a wrong password.
net::GrpcStatus shut_out_status(const net::ServerCall& wire, const Method& method) {
  const std::string_view why = why_shut_out(wire.identity());
  if (method.is_native())
    return status_of(native_error(keyspace::GrpcCode::kPermissionDenied, reason::kPermissionDenied, why));
  net::GrpcStatus status = status_of(ErrorId::kPermissionDenied);
  status.message.append(": ").append(why);
  return net::as_etcd_error(wire, std::move(status));
}

// Every client takes "no leader" to mean that nothing was done, and goes on to its next server.
net::GrpcStatus try_elsewhere_status(const net::ServerCall& wire, const Method& method, std::string_view why) {
  if (!method.is_native()) return net::as_etcd_error(wire, status_of(ErrorId::kNoLeader));
  v1::Error error = native_error(ErrorId::kNoLeader);
  error.set_message(std::string(why));
  return status_of(error);
}

// A stalled server refuses as if it had no leader, which sends every client elsewhere. etcd's clients match that text,
// but ours can be told the cause.
bool can_name_stall(Context& context, const net::GrpcStatus& status) {
  return (status.reason == reason::kNoLeader || status.reason == reason::kNoQuorum) && context.is_stalled();
}

size_t memory_bytes_of(ByteView message) {
  return sizeof(std::string) + message.size();
}

}  // namespace

// Holds the requests of a call that cannot pass the access check yet. A denied request is checked again after a read
// round, because the permission may have just been granted through another server. A request with a password waits
// until the password is verified. Later requests of the same call wait behind it, in order.
class Call::HeldRequests final : public Waiter {
 public:
  explicit HeldRequests(Call& call) : call_(call) {}

  [[nodiscard]] bool empty() const { return requests_.empty(); }
  void add(ByteView message);
  // The half-close is delivered after the last held request.
  void half_close() { is_half_closed_ = true; }
  // Drops the held requests because the call has ended.
  void close();

  void on_ready(node::RequestId request_id) override;
  void on_refused(node::RequestId request_id, keyspace::ErrorId error) override;

 private:
  void run();
  void start_read_round();
  void verify_password();
  void on_password_checked(const std::string& hash);

  Call& call_;
  std::deque<std::string> requests_;
  size_t bytes_ = 0;
  size_t requests_before_read_round_ = 0;  // the number of requests that arrived before the last read round began
  node::RequestId read_request_id_ = 0;
  Logins::WaitId password_wait_id_ = 0;
  bool is_half_closed_ = false;
};

// The queue limits are checked after run(), so that an unauthenticated flood cannot block a client with a cached login.
void Call::HeldRequests::add(ByteView message) {
  size_t& bytes_of_all = call_.context().held_request_bytes();
  bytes_ += memory_bytes_of(message);
  bytes_of_all += memory_bytes_of(message);
  requests_.emplace_back(message);
  run();
  if (requests_.size() > kHeldRequestsMax || (!requests_.empty() && bytes_of_all > kHeldRequestBytesMax)) {
    call_.fail_before_handling(ErrorId::kTooManyRequests);
  }
}

void Call::HeldRequests::close() {
  Context& context = call_.context();
  context.requests().forget(std::exchange(read_request_id_, 0));
  context.logins().cancel(std::exchange(password_wait_id_, 0));
  context.held_request_bytes() -= std::exchange(bytes_, 0);
  requests_.clear();
}

void Call::HeldRequests::run() {
  while (!requests_.empty() && read_request_id_ == 0 && password_wait_id_ == 0) {
    if (call_.has_unverified_password()) {
      verify_password();
      continue;
    }
    const access::Check check = call_.check_access(requests_.front());
    if (!check.allows() && requests_before_read_round_ == 0) return start_read_round();
    const std::string message = std::move(requests_.front());
    requests_.pop_front();
    bytes_ -= memory_bytes_of(message);
    call_.context().held_request_bytes() -= memory_bytes_of(message);
    if (requests_before_read_round_ > 0) --requests_before_read_round_;
    if (check.allows()) {
      call_.admit(message, check);
    } else {
      call_.deny(check);
    }
  }
  if (call_.is_open() && requests_.empty() && std::exchange(is_half_closed_, false)) call_.on_client_half_closed();
}

void Call::HeldRequests::start_read_round() {
  REACHED(access_refusal_waits_for_round);
  Context& context = call_.context();
  // Even the status needs a leader to be refused. If it waited for one, a running server would look unreachable.
  if (call_.is_refused_without_leader() || context.is_cut_off()) return call_.fail_before_handling(ErrorId::kNoLeader);
  requests_before_read_round_ = requests_.size();
  read_request_id_ = context.requests().register_waiter(*this);
  context.requests().read(read_request_id_);
}

void Call::HeldRequests::on_ready(node::RequestId) {
  read_request_id_ = 0;
  run();
}

void Call::HeldRequests::on_refused(node::RequestId, ErrorId error) {
  read_request_id_ = 0;
  // A timeout would tell the client that its write may have been applied.
  call_.fail_before_handling(error == ErrorId::kTimeout ? ErrorId::kNoLeader : error);
}

// Without a leader, or on a stalled server, the password is checked against the local state, so that operators can
// still get the cluster's status and a snapshot.
void Call::HeldRequests::verify_password() {
  Context& context = call_.context();
  const Login login{.user = call_.caller_.name, .password = call_.caller_.secret, .client = call_.wire().client()};
  if (context.logins().is_login_cached(login)) {
    on_password_checked(context.gate().rules().user(login.user)->password_hash);
  } else if (context.logins().throttle_if_overloaded(login)) {
    call_.fail_before_handling(ErrorId::kTooManyRequests);
  } else if (requests_before_read_round_ == 0 && context.role().has_leader() && !context.is_stalled()) {
    start_read_round();
  } else {
    password_wait_id_ = context.logins().verify(login, [this](const std::string& hash) {
      password_wait_id_ = 0;
      on_password_checked(hash);
      run();
    });
  }
}

void Call::HeldRequests::on_password_checked(const std::string& hash) {
  const access::User* const user = call_.record_login_result(call_.caller_.name, hash);
  call_.caller_ = user == nullptr ? Caller{.kind = Caller::Kind::kInvalid}
                                  : Caller{.kind = Caller::Kind::kVerifiedLogin,
                                           .user = user->id,
                                           .credentials_revision = user->credentials_revision};
}

// An answer that was built without a turn at the read rate, such as that of a write. It waits for one after its handler
// has closed.
class Call::LateAnswer final : public Job {
 public:
  LateAnswer(Call& call, net::ServerCall& wire, std::string message)
      : call_(call), wire_(wire), message_(std::move(message)) {
    call.hold_.keep(message_.size());
    call.context_.jobs().start(*this, call.accounting_.payer());
  }
  void cancel() {
    call_.context_.jobs().stop(*this);
    call_.hold_.release();
  }
  bool run(uint32_t& /*units*/) override {
    cancel();
    call_.accounting_.count_output(message_.size());
    call_.accounting_.pay_for_output();
    wire_.send(std::move(message_));
    wire_.finish({});
    return true;
  }

 private:
  Call& call_;
  net::ServerCall& wire_;
  std::string message_;
};

// ---- Call ----

Call::Call(Context& context, net::ServerCall& wire, const Method& method)
    : context_(context),
      server_call_(&wire),
      method_(method),
      started_at_(context.now()),
      caller_(context.gate().identify(wire)),
      needs_login_(must_log_in(context, wire, method)),
      accounting_(context, method),
      share_(wire.answer_share()),
      hold_(share_, [this] { on_drained(); }) {
  ++context_.metrics().calls_open;
  ++context_.metrics().of(method).started;
  if (caller_.has_login() && !rules().enabled()) note_unchecked_login();
}

Call::~Call() {
  // The network layer destroys a handler only after its call has finished or was cancelled.
  ASSERT(server_call_ == nullptr);
}

void Call::on_cancel() {
  if (late_answer_) late_answer_->cancel();
  if (server_call_ == nullptr) return;
  ++context_.metrics().calls_cancelled;
  --context_.metrics().calls_open;
  on_cancelled();
  server_call_ = nullptr;
  if (audit_event_) audit_event_->verdict = kUnknownVerdict;
  close(false);
}

net::ServerCall& Call::leave_wire(uint32_t code) {
  ASSERT(server_call_ != nullptr);
  context_.metrics().count(method_, code, context_.now() - started_at_);
  --context_.metrics().calls_open;
  return *std::exchange(server_call_, nullptr);
}

void Call::finish(const net::GrpcStatus& status) {
  net::ServerCall& wire = leave_wire(status.code);
  if (!status.ok() && (method_.is_native() || asks_to_fail_fast(wire)) && can_name_stall(context_, status)) {
    wire.finish({.code = status.code,
                 .message = status.reason + ": " + std::string(stall_reason(context_)),
                 .reason = status.reason});
  } else {
    wire.finish(status);
  }
  if (audit_event_ && status.code == static_cast<uint32_t>(keyspace::GrpcCode::kUnavailable))
    audit_event_->verdict = kUnknownVerdict;
  close(status.ok());
}

void Call::close(bool succeeded) {
  hold_.release();
  accounting_.release_request();
  if (held_requests_) held_requests_->close();
  if (audit_event_) {
    if (audit_event_->verdict.empty()) audit_event_->verdict = succeeded ? "done" : "failed";
    context_.audit().record(*audit_event_);
  }
  on_closed();
}

void Call::fail(keyspace::ErrorId error) {
  net::GrpcStatus status = net::as_etcd_error(*server_call_, status_of(error));
  if (error == keyspace::ErrorId::kTooManyRequests) {
    if (context_.gate().memory_pressure() != MemoryPressure::kNone) {
      status = status_of(native_error(keyspace::GrpcCode::kResourceExhausted, reason::kOverloaded,
                                      "this server is short of memory; nothing was done: delete keys and compact, or "
                                      "give it more memory"));
    }
    status.retry_after = context_.retry_after();
  } else if (is_namespace_error(error)) {
    // etcd's clients match the text, but ours can be told which limit it was.
    const v1::Error detailed = native_error(error);
    if (asks_to_fail_fast(*server_call_)) status = status_of(detailed);
    if (detailed.reason() == reason::kOverloaded) status.retry_after = context_.retry_after();
  }
  finish(status);
}

// Without a leader, our own calls wait only while an election may be under way. The calls that a learner serves are
// about this server, and need no leader.
bool Call::is_refused_without_leader() {
  if (context_.role().has_leader()) return false;
  const bool needs_leader = method_.has(kNeedsLeader) || (method_.is_native() && !method_.has(kOnLearners));
  return (requires_leader() && !outlasts_election()) || (needs_leader && context_.is_cut_off());
}

// ---- Answers ----

bool Call::has_room(net::AnswerHold::Need need) {
  if (!server_call_->has_room()) return false;
  // A reservation is of no use to anybody until it is filled, so it does not wait for the client.
  if (need.bytes == 0 && server_call_->queued_bytes() >= kStreamBytesQueuedMax) return false;
  join_payer();
  return hold_.take_or_wait(need);
}

bool Call::has_room_for_finished(size_t bytes) const {
  return share_ == nullptr || share_->takes_finished(bytes);
}

net::ServerCall& Call::output(size_t bytes) {
  join_payer();
  accounting_.count_output(bytes);
  return *server_call_;
}

void Call::answer(std::string message) {
  hold_.release();
  join_payer();
  if (!has_room_for_finished(message.size())) {
    if (accounting_.is_read()) return fail_before_handling(ErrorId::kTooManyRequests);
    return fail(ErrorId::kAppliedButResponseTooLarge);
  }
  const bool must_pay = accounting_.must_pay_for_answer(message.size());
  if (must_pay && accounting_.is_over_read_rate()) {
    net::ServerCall& wire = leave_wire(0);
    close(true);
    late_answer_ = std::make_unique<LateAnswer>(*this, wire, std::move(message));
    return;
  }
  send_message(std::move(message));
  if (must_pay) accounting_.pay_for_output();
  finish({});
}

// ---- Access control ----

void Call::on_message(ByteView message) {
  if (!is_open() || ignores_requests_) return;
  // This precedes the access check, because etcdctl takes a denied permission for health.
  if (is_etcd_health_check(method_, message) && !health_failure(context_).empty())
    return fail(keyspace::GrpcCode::kUnavailable, health_failure(context_));
  if (is_shut_out() && awaits_access_check(context_))
    return finish(try_elsewhere_status(*server_call_, method_, kClientsShutOutReason));
  if (!method_.has(kOnLearners) && context_.replica().is_stuck_below_floor(context_.now()))
    return finish(try_elsewhere_status(*server_call_, method_, kBelowFloorReason));
  if ((!held_requests_ || held_requests_->empty()) && !has_unverified_password()) {
    const access::Check check = check_access(message);
    if (check.allows()) return admit(message, check);
  }
  if (!held_requests_) held_requests_ = std::make_unique<HeldRequests>(*this);
  held_requests_->add(message);
}

void Call::on_half_close() {
  if (ignores_requests_) return;
  if (held_requests_ && !held_requests_->empty()) return held_requests_->half_close();
  on_client_half_closed();
}

access::Check Call::check_access(ByteView message) {
  // Like any refusal, this one waits for a read round, because a server that catches up may not know the users yet.
  if (is_shut_out()) return access::Check(context_.keyspace().tables(), nullptr, ErrorId::kUserEmpty).require_user();
  access::Check check = check_caller();
  if (!check.allows_everything()) method_.permission(check, message);
  if (context_.accounts().has_namespaces() && accounting_.is_read()) check_namespace(check, message);
  return check;
}

bool Call::is_login_revoked() {
  return check_caller().require_user().error() == ErrorId::kInvalidAuthToken &&
         caller_.kind == Caller::Kind::kVerifiedLogin;
}

void Call::check_namespace(access::Check& check, ByteView message) {
  const keyspace::NamespaceId id =
      check_keys(context_.keyspace(), check, [&](access::Check& keys) { method_.permission(keys, message); });
  if (!accounting_.payer().is_set()) accounting_.set_payer(id);
}

void Call::set_payer(keyspace::NamespaceId payer) {
  accounting_.set_payer(payer);
  join_payer();
}

void Call::join_payer() {
  if (share_ != nullptr) share_->join(accounting_.payer().value());
}

void Call::find_payer() {
  accounting_.set_payer({});
  if (!saved_request_ || !context_.accounts().has_namespaces()) return;
  access::Check check = check_caller();
  check_namespace(check, *saved_request_);
}

bool Call::continue_as_read() {
  accounting_.treat_as_read();
  find_payer();
  return count_kept_request(saved_request_->size());
}

bool Call::count_kept_request(size_t bytes) {
  if (accounting_.try_keep_request(bytes)) return true;
  fail_before_handling(ErrorId::kTooManyRequests);
  return false;
}

bool Call::wants_upload() {
  if (!context_.accounts().has_namespaces()) return true;
  const Account* const account =
      rules().enabled() ? context_.accounts().of(check_caller().namespace_id()).get() : nullptr;
  return context_.requests().fair_writes().wants_upload(account);
}

void Call::count_if_limit(const v1::Error& error) {
  using enum keyspace::Limit;
  for (const auto& [name, limit] :
       {std::pair(reason::kTooManyPools, kPools), std::pair(reason::kTooManyQueues, kQueues),
        std::pair(reason::kTooManySchedules, kSchedules)}) {
    if (error.reason() == name)
      context_.accounts().of(check_caller().namespace_id())->count_refusal(context_.now(), limit);
  }
}

void Call::admit(ByteView message, const access::Check& check) {
  if (!accounting_.is_read()) accounting_.set_payer(check.is_root() ? keyspace::NamespaceId() : check.namespace_id());
  if (!saved_request_ && (accounting_.is_read() || !method_.has(kKeepsNoRequest)) &&
      !count_kept_request(message.size()))
    return;
  if (!saved_request_ && !method_.has(kKeepsNoRequest)) {
    save_request(message);
    if (method_.has(kAudited)) {
      audit_event_ = std::make_unique<AuditEvent>(audit_event(check.rights(), describe_request(method_, message), {}));
    }
  }
  on_admitted(message);
}

void Call::deny(const access::Check& check) {
  record_denial(check);
  if (!is_open() || !is_shut_out()) return on_denied(check.error());
  if (server_call_->identity().is_forwarded) context_.missing_access_control().last_proxy_refused_at = context_.now();
  finish(shut_out_status(*server_call_, method_));
}

void Call::note_unchecked_login() {
  MissingAccessControl& seen = context_.missing_access_control();
  const Instant now = context_.now();
  // A client with a token sends it with every call, and asking for its address costs a system call.
  if (seen.last_unchecked_login_at && now - *seen.last_unchecked_login_at < std::chrono::seconds(1)) return;
  if (is_port_closed_to(context_, *server_call_)) return;
  seen.last_unchecked_login_at = now;
  seen.last_unchecked_login_from = server_call_->client();
}

// etcd's clients compare the whole text: "user name is empty" makes them log in. A workload that is no user has no
// such way out, and its operator needs to see the ID.
std::string Call::cause_of_denial() {
  if (!is_open() || caller_.has_login() || !rules().enabled()) return {};
  const net::ClientIdentity identity = server_call_->identity();
  const bool names_workload =
      identity.certificate == net::CertificateKind::kWorkload && caller_.kind == Caller::Kind::kCertificate;
  if (!names_workload && !method_.is_native() && !asks_to_fail_fast(*server_call_)) return {};
  const std::string why = why_certificate_is_no_user(identity, rules());
  return why.empty() ? why : ": " + why;
}

void Call::record_denial(const access::Check& check) {
  audit_event_.reset();
  ++context_.metrics().of(method_).denials;
  if (!is_open()) return;
  const bool is_closed = check.error() == ErrorId::kNamespaceClosed;
  if (is_closed) context_.accounts().of(check.namespace_id())->refuse(context_.now(), check.error());
  const bool is_known = is_closed || check.error() == keyspace::ErrorId::kPermissionDenied;
  context_.audit().record_refusal(
      context_.now(), audit_event(check.rights(), check.unmet_requirement(), is_known ? "denied" : "unauthenticated"));
}

void Call::on_denied(keyspace::ErrorId error) {
  const std::string cause = cause_of_denial();
  if (method_.has(kErrorsAreUnknown))
    return fail(keyspace::GrpcCode::kUnknown, std::string(keyspace::error_text(error)) + cause);
  if (cause.empty()) return fail_before_handling(error);
  net::GrpcStatus status =
      method_.is_native() ? status_of(native_error(error)) : net::as_etcd_error(*server_call_, status_of(error));
  status.message += cause;
  finish(status);
}

void Call::fail_before_handling(keyspace::ErrorId error) {
  if (!method_.is_native()) return fail(error);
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
  // Unlike the name in a login, that in a certificate cannot be a mistyped password.
  const std::string_view unknown = caller_.kind == Caller::Kind::kCertificate ? caller_.name : std::string_view();
  return {.user = rights == nullptr ? std::string(unknown) : rights->name,
          .address = server_call_->client(),
          .call = method_.path,
          .range = std::move(range),
          .verdict = verdict};
}

// ---- Calls with one request ----

void UnaryCall::on_admitted(ByteView message) {
  if (std::exchange(has_request_, true) || !is_open()) return;
  if (is_refused_without_leader()) return fail_before_handling(ErrorId::kNoLeader);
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
  if (method().permission == needs::range && rules().version() == rules_version_at_admission_)
    return on_state_readable();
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
  // A timeout would tell the client that its change may have been applied, although it was never proposed.
  if (error == ErrorId::kTimeout && !has_proposed_ && method().has(kAudited)) error = ErrorId::kNoLeader;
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

UnaryCall::UnaryCall(Context& context, net::ServerCall& wire, const Method& method) : Call(context, wire, method) {
  ++context.metrics().unary_calls_open;
}

void UnaryCall::on_closed() {
  --context().metrics().unary_calls_open;
  context().requests().forget(std::exchange(request_id_, 0));
}

void UnaryCall::write(const keyspace::CommandHeader& header, ByteView body) {
  retries_ = 0;
  check_and_propose(header, body);
}

void UnaryCall::write(const keyspace::InternalCommand& command) {
  std::string body;
  keyspace::encode(command, body);
  write({.kind = keyspace::CommandKind::kInternal}, body);
}

// A denial here is final without a read round, because the state has just admitted the request or is known to be fresh.
void UnaryCall::check_and_propose(const keyspace::CommandHeader& header, ByteView body) {
  Gate& gate = context().gate();
  access::Check check = recheck_access();
  const Gate::Admission admission =
      method().quota_class != QuotaClass::kExempt
          ? gate.admit(
                context().keyspace(), check,
                {.kind = header.kind, .canonical = body, .quota_class = method().quota_class, .retries = retries_})
          : gate.admit_administration(check, retries_);
  if (!check.allows()) return deny(check);
  ASSERT(request_id_ == 0);
  if (!admission) return refused(admission.error());
  if (fails_fast(context(), wire())) return refused(ErrorId::kNoLeader);
  has_proposed_ = true;
  if (admission->charge().account) set_payer(admission->charge().account->record.id);
  request_id_ = context().requests().register_waiter(*this);
  context().requests().write(request_id_, *admission, header, body);
}

void UnaryCall::read() {
  ASSERT(request_id_ == 0);
  if (fails_fast(context(), wire())) return refused(ErrorId::kNoLeader);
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
  has_proposed_ = true;
  request_id_ = context().requests().register_waiter(*this);
  context().requests().change_members(request_id_, change);
}

}  // namespace conclave::api
