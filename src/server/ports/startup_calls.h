// Handlers for the gRPC calls that a server answers even before its replica runs.
#pragma once

#include <memory>
#include <string_view>

#include "net/server.h"
#include "server/cluster_formation.h"

namespace conclave::server {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_init_call(net::ServerCall& call, net::Loop& loop,
                                                               ClusterFormation& formation);
// For a caller that needs a login while the server has no access control.
[[nodiscard]] std::unique_ptr<net::CallHandler> make_refused_init_call(net::ServerCall& call);
// Returns a handler that fails the call with UNAVAILABLE and explains what the server is waiting for.
[[nodiscard]] std::unique_ptr<net::CallHandler> make_not_ready_call(net::ServerCall& call, StartupWait waits_for,
                                                                    std::string_view server_name);

}  // namespace conclave::server
