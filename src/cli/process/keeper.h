// A keeper is the parent of one command. It adopts the command's orphans, so the command's processes are exactly the
// keeper's descendants, and it exits when the kernel says that it has no child left. It reports what happens and leaves
// all decisions to the supervisor. If the supervisor dies, it kills the command's processes.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <span>

#include "base/error.h"
#include "base/time.h"
#include "cli/process/invocation.h"

namespace conclave::cli {

// All keepers write their reports to one pipe, each in one atomic write, and then send SIGCHLD to the supervisor.
struct KeeperReport {
  enum class Kind : uint8_t {
    kStarted,         // `value` is the command's process group
    kForkFailed,      // `value` is errno
    kExecFailed,      // `value` is errno
    kSuspended,       // `value` is the signal that stopped the command
    kSignalled,       // The keeper was asked to terminate, so the command probably was too.
    kInterrupted,     // This precedes kExited if the command died of `value`, which is SIGINT or SIGQUIT.
    kExited,          // `value` is the exit code, or 128 plus the signal number
    kLeftProcesses,   // This follows kExited if descendants remain.
    kLeftoversEnded,  // The last of those has ended.
  };
  Kind kind = Kind::kStarted;
  pid_t keeper = 0;
  int value = 0;
  Instant at{};  // never earlier than the event
};

struct KeeperDescriptors {
  int reports = -1;                // the pipe's writing end
  int terminal = -1;               // the terminal that the command takes, or -1
  std::span<const int> inherited;  // what the command inherits besides the standard streams
};

// Forks a keeper, and returns its pid without waiting for the command to start. Call it on the main thread.
[[nodiscard]] Result<pid_t> start_keeper(const Invocation& invocation, const KeeperDescriptors& descriptors);

}  // namespace conclave::cli
