// Serves etcdserverpb.Watch. The watch logic is in keyspace::WatchStream; this file adds encoding and flow control.
#pragma once

#include <memory>

#include "api/call/call.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_watch_call(Context& context, net::ServerCall& wire);

}  // namespace conclave::api
