// Implements `conclave init`, which creates a cluster from the servers that were started with --join.
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "base/reasons.h"
#include "cli/calls/endpoints.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/output/json.h"
#include "conclave/v1/cluster.pb.h"

namespace conclave::cli {
namespace {

struct Arguments {
  ConnectionFlags common{.timeout = std::chrono::seconds(30)};
  bool json = false;
};

// Init waits this long for the servers, because scripts often run it right after starting them.
constexpr Duration kServerStartTimeout = std::chrono::seconds(10);

void wait_for_servers(Endpoints& endpoints) {
  const Instant until = endpoints.clock().now() + kServerStartTimeout;
  bool is_told = false;
  while (endpoints.clock().now() < until) {
    const Answer answer = endpoints.call(rpc::cluster::kStatus.path, {}, RetryPolicy::kIdempotent, kServerStartTimeout);
    if (answer.status.reason != reason::kConnectionRefused) return;
    if (!std::exchange(is_told, true)) {
      print_progress(fmt::format("waiting for a server at {}", endpoints.at(answer.endpoint).text()));
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(100));
  }
}

Outcome<> run(const Arguments& arguments) {
  ASSIGN_OR_RETURN(auto endpoints, open_endpoints(arguments.common));
  wait_for_servers(endpoints);
  const Answer answer =
      endpoints.call(rpc::cluster::kInit.path, {}, RetryPolicy::kIdempotentWrite, arguments.common.timeout);
  // Report the server's error as it is, without fetching the cluster's status to explain it.
  if (!answer.status.ok()) return std::unexpected(endpoints.failure_from_status(answer));
  v1::InitResponse begun;
  if (!begun.ParseFromString(answer.message))
    return std::unexpected(endpoints.unparsable_response_failure(answer.endpoint));
  if (arguments.json) {
    print_json(Json::object({{"cluster", json_hex(begun.cluster_id())}, {"already", begun.already()}}));
  } else {
    fmt::print("cluster {:x} {}\n", begun.cluster_id(), begun.already() ? "is already initialized" : "initialized");
  }
  return {};
}

}  // namespace

void add_init(const Command& top) {
  const Command verb = top.add_subcommand("init", "create a cluster from running, empty servers");
  const auto arguments = std::make_shared<Arguments>();
  add_connection_flags(verb, arguments->common);
  add_output_flag(verb, arguments->json);
  verb.on_run([arguments] { return run(*arguments); });
}

}  // namespace conclave::cli
