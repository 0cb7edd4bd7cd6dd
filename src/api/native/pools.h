// Serves the operators' calls of conclave/v1/pool.proto. The workers' calls are session operations (sessions.h).
#pragma once

#include <memory>

#include "api/call/call.h"
#include "coordination/pool/pools.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_pools_call(Context& context, const coordination::Pools& pools,
                                                                net::ServerCall& wire, Method method);

}  // namespace conclave::api
