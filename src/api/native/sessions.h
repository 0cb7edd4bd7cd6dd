// Adapts the gRPC calls of sessions to coordination::Sessions: each unary call uses a short-lived internal stream, and
// the streaming calls are in session_stream_calls.h.
#pragma once

#include <memory>

#include "api/call/call.h"
#include "api/native/sessions_host.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_sessions_call(Context& context, SessionsHost& host,
                                                                   net::ServerCall& wire, Method method);

}  // namespace conclave::api
