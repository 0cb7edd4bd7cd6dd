// Serves the streaming calls of sessions: the bidirectional stream, the event streams, and the observation of
// elections.
#pragma once

#include <memory>
#include <string_view>

#include "api/call/call.h"
#include "api/native/sessions_host.h"

namespace conclave::api {

extern const Handler kSessionsSessionHandler;
extern const Handler kSessionsEventsHandler;
extern const Handler kSessionsAttachHandler;
extern const Handler kElectionsObserveHandler;

// Converts an error to a status, and adds a retry delay if the server is overloaded.
[[nodiscard]] net::GrpcStatus status_with_retry_delay(Context& context, const v1::Error& error);
[[nodiscard]] v1::Error overloaded_error(std::string_view why);

}  // namespace conclave::api
