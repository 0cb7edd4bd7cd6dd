// SideCalls makes the unary calls that go beside one session stream, on connections of their own. A stream is first in,
// first out. So a large enqueue stays off it, and renewals pass it while it is backed up. It is used on the loop's
// thread.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "conclave/v1/session.pb.h"
#include "net/client.h"

namespace conclave::client {

class SideCalls {
 public:
  using Enqueued =
      std::function<void(const v1::SessionRequest& request, const net::GrpcStatus& status, ByteView answer)>;

  SideCalls(net::Loop& loop, std::function<std::unique_ptr<net::Channel>()> new_channel)
      : loop_(loop), new_channel_(std::move(new_channel)) {}

  [[nodiscard]] static bool is_large_enqueue(const v1::SessionRequest& request);
  // A session has one enqueue at most. `done` is called from tick().
  void enqueue(const v1::SessionIdentity& identity, const v1::SessionRequest& request, Enqueued done);
  void cancel_enqueue(int64_t session);
  // Returns when the enqueues would have arrived even on a slow link, or kNever if there are none.
  [[nodiscard]] Instant uploaded_by() const;
  // Only a success is reported. The stream still owes its own answer, which tells the rest.
  void renew(const v1::SessionIdentity& identity, Duration timeout, std::function<void()> renewed);
  [[nodiscard]] bool has_results() const { return has_results_; }
  void tick();

 private:
  struct Upload {
    v1::SessionRequest request;
    Enqueued done;
    Instant uploaded_by;
    size_t bytes = 0;
    std::string answer{};
    std::optional<net::GrpcStatus> status{};
    std::unique_ptr<net::ClientCall> call{};
  };

  net::Loop& loop_;
  const std::function<std::unique_ptr<net::Channel>()> new_channel_;
  std::unique_ptr<net::Channel> renewal_channel_;
  std::unique_ptr<net::Channel> upload_channel_;
  std::map<int64_t, Upload> uploads_;  // by session
  bool has_results_ = false;
};

}  // namespace conclave::client
