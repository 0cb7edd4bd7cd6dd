// Serves etcdserverpb.Maintenance.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_maintenance_call(Context& context, net::ServerCall& wire,
                                                                      Method method);

}  // namespace conclave::api
