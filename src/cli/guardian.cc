#include "cli/guardian.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <system_error>
#include <utility>

#include "cli/descendants.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

void signal_descendants(pid_t wrapper, int number) {
  for (const pid_t pid : list_descendants(wrapper)) kill(pid, number);
}

// Kills repeatedly, because a dying process may still start new ones.
void kill_descendants(pid_t wrapper) {
  constexpr timespec kPause{.tv_nsec = 10'000'000};
  for (int round = 0; round < 100 && !list_descendants(wrapper).empty(); ++round) {
    signal_descendants(wrapper, SIGKILL);
    nanosleep(&kPause, nullptr);
  }
}

// The guardian's main loop. It exits when the wrapper does.
[[noreturn]] void run_guardian(const EventWaiter& waiter, int pipe, pid_t wrapper) {
  env::PosixClock clock;
  KillSchedule schedule;
  const auto take_orders = [&] {
    for (KillSchedule next; read(pipe, &next, sizeof(next)) == static_cast<ssize_t>(sizeof(next));) schedule = next;
  };
  while (true) {
    int status = 0;
    for (pid_t pid = 0; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
      if (pid != wrapper) continue;
      take_orders();
      if (schedule.has_command) kill_descendants(0);
      _exit(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
    }
    const Wakeup wakeup = waiter.wait(std::min(schedule.terminate_at, schedule.kill_at));
    take_orders();
    if (wakeup.signal != 0 && wakeup.signal != SIGCHLD) kill(wrapper, wakeup.signal);
    const Instant now = clock.now();
    if (now >= schedule.kill_at) {
      kill_descendants(wrapper);
      schedule.kill_at = schedule.terminate_at = kNever;
    } else if (now >= schedule.terminate_at) {
      signal_descendants(wrapper, SIGTERM);
      signal_descendants(wrapper, SIGCONT);
      schedule.terminate_at = kNever;
    }
  }
}

}  // namespace

Result<Guardian> Guardian::start() {
  int ends[2];
  if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) {
    return fail(ErrorCode::kIo, "no pipe: {}", std::generic_category().message(errno));
  }
  auto waiter = std::make_unique<EventWaiter>();
  adopt_orphans();
  const pid_t guardian = getpid();
  const pid_t group = getpgrp();
  const pid_t wrapper = fork();
  if (wrapper < 0) {
    close(ends[0]);
    close(ends[1]);
    return fail(ErrorCode::kIo, "cannot start a process: {}", std::generic_category().message(errno));
  }
  if (wrapper > 0) {
    close(ends[1]);
    run_guardian(*waiter, ends[0], wrapper);
  }
  // Leave the guardian's process group, so that the wrapper gets only the signals that the guardian forwards.
  setpgid(0, 0);
  prctl(PR_SET_PDEATHSIG, SIGCHLD);
  close(ends[0]);
  return Guardian(guardian, group, ends[1], std::move(waiter));
}

Guardian::Guardian(Guardian&& other) noexcept
    : pid_(other.pid_),
      process_group_(other.process_group_),
      pipe_fd_(std::exchange(other.pipe_fd_, -1)),
      guardian_waiter_(std::move(other.guardian_waiter_)) {}

Guardian::~Guardian() {
  if (pipe_fd_ >= 0) close(pipe_fd_);
}

void Guardian::set_schedule(const KillSchedule& schedule) const {
  (void)!write(pipe_fd_, &schedule, sizeof(schedule));  // A write below PIPE_BUF is atomic.
  guardian_waiter_->notify();
}

bool Guardian::is_alive() const {
  return getppid() == pid_;
}

}  // namespace conclave::cli
