// Serves Groups.List. A group is not stored as such: it is any name with leased keys directly below it that are not
// claims.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_group_list_call(Context& context, net::ServerCall& wire);

}  // namespace conclave::api
