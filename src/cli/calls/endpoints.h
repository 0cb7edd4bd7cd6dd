// Endpoints makes blocking calls to the cluster for a command, and turns errors into messages and exit codes. It never
// reports a write as failed if it may have been applied.
#pragma once

#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include <google/protobuf/message_lite.h>

#include "base/time.h"
#include "cli/framework/failure.h"
#include "cli/framework/outcome.h"
#include "client/transport/io.h"
#include "conclave/v1/cluster.pb.h"
#include "env/posix/clock.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::cli {

using net::Endpoint;
using net::load_endpoints;
using net::parse_endpoints;

using RetryPolicy = client::UnaryCaller::RetryPolicy;
using Answer = client::UnaryCaller::Answer;

// Describes a critical problem of the whole cluster in one line, or returns an empty string.
[[nodiscard]] std::string describe_critical_finding(const std::optional<v1::StatusResponse>& view);

// Returns an access-control failure (exit code 77) with a hint that fits `reason`, which is UNAUTHENTICATED or
// PERMISSION_DENIED.
[[nodiscard]] Failure access_failure(std::string_view reason, std::string message);

// One thread creates and uses this object. The calls themselves run on an internal loop thread.
class Endpoints {
 public:
  explicit Endpoints(std::vector<Endpoint> endpoints);
  Endpoints(const Endpoints&) = delete;
  Endpoints& operator=(const Endpoints&) = delete;
  ~Endpoints();

  // Blocks for at most `timeout`, including all retries.
  [[nodiscard]] Answer call(std::string_view path, std::string_view request, RetryPolicy retry_policy,
                            Duration timeout);
  // Must precede call_at() and streams, unless they are meant to reach every cluster. Fails only if the endpoints
  // belong to different clusters.
  [[nodiscard]] Outcome<> choose_cluster(Duration timeout);
  // Makes a single attempt at one endpoint.
  [[nodiscard]] Answer call_at(size_t endpoint, std::string_view path, std::string_view request, Duration timeout);

  // Like call(), but serializes the request, parses the response, and converts an error to a Failure.
  template <class Response>
  std::expected<Response, Failure> ask(std::string_view path, const google::protobuf::MessageLite& request,
                                       RetryPolicy retry_policy, Duration timeout) {
    const Answer answer = call(path, request.SerializeAsString(), retry_policy, timeout);
    if (!answer.status.ok()) return std::unexpected(failure_of(answer));
    Response response;
    if (!response.ParseFromString(answer.message)) return std::unexpected(unparsable_response_failure(answer.endpoint));
    return response;
  }

  [[nodiscard]] size_t size() const { return endpoints_.size(); }
  [[nodiscard]] const Endpoint& at(size_t index) const { return endpoints_[index]; }
  // Converts an error to a Failure, fetching the cluster's status if that may explain it.
  [[nodiscard]] Failure failure_of(const Answer& answer);
  // Converts an error to a Failure without contacting the cluster again.
  [[nodiscard]] Failure failure_from_status(const Answer& answer) const;
  // Returns the leader's view of the cluster, or some server's view if there is no leader. Returns nullopt if no server
  // responds or supports the call.
  [[nodiscard]] std::optional<v1::StatusResponse> view(Duration timeout);
  // Set if access control refused the last view(), or if the endpoints belong to different clusters.
  [[nodiscard]] const std::optional<Failure>& view_access_failure() const { return view_access_failure_; }
  [[nodiscard]] Failure unparsable_response_failure(size_t endpoint) const;
  [[nodiscard]] env::Clock& clock() { return clock_; }

  // Runs `work` on the loop's thread and waits until it is done.
  void run_on_loop(std::move_only_function<void()> work);
  // Use these only on the loop's thread.
  [[nodiscard]] net::Loop& loop() { return io_->loop(); }
  [[nodiscard]] client::UnaryCaller& calls() { return io_->calls(); }

 private:
  const std::vector<Endpoint> endpoints_;
  env::PosixClock clock_;
  const std::shared_ptr<client::Io> io_;
  std::optional<Failure> view_access_failure_;
};

}  // namespace conclave::cli
