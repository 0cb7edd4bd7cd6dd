#include "cli/calls/cluster_calls.h"

#include <algorithm>
#include <future>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

constexpr size_t kConcurrentCallsMax = 256;

}  // namespace

std::vector<Answer> call_many(Endpoints& endpoints, std::string_view path, const std::vector<std::string>& requests,
                              Duration timeout) {
  std::vector<Answer> answers(requests.size());
  for (size_t first = 0; first < requests.size(); first += kConcurrentCallsMax) {
    const size_t end = std::min(requests.size(), first + kConcurrentCallsMax);
    size_t unanswered = end - first;
    // The event-loop thread co-owns the promise, because it may still be inside set_value() when this thread stops
    // waiting.
    const auto done = std::make_shared<std::promise<void>>();
    const std::future<void> all_answered = done->get_future();
    endpoints.run_on_loop([&] {
      for (size_t i = first; i < end; ++i) {
        endpoints.calls().call_fail_fast(path, requests[i], RetryPolicy::kIdempotent, timeout,
                                         [&answers, &unanswered, done, i](Answer answer) {
                                           answers[i] = std::move(answer);
                                           if (--unanswered == 0) done->set_value();
                                         });
      }
    });
    all_answered.wait();
  }
  return answers;
}

Outcome<ClusterCalls> ClusterCalls::open(const ConnectionFlags& common) {
  auto endpoints = load_endpoints(common);
  if (!endpoints) return std::unexpected(usage_failure(endpoints.error()));
  return ClusterCalls(std::make_unique<Endpoints>(std::move(*endpoints)), common.timeout);
}

Outcome<> ClusterCalls::call(std::string_view path, const google::protobuf::MessageLite& request, RetryPolicy policy,
                             Duration timeout, google::protobuf::MessageLite& response) {
  const Answer answer = endpoints_->call(path, request.SerializeAsString(), policy, timeout);
  if (answer.status.code == net::grpc_code::kUnimplemented) {
    return failed(kUnavailable,
                  fmt::format("{} does not know the call {}", endpoints_->at(answer.endpoint).text(), path.substr(1)),
                  "It runs an older version of Conclave, or it is an etcd. `conclave status` shows the versions.");
  }
  if (!answer.status.ok()) return std::unexpected(endpoints_->failure_of(answer));
  if (!response.ParseFromString(answer.message)) {
    return std::unexpected(endpoints_->unparsable_response_failure(answer.endpoint));
  }
  return {};
}

}  // namespace conclave::cli
