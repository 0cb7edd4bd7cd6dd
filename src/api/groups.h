// Serves View and Watch of conclave.v1.Groups, which need no session.
#pragma once

#include <memory>

#include "api/context.h"
#include "api/group_feed.h"
#include "api/methods.h"
#include "net/server.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_group_call(Context& context, GroupFeeds& feeds,
                                                                net::ServerCall& wire, Method method);

}  // namespace conclave::api
