// ClusterCalls makes blocking gRPC calls to the cluster, with the endpoints, credentials and timeout from the
// connection flags.
#pragma once

#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cli/framework/common.h"
#include "cli/framework/outcome.h"

namespace conclave::cli {

// Makes the calls concurrently, and returns their answers in the order of the requests. The calls must be idempotent.
[[nodiscard]] std::vector<Answer> call_many(Endpoints& endpoints, std::string_view path,
                                            const std::vector<std::string>& requests, Duration timeout);

class ClusterCalls {
 public:
  [[nodiscard]] static Outcome<ClusterCalls> open(const ConnectionFlags& common);

  template <class Response>
  [[nodiscard]] Outcome<Response> read(std::string_view path, const google::protobuf::MessageLite& request) {
    return call<Response>(path, request, RetryPolicy::kIdempotent, timeout_);
  }
  // Makes a call that is not idempotent. `extra_time` extends the timeout, for calls that the server answers only after
  // a deliberate wait.
  template <class Response>
  [[nodiscard]] Outcome<Response> write(std::string_view path, const google::protobuf::MessageLite& request,
                                        Duration extra_time = {}) {
    return call<Response>(path, request, RetryPolicy::kNonIdempotent, timeout_ + extra_time);
  }

  [[nodiscard]] Endpoints& endpoints() { return *endpoints_; }
  [[nodiscard]] Duration timeout() const { return timeout_; }

 private:
  ClusterCalls(std::unique_ptr<Endpoints> endpoints, Duration timeout)
      : endpoints_(std::move(endpoints)), timeout_(timeout) {}
  template <class Response>
  Outcome<Response> call(std::string_view path, const google::protobuf::MessageLite& request, RetryPolicy policy,
                         Duration timeout) {
    Response response;
    RETURN_IF_ERROR(call(path, request, policy, timeout, response));
    return response;
  }
  Outcome<> call(std::string_view path, const google::protobuf::MessageLite& request, RetryPolicy policy,
                 Duration timeout, google::protobuf::MessageLite& response);

  std::unique_ptr<Endpoints> endpoints_;
  Duration timeout_;
};

}  // namespace conclave::cli
