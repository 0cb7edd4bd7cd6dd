// Converts the public enums to text, and the outcomes of SessionCore to public errors.
#pragma once

#include "client/core/session_core.h"
#include "conclave/error.h"

namespace conclave::client {

// Converts a failed operation to a public Error. It must not be called for an operation that succeeded.
[[nodiscard]] Error error_of(const OperationEnded& ended);

}  // namespace conclave::client
