// The guardian is a watchdog for commands that run under a session. The original process becomes the guardian and forks
// the wrapper, which holds the session and starts the command. The guardian forwards signals and exits with the
// wrapper's code, so the two look like one process. If either is stopped, stuck or killed, the other ends the command
// and its descendants in time.
#pragma once

#include <sys/types.h>

#include <memory>

#include "base/error.h"
#include "base/time.h"
#include "cli/event_waiter.h"

namespace conclave::cli {

// Tells the guardian when to send SIGTERM and SIGKILL to the command's processes. If the wrapper exits while
// `has_command` is set, the guardian kills them at once.
struct KillSchedule {
  bool has_command = false;
  Instant terminate_at = kNever;
  Instant kill_at = kNever;
};

class Guardian {
 public:
  // Forks, and returns only in the child, which is the wrapper. Call it before starting any thread.
  [[nodiscard]] static Result<Guardian> start();
  Guardian(Guardian&& other) noexcept;
  Guardian& operator=(Guardian&&) = delete;
  ~Guardian();

  // Replaces the previous deadlines.
  void set_schedule(const KillSchedule& schedule) const;
  [[nodiscard]] pid_t pid() const { return pid_; }
  // The process group to which the terminal belongs.
  [[nodiscard]] pid_t group() const { return process_group_; }
  // Returns false once the guardian has died. The wrapper receives SIGCHLD when that happens.
  [[nodiscard]] bool is_alive() const;

 private:
  Guardian(pid_t pid, pid_t group, int pipe, std::unique_ptr<EventWaiter> guardian_waiter)
      : pid_(pid), process_group_(group), pipe_fd_(pipe), guardian_waiter_(std::move(guardian_waiter)) {}
  pid_t pid_;
  pid_t process_group_;
  int pipe_fd_;
  std::unique_ptr<EventWaiter> guardian_waiter_;
};

}  // namespace conclave::cli
