// ChildSupervisor runs one command for each item or task of a worker. It ends them before the worker's session can
// expire, and the guardian does so if this process is stuck.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "cli/guardian.h"

namespace conclave::cli {

class ChildSupervisor {
 public:
  // `ttl` is the session's TTL. A command that runs longer than `run_max` is terminated, unless that is zero.
  ChildSupervisor(const Guardian& guardian, Duration ttl, Duration run_max = {});

  [[nodiscard]] Result<void> start(const std::string& name, std::vector<std::string> command,
                                   std::vector<std::string> environment);
  [[nodiscard]] bool is_running(const std::string& name) const { return running_children_.contains(name); }
  [[nodiscard]] size_t count() const { return running_children_.size(); }
  // Sends SIGTERM. kill_all() sends SIGKILL.
  void terminate(const std::string& name);
  void kill_all();

  struct ExitedChild {
    std::string name;
    int code = 0;  // the exit code, or 128 plus the signal number
    bool was_terminated = false;
    bool ran_too_long = false;
  };
  [[nodiscard]] std::vector<ExitedChild> reap_exited();

  // Signals the commands that must end before the session's `deadline`, and returns when to call this again.
  [[nodiscard]] Instant enforce_deadlines(Instant now, Instant deadline);

 private:
  struct RunningChild {
    pid_t pid = 0;
    Instant run_deadline = kNever;
    bool ran_too_long = false;
    bool is_terminated = false;
    bool is_killed = false;
  };
  static void stop_child(RunningChild& running, int signal);
  // Returns when the next signal is due.
  [[nodiscard]] Instant signal_overdue_children(Instant now);

  const Guardian& guardian_;
  const Duration sigkill_lead_time_;
  const Duration sigterm_lead_time_;
  const Duration run_max_;
  std::map<std::string, RunningChild> running_children_;
};

}  // namespace conclave::cli
