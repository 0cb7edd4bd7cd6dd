// The calls that change users and roles, or switch access control on and off.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_auth_change_call(Context& context, net::ServerCall& wire,
                                                                      Method method);

}  // namespace conclave::api
