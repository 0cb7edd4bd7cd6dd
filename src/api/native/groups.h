// Serves View and Watch of conclave.v1.Groups, which need no session.
#pragma once

#include <memory>

#include "api/call/context.h"
#include "api/methods.h"
#include "api/native/group_feed.h"
#include "net/server.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_group_call(Context& context, GroupFeeds& feeds,
                                                                net::ServerCall& wire, Method method);

}  // namespace conclave::api
