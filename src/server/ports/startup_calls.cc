#include "server/ports/startup_calls.h"

#include <algorithm>
#include <utility>

#include "api/common/status.h"
#include "base/reasons.h"
#include "conclave/v1/cluster.pb.h"
#include "server/ports/decided_call.h"

namespace conclave::server {
namespace {

// Init waits this long for the first leader, and then responds anyway.
constexpr Duration kFirstLeaderTimeout = std::chrono::seconds(5);
// Init responds this long before the client's deadline, so that the client learns the cause of a failure.
constexpr Duration kResponseMargin = std::chrono::milliseconds(500);

class InitCall final : public net::CallHandler {
 public:
  InitCall(net::ServerCall& call, net::Loop& loop, ClusterFormation& formation)
      : call_(&call), loop_(loop), formation_(formation) {}
  ~InitCall() override { *alive_ = false; }
  void on_message(ByteView) override {}
  void on_half_close() override {
    const Instant deadline = call_->deadline();
    if (deadline != kNever) respond_by_ = deadline - kResponseMargin;
    formation_.init(respond_by_, [this, alive = alive_](const Bootstrap::Outcome& outcome) {
      if (*alive && call_ != nullptr) on_outcome(outcome);
    });
  }
  void on_cancel() override { call_ = nullptr; }

 private:
  void on_outcome(const Bootstrap::Outcome& outcome) {
    if (!outcome.error.empty()) {
      // Only an unreachable peer is worth a retry. Any other error would be the same on every server.
      call_->finish({.code = outcome.unreachable ? net::grpc_code::kUnavailable : net::grpc_code::kFailedPrecondition,
                     .message = outcome.error,
                     .reason = outcome.unreachable ? reason::kPeersMissing : ""});
      return;
    }
    outcome_ = outcome;
    wait_for_leader(std::min(loop_.now() + kFirstLeaderTimeout, respond_by_));
  }
  // Delays the response until the cluster is usable: it has a leader, and every server has published its addresses.
  void wait_for_leader(Instant deadline) {
    const Instant now = loop_.now();
    if (!formation_.is_complete() && now < deadline) {
      loop_.call_at(now + std::chrono::milliseconds(10), [this, deadline, alive = alive_] {
        if (*alive && call_ != nullptr) wait_for_leader(deadline);
      });
      return;
    }
    if (std::optional<std::string> failure = formation_.init_failure(outcome_)) {
      call_->finish({.code = net::grpc_code::kFailedPrecondition, .message = std::move(*failure)});
      return;
    }
    v1::InitResponse response;
    response.set_cluster_id(formation_.cluster_id().value());
    response.set_already(outcome_.was_already_initialized);
    call_->send(response.SerializeAsString());
    call_->finish({});
  }

  net::ServerCall* call_;
  net::Loop& loop_;
  ClusterFormation& formation_;
  Bootstrap::Outcome outcome_;
  Instant respond_by_ = kNever;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

std::string why_not_ready(StartupWait waits_for, std::string_view server_name) {
  switch (waits_for) {
    case StartupWait::kNothing:
      return "this server waits for a leader: it is writing its restored state";
    case StartupWait::kInit:
      return "the cluster has not begun: run `conclave init` once";
    case StartupWait::kAddition:
      return "this server waits for a leader to reach it: add it with `conclave member add`";
    case StartupWait::kReadmission:
      return "this server lost its data and waits to be re-admitted";
    default:
      return fmt::format("this server waits for a leader: {}", advice_for(waits_for, server_name).problem);
  }
}

}  // namespace

std::unique_ptr<net::CallHandler> make_init_call(net::ServerCall& call, net::Loop& loop, ClusterFormation& formation) {
  return std::make_unique<InitCall>(call, loop, formation);
}

std::unique_ptr<net::CallHandler> make_refused_init_call(net::ServerCall& call) {
  const v1::Error error = api::native_error(
      keyspace::GrpcCode::kPermissionDenied, reason::kPermissionDenied,
      "this server has no users yet, so a caller needs its own certificate of --client-ca, with no proxy in between. "
      "Without one, run `conclave init` and then `conclave auth init` on the server's machine, both with `--endpoints "
      "unix:DATA_DIRECTORY/admin`. To let everybody read and write, start the servers with --allow-anonymous instead "
      "of --client-ca");
  return std::make_unique<DecidedCall>(call, api::status_of(error));
}

std::unique_ptr<net::CallHandler> make_not_ready_call(net::ServerCall& call, StartupWait waits_for,
                                                      std::string_view server_name) {
  const std::string why = why_not_ready(waits_for, server_name);
  // The reason tells conclave.v1 clients that nothing was applied, so they retry.
  if (call.path().starts_with("/conclave.v1.")) {
    return std::make_unique<DecidedCall>(
        call, api::status_of(api::native_error(keyspace::GrpcCode::kUnavailable, reason::kNoQuorum, why)));
  }
  return std::make_unique<DecidedCall>(
      call, net::as_etcd_error(
                call, {.code = net::grpc_code::kUnavailable, .message = why, .reason = reason::kServerNotReady}));
}

}  // namespace conclave::server
