// Makes the calls that came with feature level 6 or later, which a cluster may not know yet.
#pragma once

#include <chrono>
#include <thread>

#include "client/session/unary.h"
#include "conclave/clock.h"

namespace conclave::client {

[[nodiscard]] inline Error older_server_error() {
  return {ErrorKind::kRejected, reason::kNotYet,
          "NOT_YET: the server is too old for this call; upgrade all servers of the cluster"};
}

// Like call_unary(). A server that does not know the call also yields NOT_YET.
template <class Request, class Response>
[[nodiscard]] std::expected<Response, Error> call_newer(Io& io, rpc::Method<Request, Response> method,
                                                        const Request& request, UnaryCaller::RetryPolicy retry_policy) {
  using namespace std::chrono_literals;
  // A new cluster takes a moment to raise its feature level.
  const auto give_up_at = BootClock::now() + std::min<Duration>(3s, io.request_timeout());
  while (true) {
    auto response = call_unary(io, method, request, retry_policy);
    if (response) return response;
    if (response.error().reason == net::reason_of_code(net::grpc_code::kUnimplemented))
      return std::unexpected(older_server_error());
    if (response.error().reason != reason::kNotYet || BootClock::now() >= give_up_at) return response;
    std::this_thread::sleep_for(100ms);
  }
}

}  // namespace conclave::client
