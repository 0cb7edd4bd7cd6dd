// Terminal lends the controlling terminal to a command and takes it back, as a shell does for a job. It does nothing if
// there is no terminal. The calling thread must block SIGTTOU, as EventWaiter does.
#pragma once

#include <fcntl.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "cli/framework/descriptor.h"

namespace conclave::cli {

class Terminal {
 public:
  // `owner` is the process group that the user's shell knows. This opens /dev/tty, because a command can prompt for a
  // password there even if standard input is redirected.
  explicit Terminal(pid_t owner) : file_(::open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY)), owner_(owner) {}

  // Returns the descriptor with which a new command takes the terminal, or -1 if the owner is not in the foreground.
  // In a pipeline it returns -1 too, because a pager there needs the terminal. The command then gets it only when it is
  // stopped for using it (offer_to).
  [[nodiscard]] int lend() {
    is_lent_ = is_in_foreground(owner_) && !is_pipe(STDIN_FILENO) && !is_pipe(STDOUT_FILENO);
    return is_lent_ ? file_.get() : -1;
  }
  [[nodiscard]] bool is_lent() const { return is_lent_; }

  // Moves a running command to the foreground and continues it, if the owner is in the foreground.
  void offer_to(pid_t group) {
    if (!is_in_foreground(owner_) && !is_in_foreground(group)) return;
    ::tcsetpgrp(file_.get(), group);
    is_lent_ = true;
    ::kill(-group, SIGCONT);
  }

  void take_back() {
    if (std::exchange(is_lent_, false)) ::tcsetpgrp(file_.get(), owner_);
  }

  // Takes the terminal if no process is left in its foreground group, because the lender was killed.
  void take_if_abandoned() const {
    const pid_t foreground = ::tcgetpgrp(file_.get());
    if (foreground > 1 && ::kill(-foreground, 0) != 0 && errno == ESRCH) ::tcsetpgrp(file_.get(), owner_);
  }

 private:
  // Some shells make their pipelines of sockets.
  [[nodiscard]] static bool is_pipe(int stream) {
    struct stat status{};
    return ::fstat(stream, &status) == 0 && (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode));
  }

  // A group outside this PID namespace has the number zero.
  [[nodiscard]] bool is_in_foreground(pid_t group) const { return group > 0 && ::tcgetpgrp(file_.get()) == group; }

  const Descriptor file_;
  const pid_t owner_;
  bool is_lent_ = false;
};

}  // namespace conclave::cli
