#include "api/call/held_requests.h"

#include <utility>

#include "base/mark.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;

size_t memory_bytes_of(ByteView message) {
  return sizeof(std::string) + message.size();
}

}  // namespace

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
  if (!context.role().has_leader() && call_.requires_leader()) return call_.fail_before_handling(ErrorId::kNoLeader);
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
  call_.fail_before_handling(error);
}

// Without a leader, the password is checked against the local state, so that operators can still get the cluster's
// status.
void Call::HeldRequests::verify_password() {
  Context& context = call_.context();
  const Login login{.user = call_.caller_.name, .password = call_.caller_.secret, .client = call_.wire().client()};
  if (context.logins().is_login_cached(login)) {
    on_password_checked(context.gate().rules().user(login.user)->password_hash);
  } else if (context.logins().throttle_if_overloaded(login)) {
    call_.fail_before_handling(ErrorId::kTooManyRequests);
  } else if (requests_before_read_round_ == 0 && context.role().has_leader()) {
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

}  // namespace conclave::api
