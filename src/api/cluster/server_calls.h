// Serves Cluster.Status and Cluster.Log, whose responses the server supplies. They need no quorum. Before the cluster
// is initialised, cluster_status.h serves the status.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

// Returns null if the service's options lack the callback for the method.
[[nodiscard]] std::unique_ptr<net::CallHandler> make_server_call(Context& context, net::ServerCall& wire,
                                                                 Method method);

}  // namespace conclave::api
