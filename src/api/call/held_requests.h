// Holds the requests of a call that cannot pass the access check yet. A denied request is checked again after a read
// round, because the permission may have just been granted through another server. A request with a password waits
// until the password is verified. Later requests of the same call wait behind it, in order.
#pragma once

#include <deque>
#include <string>

#include "api/auth/logins.h"
#include "api/call/call.h"

namespace conclave::api {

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

}  // namespace conclave::api
