#include "cli/process/guardian.h"

#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <new>
#include <optional>
#include <system_error>
#include <utility>

#include "cli/process/process_table.h"
#include "cli/process/terminal.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

// Returns whether there was any process to signal.
bool signal_descendants(pid_t root, int signal, const std::set<pid_t>& spared = {}) {
  const ProcessTree tree{.root = root, .descendants = ProcessTable().descendants_of(root, spared)};
  signal_tree(tree, signal);
  return !tree.descendants.empty();
}

// Reaps all children that have exited, and returns the exit code of `supervisor` if it is one of them.
std::optional<int> reap(pid_t supervisor, std::set<pid_t>& strangers) {
  std::optional<int> code;
  int status = 0;
  for (pid_t pid = 0; (pid = ::waitpid(-1, &status, WNOHANG)) > 0;) {
    if (pid == supervisor) code = exit_code_of_status(status);
    strangers.erase(pid);
  }
  return code;
}

// Returns only if this process ignores the signal.
void interrupt_own_group(int signal) {
  // SIGQUIT would otherwise leave a core dump of the guardian, in which nobody is interested.
  ::prctl(PR_SET_DUMPABLE, 0);
  ::kill(0, signal);
  sigset_t only;
  sigemptyset(&only);
  sigaddset(&only, signal);
  ::pthread_sigmask(SIG_UNBLOCK, &only, nullptr);
}

}  // namespace

// Unlike a pipe, this memory cannot fill up while the guardian is stopped, and leave it with an outdated schedule.
struct Guardian::SharedSchedule {
  static_assert(std::atomic<Duration::rep>::is_always_lock_free);
  std::atomic<bool> has_command = false;
  std::atomic<Duration::rep> terminate_at = to_nanoseconds(kNever);
  std::atomic<Duration::rep> kill_at = to_nanoseconds(kNever);
  std::atomic<int> interrupt_signal = 0;
};

Guardian::Guardian()
    : pid_(::getpid()),
      group_(::getpgrp()),
      inherited_descriptors_(open_descriptors()),
      guardians_waiter_(std::make_unique<EventWaiter>()) {}

Result<Guardian> Guardian::start() {
  const auto failure = [] {
    return fail(ErrorCode::kIo, "cannot start a process: {}", std::generic_category().message(errno));
  };
  Guardian guardian;
  void* const memory =
      ::mmap(nullptr, sizeof(SharedSchedule), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (memory == MAP_FAILED) return failure();
  guardian.schedule_ = new (memory) SharedSchedule;
  // A shell that replaced itself with this program may have left children, such as a logger.
  std::set<pid_t> strangers = ProcessTable().children_of(guardian.pid_);
  adopt_orphans();
  const pid_t supervisor = ::fork();
  if (supervisor < 0) return failure();
  if (supervisor > 0) guardian.guard(supervisor, std::move(strangers));
  // Leave the guardian's process group, so that a signal to that group cannot stop or kill both processes.
  ::setpgid(0, 0);
  ::prctl(PR_SET_PDEATHSIG, SIGCHLD);
  return guardian;
}

void Guardian::guard(pid_t supervisor, std::set<pid_t> strangers) const {
  env::PosixClock clock;
  Instant terminated_for = kNever;  // the time of the schedule for which SIGTERM was last sent
  std::optional<int> code;
  while (!(code = reap(supervisor, strangers))) {
    // The promise of set_schedule() depends on reading the clock before the schedule.
    const Instant now = clock.now();
    const Instant terminate_at{Duration(schedule_->terminate_at.load())};
    const Instant kill_at{Duration(schedule_->kill_at.load())};
    Instant next = kill_at;
    if (now >= kill_at) {
      signal_descendants(supervisor, SIGKILL);
      next = next_kill_round(kill_at, clock.now());
    } else if (now < terminate_at) {
      next = std::min(terminate_at, kill_at);
    } else if (std::exchange(terminated_for, terminate_at) != terminate_at) {
      signal_descendants(supervisor, SIGTERM);
    }
    const Wakeup wakeup = guardians_waiter_->wait(next);
    if (wakeup.signal != 0 && wakeup.signal != SIGCHLD) ::kill(supervisor, wakeup.signal);
  }
  if (schedule_->has_command) {
    for (const Instant first = clock.now(); signal_descendants(pid_, SIGKILL, strangers); reap(0, strangers)) {
      (void)guardians_waiter_->wait(next_kill_round(first, clock.now()));
    }
    Terminal(group_).take_if_abandoned();
  }
  if (const int signal = schedule_->interrupt_signal; signal != 0) interrupt_own_group(signal);
  ::_exit(*code);
}

void Guardian::interrupt_caller_at_exit(int signal) const {
  schedule_->interrupt_signal = signal;
}

void Guardian::set_schedule(const KillSchedule& schedule) const {
  const auto replace = [](std::atomic<Duration::rep>& time, Instant with) {
    return time.exchange(to_nanoseconds(with)) != to_nanoseconds(with);
  };
  schedule_->has_command = schedule.has_command;
  const bool has_new_terminate_time = replace(schedule_->terminate_at, schedule.terminate_at);
  if (replace(schedule_->kill_at, schedule.kill_at) || has_new_terminate_time) guardians_waiter_->notify();
}

bool Guardian::is_alive() const {
  return ::getppid() == pid_;
}

}  // namespace conclave::cli
