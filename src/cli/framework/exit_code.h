// The exit codes of the commands.
#pragma once

namespace conclave::cli {

// The exit codes that scripts can rely on.
enum ExitCode : int {
  kOk = 0,
  kNegativeResult = 1,  // not found, or damaged
  kUsage = 64,
  kUnavailable = 69,  // No server could serve the request, and it was not applied.
  kInternal = 70,
  kLocalIo = 74,
  kNotAcquired = 75,  // The lock was not acquired within the wait time.
  kLost = 76,         // The lock was lost while the command ran.
  kPermission = 77,
  kOutcomeUnknown = 79,  // The request may have been applied.
  kUnfinished = 80,      // The command succeeded, but its background work had to be ended.
  kStale = 81,           // The snapshot or import is complete, but may lack the latest writes.
};

}  // namespace conclave::cli
