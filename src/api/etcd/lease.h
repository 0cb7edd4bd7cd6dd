// Serves etcdserverpb.Lease. Lease ids and TTLs are chosen before the command is proposed. Only the leader knows a
// lease's remaining time, so a follower forwards that part of LeaseTimeToLive.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_lease_call(Context& context, net::ServerCall& wire, Method method);

}  // namespace conclave::api
