// Endpoints makes blocking calls to the cluster for a command, and turns errors into messages and exit codes. It never
// reports a write as failed if it may have been applied.
//
// It runs on the client library's transport, but suits a person who waits: it fails at once if no server is reachable,
// and needs no quorum to authenticate. Commands that hold a session use the library itself (with_client.h).
#pragma once

#include <expected>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/time.h"
#include "cli/framework/common.h"
#include "cli/framework/failure.h"
#include "cli/framework/outcome.h"
#include "client/session/io.h"
#include "conclave/v1/cluster.pb.h"
#include "conclave/v1/methods.h"
#include "env/posix/clock.h"
#include "net/client.h"
#include "net/endpoint.h"
#include "net/loop/loop.h"

namespace conclave::cli {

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
  // `timeout` is that of read() and write(). Most commands get their object from open_endpoints().
  explicit Endpoints(std::vector<Endpoint> endpoints, Duration timeout = kDefaultCallTimeout);
  Endpoints(Endpoints&&) = default;
  Endpoints(const Endpoints&) = delete;
  Endpoints& operator=(const Endpoints&) = delete;
  ~Endpoints();

  template <class Request, class Response>
  [[nodiscard]] Outcome<Response> read(rpc::Method<Request, Response> method, const Request& request = Request()) {
    return ask(method, request, RetryPolicy::kIdempotent, timeout_);
  }
  // Makes a call that is not idempotent. `extra_time` extends the timeout, for calls that the server answers only after
  // a deliberate wait.
  template <class Request, class Response>
  [[nodiscard]] Outcome<Response> write(rpc::Method<Request, Response> method, const Request& request,
                                        Duration extra_time = {}) {
    return ask(method, request, RetryPolicy::kNonIdempotent, timeout_ + extra_time);
  }

  // Lets a command that runs until it is stopped learn the members' addresses, unless CONCLAVE_LEARN_ADDRESSES is off.
  void follow_cluster();

  // While the result lives, the reads of call() are all answered by one cluster. If that is restored or built anew,
  // they fail with PLACE_UNKNOWN.
  [[nodiscard]] std::shared_ptr<client::ClusterPin> keep_to_one_history();

  // Blocks for at most `timeout`, including all retries.
  [[nodiscard]] Answer call(std::string_view path, std::string_view request, RetryPolicy retry_policy,
                            Duration timeout);
  // Must precede call_at() and streams, unless they are meant to reach every cluster. Fails only if the endpoints
  // belong to different clusters.
  [[nodiscard]] Outcome<> choose_cluster(Duration timeout);
  // Makes a single attempt at one endpoint.
  [[nodiscard]] Answer call_at(size_t endpoint, std::string_view path, std::string_view request, Duration timeout);
  // Fetches a page that has no gRPC call, such as /metrics. No password is sent.
  [[nodiscard]] Answer get_at(size_t endpoint, std::string_view path);
  // Sends an empty request to every endpoint at once, so that a dead server does not delay the others.
  [[nodiscard]] std::vector<Answer> call_at_each(std::string_view path);
  // Makes the calls concurrently, and returns their answers in the order of the requests. The calls must be idempotent.
  [[nodiscard]] std::vector<Answer> call_many(std::string_view path, const std::vector<std::string>& requests,
                                              Duration timeout);

  // Like call(), but serializes the request, parses the response, and converts an error to a Failure.
  template <class Request, class Response>
  Outcome<Response> ask(rpc::Method<Request, Response> method, const Request& request, RetryPolicy retry_policy,
                        Duration timeout) {
    const Answer answer = call(method.path, request.SerializeAsString(), retry_policy, timeout);
    if (!answer.status.ok()) return std::unexpected(failure_of(answer));
    Response response;
    if (!response.ParseFromString(answer.message)) return std::unexpected(unparsable_response_failure(answer.endpoint));
    return response;
  }

  [[nodiscard]] Duration timeout() const { return timeout_; }
  // Returns the number of given endpoints. An answer from a learned address has a higher index.
  [[nodiscard]] size_t size() const { return io_->calls().servers().given().size(); }
  [[nodiscard]] Endpoint at(size_t index) const { return io_->calls().servers().at(index); }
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
  [[nodiscard]] Failure explain_status(const Answer& answer) const;

  Duration timeout_;
  env::PosixClock clock_;
  std::shared_ptr<client::Io> io_;  // null after a move
  std::optional<Failure> view_access_failure_;
  std::weak_ptr<client::ClusterPin> history_;
};

// Fails with kUsage if the flags are wrong. It connects only at the first call.
[[nodiscard]] Outcome<Endpoints> open_endpoints(const ConnectionFlags& common);

}  // namespace conclave::cli
