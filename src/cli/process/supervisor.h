// Supervisor runs the commands of `lock`, `elect`, `group join`, `pool serve`, `queue work` and `dev`. The verb says
// what is claimed and what an exit means. The processes are:
//
//   guardian (guardian.h) -> supervisor, with the session -> a keeper for each command (keeper.h) -> command -> ...
//
// It guarantees three things.
//
// 1. A command is reported as ended only when all its descendants are gone, so the verb can then pass its claim on.
//    The keeper adopts the command's orphans and exits only when it has no child. If a keeper is killed, this process
//    adopts them, and kills them before it reports the end. Processes that outlive their command get the grace period
//    to finish (leftovers.h), and the end names the work among them that did not.
// 2. Commands get SIGTERM and then SIGKILL before the session can expire, even if one of our processes is killed or
//    stopped. The guardian knows the same deadlines and acts just after them. If the guardian or the supervisor dies,
//    the other kills all commands at once, and nothing has released a claim until then.
// 3. An exit never looks voluntary if we caused it. The clock is read before a signal is sent, the keeper reads it
//    after the exit, and the two times are compared. An exit that crosses a signal therefore counts as caused by it.
//
// It cannot end a process that it may not signal or that hangs in the kernel. It then keeps trying and reports no end.
//
// Use it on the main thread, which must not block elsewhere for long. Declare it after whatever holds the claims,
// because its destructor kills the remaining commands and waits for them.
#pragma once

#include <sys/types.h>

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "base/time.h"
#include "cli/framework/descriptor.h"
#include "cli/framework/event_waiter.h"
#include "cli/process/guardian.h"
#include "cli/process/invocation.h"
#include "cli/process/keeper.h"
#include "cli/process/terminal.h"
#include "env/posix/clock.h"

namespace conclave::cli {

class ProcessTable;

// How long before the session's deadline commands get their signals.
struct StopTimes {
  [[nodiscard]] static StopTimes for_ttl(Duration ttl);
  Duration ttl{};
  Duration grace{};   // for SIGTERM
  Duration margin{};  // for SIGKILL; covers clock drift during one TTL, and scheduling delay
};

struct SupervisorOptions {
  const Guardian* guardian = nullptr;  // may be null if there is no deadline
  // Returns the time before which the session cannot expire. Leave it empty if commands may outlive the session.
  std::function<Instant()> session_deadline{};
  StopTimes times{};
  // Receives the exits of children that the caller started itself, because the supervisor reaps all children.
  std::function<void(pid_t pid, int code)> on_other_exit{};
};

// The end of a command and all its descendants. The flags are set only for what happened before the command exited.
struct CommandEnd {
  std::string name{};
  // The exit code, or 128 plus the signal number. With a `start_error` it is 127 if the program was not found, 126 if
  // it cannot be run, and 74 if no process could be created.
  int code = 0;
  std::string start_error{};  // empty if the program ran, whatever code it exited with
  bool was_told_to_stop = false;
  bool was_evicted = false;  // by evict(), or for the session's deadline
  bool ran_too_long = false;
  // Lists the background processes that had to be ended, after the command had exited without being told to.
  std::string unfinished_work{};
};

struct SupervisorEvents {
  std::vector<CommandEnd> ended{};
  int signal = 0;  // a signal to this program other than SIGCHLD, or zero
  bool stdin_ended = false;
};

class Supervisor {
 public:
  Supervisor(const EventWaiter& waiter, SupervisorOptions options);
  Supervisor(const Supervisor&) = delete;
  Supervisor& operator=(const Supervisor&) = delete;
  ~Supervisor();

  // Returns whether half of the TTL remains, so that a command would not start just before its deadline.
  [[nodiscard]] bool may_start() const;
  // Starts a command under a name that is not running. wait() reports its end, and also a failure to start it.
  void start(const std::string& name, const Invocation& invocation);
  [[nodiscard]] bool is_running(const std::string& name) const { return commands_.contains(name); }
  // Returns whether the command itself has exited, while its background processes may still run.
  [[nodiscard]] bool has_exited(const std::string& name) const;

  // These do nothing if the command is not running. The next wait() sends the signals, to all its descendants.
  //
  // Passes a signal on. SIGCONT also offers the terminal to a foreground command.
  void signal(const std::string& name, int number);
  // Sends SIGTERM once, and lets the command take its time.
  void stop(const std::string& name);
  // Sends SIGTERM once and SIGKILL after the grace period, because the claim is gone or about to go. `why` continues a
  // message that begins with the name.
  void evict(const std::string& name, std::string_view why);
  void kill(const std::string& name);
  void kill_all();
  // To the user, a killed guardian is a crash of the program. In that case this kills the commands, and exits without
  // closing the session. The session then expires, so the cluster reacts as to any other crash.
  void crash_if_guardian_died();

  // Sends the signals that are due, and waits for any event of EventWaiter::wait(). It may return early with nothing.
  [[nodiscard]] SupervisorEvents wait(Instant until, bool until_stdin_ends = false);

 private:
  struct Run {
    CommandEnd end{};
    std::string program{};
    bool is_foreground = false;
    bool leaves_only_helpers = false;
    Duration leftover_grace{};
    bool was_interrupted = false;
    // The last look at the background work before any signal. Afterwards, an exit says nothing about the work.
    std::vector<std::string> background_work{};
    pid_t keeper = 0;  // zero once it is reaped
    pid_t group = 0;   // zero until the command has started; signals wait until then
    // The keeper was killed, and the command's processes may still be among this process's orphans.
    bool has_strays = false;
    std::vector<int> unsent_signals{};
    bool is_terminated = false;  // SIGTERM is sent or queued, apart from signals that were passed on
    bool has_reported_delay = false;
    Instant told_at = kNever;
    Instant evicted_at = kNever;
    Instant exited_at = kNever;
    Instant leftovers_due_at = kNever;  // set while background processes have time to finish
    Instant leftovers_ended_at = kNever;
    Instant overdue_at = kNever;  // the end of Invocation::run_max
    Instant kill_at = kNever;
    Instant next_kill_round_at{};
  };

  [[nodiscard]] Instant now() const { return clock_.now(); }
  [[nodiscard]] Instant terminate_time() const;
  [[nodiscard]] Run* find(const std::string& name);
  void terminate(Run& run, Instant kill_at) const;
  void evict(Run& run, std::string_view why, Instant at) const;
  void kill_all_and_wait();
  [[nodiscard]] bool has_guardian_died() const;
  void update_guardian();
  // These return when they must be called again.
  [[nodiscard]] Instant act();
  [[nodiscard]] Instant await_leftovers(Run& run, ProcessTable& table) const;
  [[nodiscard]] Instant send_signals(ProcessTable& table);
  [[nodiscard]] Instant kill_strays(ProcessTable& table);
  void collect();
  void on_left_processes(Run& run) const;
  void on_report(Run& run, const KeeperReport& report);
  [[nodiscard]] std::vector<CommandEnd> take_ended();
  [[nodiscard]] bool is_repeated(const Wakeup& wakeup);

  const EventWaiter& waiter_;
  const SupervisorOptions options_;
  mutable env::PosixClock clock_;
  Terminal terminal_;
  std::optional<Descriptor> reports_in_;
  std::optional<Descriptor> reports_out_;
  std::map<std::string, Run> commands_;
  std::map<pid_t, Run*> by_keeper_;
  std::set<pid_t> strangers_;  // children that existed before, and belong to no command
  KillSchedule guardians_schedule_;
  Wakeup last_signal_;
  Instant last_signal_at_{};
};

}  // namespace conclave::cli
