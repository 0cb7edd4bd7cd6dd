// The errors of the client library. No operation throws. For a guarded transaction, also check `succeeded`, because its
// own comparisons may have failed.
#pragma once

#include <cstdint>
#include <expected>
#include <string>
#include <string_view>

#include "conclave/reasons.h"

namespace conclave::client {

// Each kind calls for a different reaction from the caller.
enum class ErrorKind : uint8_t {
  kRejected,        // The cluster or the library refused the request. Retrying it unchanged will not help.
  kNotApplied,      // The operation did not and will not take effect. It is safe to retry.
  kOutcomeUnknown,  // The operation may have taken effect, or may still do so.
  kLost,            // The claim is no longer held, because it was revoked or its session ended.
  kCancelled,       // The caller cancelled the operation, and it left nothing behind.
};
[[nodiscard]] std::string_view to_string(ErrorKind kind);

struct Error {
  ErrorKind kind = ErrorKind::kRejected;
  std::string reason{};   // stable and machine-readable; see reasons.h
  std::string message{};  // human-readable
};

}  // namespace conclave::client
