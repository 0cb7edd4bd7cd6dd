// Serves logins and queries about users and roles. Changes to them are in auth_change.h.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_auth_call(Context& context, net::ServerCall& wire, Method method);

}  // namespace conclave::api
