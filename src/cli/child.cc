#include "cli/child.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <span>
#include <string_view>
#include <system_error>

#include "cli/descendants.h"
#include "cli/event_waiter.h"

namespace conclave::cli {
namespace {

constexpr int kExitNotExecutable = 126;
constexpr int kExitCommandNotFound = 127;
constexpr int kFirstNonStdioFd = STDERR_FILENO + 1;

// Blocks SIGTTOU while it exists. Otherwise the kernel would stop a background process that changes the terminal's
// foreground group.
class ScopedSigttouBlock {
 public:
  ScopedSigttouBlock() {
    sigset_t set;
    sigemptyset(&set);
    sigaddset(&set, SIGTTOU);
    pthread_sigmask(SIG_BLOCK, &set, &previous_mask_);
  }
  ~ScopedSigttouBlock() { pthread_sigmask(SIG_SETMASK, &previous_mask_, nullptr); }
  ScopedSigttouBlock(const ScopedSigttouBlock&) = delete;
  ScopedSigttouBlock& operator=(const ScopedSigttouBlock&) = delete;

 private:
  sigset_t previous_mask_{};
};

struct ExecPlan {
  char* const* arguments;
  char** environment;
  pid_t parent;
  int terminal;  // the terminal to take over, or -1
  std::span<const int> files;
  bool inherits_all_descriptors;
};

// This runs between fork and exec in a multi-threaded process, so it must not take any lock.
[[noreturn]] void exec_child(const ExecPlan& plan) {
  setpgid(0, 0);
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (getppid() != plan.parent) _exit(kExitNotExecutable);  // The parent died before prctl() took effect.
  if (plan.terminal >= 0) {
    const ScopedSigttouBlock change;
    tcsetpgrp(plan.terminal, getpid());
  }
  if (!plan.inherits_all_descriptors) {
    int first = kFirstNonStdioFd;
    for (const int file : plan.files) {
      if (file > first) syscall(SYS_close_range, first, file - 1, 0);
      first = file + 1;
    }
    syscall(SYS_close_range, first, ~0U, 0);
  }
  // Signals that were ignored at the start, as by nohup, stay ignored.
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, nullptr);  // NOLINT(concurrency-mt-unsafe): the only thread of the new process
  environ = plan.environment;
  execvp(plan.arguments[0], plan.arguments);
  const int error = errno;
  const auto say = [](std::string_view text) { (void)!write(STDERR_FILENO, text.data(), text.size()); };
  say("conclave: ");
  say(plan.arguments[0]);
  say(error == ENOENT ? ": not found\n" : ": cannot be run\n");
  _exit(error == ENOENT ? kExitCommandNotFound : kExitNotExecutable);
}

}  // namespace

std::vector<int> open_descriptors() {
  std::vector<int> files;
  std::error_code error;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd", error)) {
    const std::string name = entry.path().filename();
    int file = 0;
    std::from_chars(name.data(), name.data() + name.size(), file);
    if (file >= kFirstNonStdioFd) files.push_back(file);
  }
  // Drop the descriptor of the directory listing, which is closed by now.
  std::erase_if(files, [](int file) { return fcntl(file, F_GETFD) == -1; });
  std::ranges::sort(files);
  return files;
}

Result<Child> Child::start(const ChildOptions& options) {
  std::vector<char*> arguments;
  arguments.reserve(options.command.size() + 1);
  for (const std::string& argument : options.command) arguments.push_back(const_cast<char*>(argument.c_str()));
  arguments.push_back(nullptr);
  const auto is_replaced = [&](std::string_view entry) {
    return std::ranges::any_of(options.environment, [&](const std::string& added) {
      return entry.starts_with(std::string_view(added).substr(0, added.find('=') + 1));
    });
  };
  std::vector<char*> environment;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    if (!is_replaced(*entry)) environment.push_back(*entry);
  }
  for (const std::string& entry : options.environment) environment.push_back(const_cast<char*>(entry.c_str()));
  environment.push_back(nullptr);

  adopt_orphans();
  const pid_t parent_group = options.parent_group == 0 ? getpgrp() : options.parent_group;
  // Use /dev/tty, because a command can prompt for a password there even if standard input is redirected.
  static const int terminal = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
  const bool has_terminal = options.gets_terminal && terminal >= 0 && tcgetpgrp(terminal) == parent_group;
  const std::vector<int> no_files;
  const std::vector<int>& files = options.files ? *options.files : no_files;
  const ExecPlan plan{.arguments = arguments.data(),
                      .environment = environment.data(),
                      .parent = getpid(),
                      .terminal = has_terminal ? terminal : -1,
                      .files = files,
                      .inherits_all_descriptors = !options.files};
  const pid_t pid = fork();
  if (pid < 0) return fail(ErrorCode::kIo, "cannot start a process: {}", std::generic_category().message(errno));
  if (pid == 0) exec_child(plan);
  setpgid(pid, pid);  // Parent and child both set the group, to avoid a race.
  return Child(pid, terminal, parent_group, has_terminal);
}

void Child::signal(int number) const {
  const std::vector<pid_t> family = list_descendants();
  const auto send = [&](int signal) {
    kill(-pid_, signal);
    for (const pid_t pid : family) {
      if (getpgid(pid) != pid_) kill(pid, signal);
    }
  };
  send(number);
  if (is_termination_signal(number)) send(SIGCONT);
}

std::optional<int> Child::ended(std::map<pid_t, int>* others) {
  std::optional<int> code;
  int status = 0;
  for (pid_t pid = 0; (pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
    const int exit_code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    if (pid != pid_ && others != nullptr && !WIFSTOPPED(status)) (*others)[pid] = exit_code;
    if (pid != pid_) continue;
    if (!WIFSTOPPED(status)) {
      code = exit_code;
    } else if (WSTOPSIG(status) == SIGTTIN || WSTOPSIG(status) == SIGTTOU) {
      offer_terminal();
    } else if (has_terminal_) {
      // The command was stopped from the terminal. Resume it, because the shell cannot, and a lock holder must keep
      // running.
      signal(SIGCONT);
    }
  }
  return code;
}

bool Child::has_descendants() const {
  // This process adopts orphans, so it has a child as long as any descendant lives. Asking the kernel avoids the race
  // of scanning /proc.
  siginfo_t ignored{};
  return waitid(P_ALL, 0, &ignored, WEXITED | WNOHANG | WNOWAIT) == 0;
}

bool Child::offer_terminal() {
  if (terminal_fd_ < 0) return false;
  const pid_t owner = tcgetpgrp(terminal_fd_);
  if (owner != parent_group_ && owner != pid_) return false;
  const ScopedSigttouBlock change;
  tcsetpgrp(terminal_fd_, pid_);
  has_terminal_ = true;
  kill(-pid_, SIGCONT);
  return true;
}

void Child::reclaim_terminal() const {
  if (!has_terminal_) return;
  const ScopedSigttouBlock change;
  tcsetpgrp(terminal_fd_, parent_group_);
}

}  // namespace conclave::cli
