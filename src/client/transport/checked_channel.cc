#include "client/transport/checked_channel.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "client/core/refusals.h"
#include "client/transport/cluster_choice.h"
#include "conclave/v1/endpoint.pb.h"
#include "conclave/v1/methods.h"

namespace conclave::client {
namespace {

constexpr Duration kStreamCheckTimeout = std::chrono::seconds(5);

// A stream that keeps what is sent until the check has passed.
class WaitingCall final : public net::ClientCall {
 public:
  struct State {
    std::unique_ptr<net::ClientCall> call;  // null during the check
    std::vector<std::string> messages;
    size_t bytes = 0;
    bool is_half_closed = false;
  };

  explicit WaitingCall(std::shared_ptr<State> state) : state_(std::move(state)) {}
  void send(std::string_view message) override {
    if (state_->call) return state_->call->send(message);
    state_->messages.emplace_back(message);
    state_->bytes += message.size();
  }
  void half_close() override {
    state_->is_half_closed = true;
    if (state_->call) state_->call->half_close();
  }
  [[nodiscard]] size_t queued_bytes() const override {
    return state_->call ? state_->call->queued_bytes() : state_->bytes;
  }

 private:
  const std::shared_ptr<State> state_;
};

net::GrpcStatus failed_check(std::string message) {
  return {.code = net::grpc_code::kUnavailable, .message = std::move(message), .reason = reason::kNoServer};
}

}  // namespace

void CheckedChannel::check(Duration timeout, std::move_only_function<void(const net::GrpcStatus&)> done) {
  is_checked_ = is_connected();
  inner_->set_metadata(metadata_name_, "");
  inner_->call(rpc::endpoint::kIdentify.path, {}, timeout,
               [this, done = std::move(done)](const net::GrpcStatus& status, ByteView answer) mutable {
                 // After any refusal from an unchecked address, the call goes on to another server.
                 const net::GrpcStatus result = status.ok() ? judge(answer) : failed_check(status.message);
                 is_checked_ = result.ok();
                 done(result);
               });
  inner_->set_metadata(metadata_name_, metadata_value_);
}

net::GrpcStatus CheckedChannel::judge(ByteView answer) {
  v1::IdentifyResponse identity;
  if (!identity.ParseFromString(std::string(answer)) || !cluster_ ||
      ClusterName::parse(identity.cluster_id() + "-" + identity.generation()) != cluster_) {
    return failed_check("this address no longer belongs to the cluster");
  }
  has_leader_ = identity.has_leader();
  // The next call would open a connection that nobody has checked.
  if (!inner_->is_connected()) return failed_check("the server is closing the connection");
  return {};
}

void CheckedChannel::after_check(Duration timeout, Done done,
                                 std::move_only_function<void(Duration left, Done done)> send) {
  check(timeout, [this, timeout, began = loop_.now(), done = std::move(done),
                  send = std::move(send)](const net::GrpcStatus& status) mutable {
    if (!status.ok()) return done(status, {});
    const Duration left = std::max<Duration>(timeout - (loop_.now() - began), std::chrono::milliseconds(1));
    send(timeout == Duration::zero() ? timeout : left, std::move(done));
  });
}

void CheckedChannel::call(std::string_view path, std::string_view request, Duration timeout, Done done) {
  if (is_connected()) return inner_->call(path, request, timeout, std::move(done));
  after_check(timeout, std::move(done),
              [this, method = std::string(path), message = std::string(request)](Duration left, Done then) {
                inner_->call(method, message, left, std::move(then));
              });
}

void CheckedChannel::get(std::string_view path, Duration timeout, Done done) {
  after_check(timeout, std::move(done),
              [this, page = std::string(path)](Duration left, Done then) { inner_->get(page, left, std::move(then)); });
}

std::unique_ptr<net::ClientCall> CheckedChannel::open(std::string_view path, net::ClientCallEvents events) {
  if (is_connected()) return inner_->open(path, std::move(events));
  const auto state = std::make_shared<WaitingCall::State>();
  check(kStreamCheckTimeout, [this, weak = std::weak_ptr(state), method = std::string(path),
                              events = std::move(events)](const net::GrpcStatus& status) mutable {
    const auto waiting = weak.lock();
    if (!waiting) return;
    if (!status.ok()) return events.on_finished(status);
    waiting->call = inner_->open(method, std::move(events));
    for (const std::string& message : std::exchange(waiting->messages, {})) waiting->call->send(message);
    if (waiting->is_half_closed) waiting->call->half_close();
  });
  return std::make_unique<WaitingCall>(state);
}

void CheckedChannel::set_metadata(std::string name, std::string value) {
  metadata_name_ = std::move(name);
  metadata_value_ = std::move(value);
  inner_->set_metadata(metadata_name_, metadata_value_);
}

void CheckedChannel::set_cluster(std::string name) {
  const std::optional<ClusterName> cluster = ClusterName::parse(name);
  if (std::exchange(cluster_, cluster) != cluster) is_checked_ = false;
  inner_->set_cluster(std::move(name));
}

}  // namespace conclave::client
