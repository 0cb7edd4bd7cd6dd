// The guardian is the process that the user started. It forks the supervisor, which holds the session and runs the
// commands (supervisor.h). The guardian forwards signals and exits with the supervisor's code, so the two look like one
// process. It ends the commands if the supervisor is killed, or is stopped or stuck at a deadline.
#pragma once

#include <sys/types.h>

#include <memory>
#include <set>
#include <span>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "cli/framework/event_waiter.h"

namespace conclave::cli {

// Tells the guardian when to send SIGTERM and SIGKILL to the supervisor's descendants. If the supervisor exits while
// `has_command` is set, the guardian kills them at once.
struct KillSchedule {
  bool has_command = false;
  Instant terminate_at = kNever;
  Instant kill_at = kNever;
};

// The supervisor's handle to its guardian.
class Guardian {
 public:
  // Forks, and returns only in the child. Call it before starting any thread or opening any connection, but after
  // asking for a password, because the child is not in the terminal's foreground.
  [[nodiscard]] static Result<Guardian> start();

  // Replaces the schedule, and never blocks. If the clock is still before a time of the old schedule after this call,
  // the guardian has not acted on that time and never will.
  void set_schedule(const KillSchedule& schedule) const;
  // Once the supervisor has exited, the guardian sends this signal to its own process group, and dies of it. A shell
  // ends a script or a loop only then.
  void interrupt_caller_at_exit(int signal) const;
  [[nodiscard]] pid_t pid() const { return pid_; }
  // The process group to which the terminal belongs.
  [[nodiscard]] pid_t group() const { return group_; }
  // The descriptors above 2 that the user passed, and that commands inherit.
  [[nodiscard]] std::span<const int> inherited_descriptors() const { return inherited_descriptors_; }
  // Returns false once the guardian has died. The supervisor receives SIGCHLD when that happens.
  [[nodiscard]] bool is_alive() const;

 private:
  struct SharedSchedule;
  Guardian();
  [[noreturn]] void guard(pid_t supervisor, std::set<pid_t> strangers) const;

  pid_t pid_;
  pid_t group_;
  std::vector<int> inherited_descriptors_;
  std::unique_ptr<EventWaiter> guardians_waiter_;
  SharedSchedule* schedule_ = nullptr;  // shared memory, which is never unmapped
};

}  // namespace conclave::cli
