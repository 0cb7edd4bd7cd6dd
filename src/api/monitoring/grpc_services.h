// Serves gRPC's standard health and reflection services.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_grpc_services_call(Context& context, net::ServerCall& wire,
                                                                        Method method);

}  // namespace conclave::api
