// Serves the operators' calls that list and describe sessions, locks and elections, or end them by force. All reads are
// linearizable, and large ones run in slices.
#pragma once

#include <memory>

#include "api/call/call.h"
#include "api/native/session_streams.h"

namespace conclave::api {

[[nodiscard]] std::unique_ptr<net::CallHandler> make_inspection_call(Context& context, const SessionStreams& streams,
                                                                     net::ServerCall& wire, Method method);

}  // namespace conclave::api
