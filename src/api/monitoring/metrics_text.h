// Formats the response to /metrics.
#pragma once

#include <string>
#include "api/call/context.h"
#include "api/native/sessions_host.h"

namespace conclave::api {

// Returns all metrics in Prometheus' text format.
[[nodiscard]] std::string metrics_text(Context& context, const SessionsHost& sessions);

}  // namespace conclave::api
