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

#include "cli/family.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

void signal_family(pid_t wrapper, int number) {
  for (const pid_t pid : family_of_this_process(wrapper)) kill(pid, number);
}

// Kills repeatedly, because a dying process may still start new ones.
void kill_family(pid_t wrapper) {
  constexpr timespec kPause{.tv_nsec = 10'000'000};
  for (int round = 0; round < 100 && !family_of_this_process(wrapper).empty(); ++round) {
    signal_family(wrapper, SIGKILL);
    nanosleep(&kPause, nullptr);
  }
}

// The guardian's main loop. It exits when the wrapper does.
[[noreturn]] void guard(const Wakeups& wakeups, int pipe, pid_t wrapper) {
  env::PosixClock clock;
  GuardianOrder order;
  const auto take_orders = [&] {
    for (GuardianOrder next; read(pipe, &next, sizeof(next)) == static_cast<ssize_t>(sizeof(next));) order = next;
  };
  while (true) {
    int status = 0;
    for (pid_t pid = 0; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
      if (pid != wrapper) continue;
      take_orders();
      if (order.has_command) kill_family(0);
      _exit(WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status));
    }
    const Wakeup wakeup = wakeups.wait(std::min(order.terminate_at, order.kill_at));
    take_orders();
    if (wakeup.signal != 0 && wakeup.signal != SIGCHLD) kill(wrapper, wakeup.signal);
    const Instant now = clock.now();
    if (now >= order.kill_at) {
      kill_family(wrapper);
      order.kill_at = order.terminate_at = kNever;
    } else if (now >= order.terminate_at) {
      signal_family(wrapper, SIGTERM);
      signal_family(wrapper, SIGCONT);
      order.terminate_at = kNever;
    }
  }
}

}  // namespace

Result<Guardian> Guardian::start() {
  int ends[2];
  if (pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) {
    return fail(ErrorCode::kIo, "no pipe: {}", std::generic_category().message(errno));
  }
  auto wakeups = std::make_unique<Wakeups>();
  adopt_orphans();
  const pid_t guardian = getpid();
  const pid_t group = getpgrp();
  const pid_t wrapper = fork();
  if (wrapper < 0) {
    close(ends[0]);
    close(ends[1]);
    return fail(ErrorCode::kIo, "no process can be started: {}", std::generic_category().message(errno));
  }
  if (wrapper > 0) {
    close(ends[1]);
    guard(*wakeups, ends[0], wrapper);
  }
  // Leave the guardian's process group, so that the wrapper gets only the signals that the guardian forwards.
  setpgid(0, 0);
  prctl(PR_SET_PDEATHSIG, SIGCHLD);
  close(ends[0]);
  return Guardian(guardian, group, ends[1], std::move(wakeups));
}

Guardian::Guardian(Guardian&& other) noexcept
    : pid_(other.pid_),
      group_(other.group_),
      pipe_(std::exchange(other.pipe_, -1)),
      its_wakeups_(std::move(other.its_wakeups_)) {}

Guardian::~Guardian() {
  if (pipe_ >= 0) close(pipe_);
}

void Guardian::order(const GuardianOrder& order) const {
  (void)!write(pipe_, &order, sizeof(order));  // A write below PIPE_BUF is atomic.
  its_wakeups_->notify();
}

bool Guardian::is_there() const {
  return getppid() == pid_;
}

}  // namespace conclave::cli
