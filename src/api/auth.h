// etcdserverpb.Auth and conclave.v1.Auth: logins, and questions about users and roles. Changes are in auth_change.h.
#pragma once

#include <memory>

#include "api/call.h"

namespace conclave::api {

// For every method of the two services.
[[nodiscard]] std::unique_ptr<net::CallHandler> make_auth_call(Context& context, net::ServerCall& wire, Method method);

}  // namespace conclave::api
