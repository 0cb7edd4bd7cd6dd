// Serves the membership and settings calls of etcdserverpb.Cluster and conclave.v1.Cluster. The Raft configuration
// determines the members, and their records (members.h) provide names and addresses.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_cluster_call(Context& context, net::ServerCall& wire,
                                                                  Method method);

}  // namespace conclave::api
