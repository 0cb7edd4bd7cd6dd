#include "cli/process/keeper.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <ctime>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include <fmt/format.h>

#include "cli/framework/descriptor.h"
#include "cli/process/process_table.h"

namespace conclave::cli {
namespace {

using Kind = KeeperReport::Kind;

// The name does not contain "conclave", so that keepers outlive `pkill -9 conclave` and can end their commands.
constexpr char kProcessName[] = "command-keeper";
// This is enough for "/proc/PID/fd/NUMBER" and a NUL byte.
constexpr size_t kInputPathBytesMax = 40;

// Everything that the keeper needs, prepared before the fork.
struct Plan {
  const Invocation& invocation;
  KeeperDescriptors descriptors;
  int input = -1;
  std::vector<int> kept_descriptors{};  // in ascending order
  std::vector<char*> arguments{};
  std::vector<char*> environment{};
  std::string input_variable{};  // "NAME=" and room for the path, which contains the keeper's pid
  pid_t supervisor = ::getpid();
  pid_t supervisors_group = ::getpgrp();
};

// The keeper is a fork of a multi-threaded process and never calls exec, so it must not allocate or take a lock.
class Keeper {
 public:
  explicit Keeper(Plan& plan) : plan_(plan) {}

  [[noreturn]] void run() {
    ::prctl(PR_SET_NAME, kProcessName);
    ::prctl(PR_SET_PDEATHSIG, SIGCHLD);
    if (is_orphaned()) ::_exit(0);
    adopt_orphans();
    close_other_descriptors();
    write_input_path();
    start_command();
    const sigset_t watched = watched_signals();
    while (true) {
      std::optional<int> code;
      const bool has_children = reap(code);
      // A signal to all processes reaches the keeper before the command. Report it before the exit that it caused.
      constexpr timespec kNoWait{};
      for (siginfo_t signal{}; ::sigtimedwait(&watched, &signal, &kNoWait) > 0;) on_signal(signal);
      if (code) report(Kind::kExited, *code);
      if (!has_children && !code) report(Kind::kLeftoversEnded);
      if (!has_children) ::_exit(0);
      if (code) report(Kind::kLeftProcesses);
      if (is_orphaned()) kill_children();
      if (siginfo_t signal{}; !has_news() && ::sigwaitinfo(&watched, &signal) > 0) on_signal(signal);
    }
  }

 private:
  // Signals that were ignored at the start, as by nohup, stay ignored.
  [[nodiscard]] static sigset_t watched_signals() {
    sigset_t set;
    sigemptyset(&set);
    for (const int number : {SIGCHLD, SIGTERM, SIGINT, SIGHUP, SIGQUIT}) {
      struct sigaction action{};
      if (::sigaction(number, nullptr, &action) == 0 && action.sa_handler != SIG_IGN) sigaddset(&set, number);
    }
    return set;
  }

  [[nodiscard]] bool is_orphaned() const { return ::getppid() != plan_.supervisor; }

  // Returns whether reap() has work whose SIGCHLD may have been consumed already.
  [[nodiscard]] static bool has_news() {
    siginfo_t child{};
    return ::waitid(P_ALL, 0, &child, WEXITED | WSTOPPED | WNOHANG | WNOWAIT) != 0 || child.si_pid != 0;
  }

  void report(Kind kind, int value = 0) const {
    timespec now{};
    ::clock_gettime(CLOCK_BOOTTIME, &now);
    const KeeperReport report{.kind = kind,
                              .keeper = pid_,
                              .value = value,
                              .at = Instant(std::chrono::seconds(now.tv_sec) + Duration(now.tv_nsec))};
    (void)!::write(plan_.descriptors.reports, &report, sizeof(report));
    if (!is_orphaned()) ::kill(plan_.supervisor, SIGCHLD);
  }

  void on_signal(const siginfo_t& signal) const {
    if (signal.si_signo == SIGCHLD || is_orphaned()) return;
    if (signal.si_pid == command_) {
      // A command that signals its parent means the conclave process.
      ::kill(plan_.supervisor, signal.si_signo);
    } else {
      report(Kind::kSignalled, signal.si_signo);
    }
  }

  // The supervisor's connections must not stay open in the keeper or reach the command.
  void close_other_descriptors() const {
    int next = STDERR_FILENO + 1;
    for (const int kept : plan_.kept_descriptors) {
      for (; next < kept; ++next) ::close(next);
      next = std::max(next, kept + 1);
    }
    ::closefrom(next);
  }

  // The path leads through the keeper, so it also works in subprocesses that have closed their descriptors.
  void write_input_path() const {
    std::string& variable = plan_.input_variable;
    if (variable.empty()) return;
    fmt::format_to_n(&variable[variable.size() - kInputPathBytesMax], kInputPathBytesMax - 1, "/proc/{}/fd/{}", pid_,
                     plan_.input);
  }

  void start_command() {
    const bool leads_group = plan_.invocation.is_foreground;
    if (!leads_group) ::setpgid(0, 0);
    // The command waits for a byte on this channel. It answers with errno, or exec closes its end.
    std::array<int, 2> channel{};
    // Unlike fork(), _Fork() runs no handlers and takes no locks.
    command_ = ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel.data()) == 0 ? ::_Fork() : -1;
    if (command_ < 0) {
      report(Kind::kForkFailed, errno);
      ::_exit(0);
    }
    if (command_ == 0) become_command(channel[1]);
    ::close(channel[1]);
    group_ = leads_group ? command_ : pid_;
    // Signals to the command's group must not reach the keeper.
    if (!leads_group) ::setpgid(0, plan_.supervisors_group);
    (void)!::write(channel[0], "", 1);
    if (int error = 0; ::read(channel[0], &error, sizeof(error)) == sizeof(error)) {
      ::waitpid(command_, nullptr, 0);
      report(Kind::kExecFailed, error);
      ::_exit(0);
    }
    ::close(channel[0]);
    report(Kind::kStarted, group_);
  }

  [[noreturn]] void become_command(int channel) const {
    if (plan_.invocation.is_foreground) ::setpgid(0, 0);
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (char go = 0; ::getppid() != pid_ || ::read(channel, &go, 1) != 1) ::_exit(1);
    if (plan_.descriptors.terminal >= 0) ::tcsetpgrp(plan_.descriptors.terminal, ::getpid());
    if (plan_.invocation.has_null_streams) {
      const int null = ::open("/dev/null", O_RDWR | O_CLOEXEC);
      for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) ::dup2(null, stream);
    }
    if (plan_.input >= 0 && plan_.input_variable.empty()) ::dup2(plan_.input, STDIN_FILENO);
    if (plan_.invocation.output >= 0) ::dup2(plan_.invocation.output, STDOUT_FILENO);
    if (plan_.invocation.errors >= 0) ::dup2(plan_.invocation.errors, STDERR_FILENO);
    sigset_t none;
    sigemptyset(&none);
    ::pthread_sigmask(SIG_SETMASK, &none, nullptr);
    environ = plan_.environment.data();
    ::execvp(plan_.arguments[0], plan_.arguments.data());
    const int error = errno;
    (void)!::write(channel, &error, sizeof(error));
    ::_exit(1);
  }

  // Sets `code` if the command has exited. Returns whether any child remains.
  bool reap(std::optional<int>& code) {
    int status = 0;
    pid_t pid = 0;
    while ((pid = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0) {
      if (pid != command_ || has_command_exited_) continue;
      if (WIFSTOPPED(status)) {
        report(Kind::kSuspended, WSTOPSIG(status));
      } else {
        const bool is_interrupted = WIFSIGNALED(status) && (WTERMSIG(status) == SIGINT || WTERMSIG(status) == SIGQUIT);
        if (is_interrupted) report(Kind::kInterrupted, WTERMSIG(status));
        code = exit_code_of_status(status);
        has_command_exited_ = true;
      }
    }
    return pid == 0;
  }

  // Each child that dies passes its own children to the keeper, so repeating this ends the whole tree. Without the
  // children file it reaches only the command's process group, and the rest is left to the guardian.
  void kill_children() const {
    if (group_ == pid_ || !has_command_exited_) ::kill(-group_, SIGKILL);
    const Descriptor file(::open("/proc/thread-self/children", O_RDONLY | O_CLOEXEC));
    std::array<char, 4096> list{};
    const char* const end = list.data() + std::max<ssize_t>(::read(file.get(), list.data(), list.size()), 0);
    for (const char* next = list.data(); next < end;) {
      pid_t child = 0;
      next = std::from_chars(next, end, child).ptr + 1;
      // Asking the kernel rules out a number that was cut off, or that belongs to another PID namespace.
      siginfo_t ignored{};
      if (::waitid(P_PID, static_cast<id_t>(child), &ignored, WEXITED | WNOHANG | WNOWAIT) == 0) ::kill(child, SIGKILL);
    }
  }

  Plan& plan_;
  const pid_t pid_ = ::getpid();
  pid_t command_ = 0;
  pid_t group_ = 0;
  bool has_command_exited_ = false;  // The command is reaped, so its pid may belong to another process.
};

std::unexpected<Error> system_failure(std::string_view what) {
  return fail(ErrorCode::kIo, "{}: {}", what, std::generic_category().message(errno));
}

Result<Descriptor> make_input_file(std::string_view content) {
  Descriptor file(::memfd_create("conclave-input", MFD_CLOEXEC));
  if (file.get() < 0 || ::fchmod(file.get(), S_IRUSR) != 0) return system_failure("cannot create a file in memory");
  for (size_t done = 0; done < content.size();) {
    const ssize_t size = ::pwrite(file.get(), content.data() + done, content.size() - done, static_cast<off_t>(done));
    if (size <= 0) return system_failure("cannot write a file in memory");
    done += static_cast<size_t>(size);
  }
  return file;
}

std::string_view name_of(std::string_view variable) {
  return variable.substr(0, variable.find('='));
}

void plan_exec(Plan& plan) {
  const Invocation& invocation = plan.invocation;
  for (const std::string& argument : invocation.arguments)
    plan.arguments.push_back(const_cast<char*>(argument.c_str()));
  plan.arguments.push_back(nullptr);
  if (invocation.input && !invocation.input->variable.empty()) {
    plan.input_variable = invocation.input->variable + "=" + std::string(kInputPathBytesMax, '\0');
    plan.environment.push_back(plan.input_variable.data());
  }
  for (char** inherited = environ; *inherited != nullptr; ++inherited) {
    const auto is_changed_by = [&](std::string_view change) { return name_of(change) == name_of(*inherited); };
    if (!is_changed_by(plan.input_variable) && std::ranges::none_of(invocation.environment, is_changed_by)) {
      plan.environment.push_back(*inherited);
    }
  }
  for (const std::string& change : invocation.environment) {
    if (change.contains('=')) plan.environment.push_back(const_cast<char*>(change.c_str()));
  }
  plan.environment.push_back(nullptr);
}

}  // namespace

Result<pid_t> start_keeper(const Invocation& invocation, const KeeperDescriptors& descriptors) {
  ASSIGN_OR_RETURN(const Descriptor input,
                   invocation.input ? make_input_file(invocation.input->content) : Result<Descriptor>(Descriptor(-1)));
  Plan plan{.invocation = invocation, .descriptors = descriptors, .input = input.get()};
  plan_exec(plan);
  plan.kept_descriptors.assign(descriptors.inherited.begin(), descriptors.inherited.end());
  for (const int own : {descriptors.reports, descriptors.terminal, plan.input, invocation.output, invocation.errors})
    plan.kept_descriptors.push_back(own);
  std::ranges::sort(plan.kept_descriptors);
  const pid_t pid = ::fork();
  if (pid < 0) return system_failure("cannot start a process");
  if (pid > 0) return pid;
  sigset_t all;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, nullptr);
  Keeper(plan).run();
}

}  // namespace conclave::cli
