// Converts the public enums to text, and the outcomes of SessionCore to public errors.
#pragma once

#include "client/session_core.h"
#include "conclave/error.h"

namespace conclave::client {

// The operation must have failed.
[[nodiscard]] Error error_of(const OperationEnded& ended);

}  // namespace conclave::client
