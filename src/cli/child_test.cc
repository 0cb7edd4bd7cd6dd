// Tests how Child and Guardian end commands and report exit codes.
#include <gtest/gtest.h>

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <functional>
#include <optional>
#include <string>
#include <thread>

#include <fmt/format.h>

#include "cli/child.h"
#include "cli/descendants.h"
#include "cli/guardian.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

// Polls for the exit, because the test program does not handle SIGCHLD.
std::optional<int> wait_for(Child& child, Duration limit = 20s) {
  env::PosixClock clock;
  for (const Instant end = clock.now() + limit; clock.now() < end; std::this_thread::sleep_for(2ms)) {
    if (const auto code = child.ended()) return code;
  }
  return {};
}

Child start(std::vector<std::string> command, std::vector<std::string> environment = {}) {
  auto started = Child::start({.command = std::move(command), .environment = std::move(environment)});
  EXPECT_TRUE(started.has_value());
  return *started;
}

TEST(Children, EndWithTheirOwnCode) {
  Child child = start({"sh", "-c", "exit 7"});
  EXPECT_EQ(wait_for(child), 7);
  EXPECT_FALSE(child.has_descendants());
}

TEST(Children, EndWithTheirSignal) {
  Child child = start({"sh", "-c", "kill -KILL $$"});
  EXPECT_EQ(wait_for(child), 128 + SIGKILL);
}

TEST(Children, ThatCannotBeRun) {
  Child missing = start({"/nonexistent/command"});
  EXPECT_EQ(wait_for(missing), 127);
  Child no_program = start({"/dev/null"});
  EXPECT_EQ(wait_for(no_program), 126);
}

TEST(Children, SeeTheEnvironmentReplacedAndAdded) {
  setenv("CONCLAVE_TOKEN", "old", 1);  // NOLINT(concurrency-mt-unsafe): one thread
  Child child = start({"sh", "-c", R"([ "$CONCLAVE_TOKEN" = 12 ] && [ "$CONCLAVE_RESOURCE" = r ] && [ -n "$PATH" ])"},
                      {"CONCLAVE_TOKEN=12", "CONCLAVE_RESOURCE=r"});
  EXPECT_EQ(wait_for(child), 0);
  unsetenv("CONCLAVE_TOKEN");  // NOLINT(concurrency-mt-unsafe): one thread
}

TEST(Children, HaveAGroupThatSignalsReach) {
  Child child = start({"sh", "-c", "sleep 100 & exec sleep 100"});
  EXPECT_EQ(getpgid(child.pid()), child.pid());
  child.signal(SIGTERM);
  EXPECT_EQ(wait_for(child), 128 + SIGTERM);
}

// Starts a command, and waits until it ignores SIGTERM.
Child start_ignoring_sigterm(const std::string& command = "") {
  int ready[2];
  EXPECT_EQ(pipe(ready), 0);
  Child child =
      start({"sh", "-c",
             fmt::format("trap '' TERM HUP; {} echo > /dev/fd/{}; while :; do sleep 0.01; done", command, ready[1])});
  char byte = 0;
  EXPECT_EQ(read(ready[0], &byte, 1), 1);
  close(ready[0]);
  close(ready[1]);
  return child;
}

TEST(Children, ThatIgnoreTermEndByKill) {
  Child child = start_ignoring_sigterm();
  child.signal(SIGTERM);
  child.signal(SIGKILL);
  EXPECT_EQ(wait_for(child), 128 + SIGKILL);
}

// timeout, setsid, su and many runtimes move their children to another process group.
TEST(Children, AreFoundInWhateverGroupAndEnvironmentTheyAre) {
  Child child = start({"sh", "-c", "setsid sleep 1000 & env -i setsid -f /bin/sleep 1000; sleep 0.2"});
  EXPECT_EQ(wait_for(child), 0);
  EXPECT_EQ(list_descendants().size(), 2U);
  EXPECT_TRUE(child.has_descendants());
  child.signal(SIGKILL);
  env::PosixClock clock;
  for (const Instant end = clock.now() + 20s; child.has_descendants() && clock.now() < end;) {
    (void)child.ended();
    std::this_thread::sleep_for(2ms);
  }
  EXPECT_FALSE(child.has_descendants());
}

// A process that exits during the scan of /proc is skipped without an error.
TEST(Children, AreCountedWhileOthersComeAndGo) {
  Child child = start({"sh", "-c", "while :; do /bin/true & /bin/true & wait; done"});
  env::PosixClock clock;
  for (const Instant end = clock.now() + 1s; clock.now() < end;) EXPECT_GE(list_descendants().size(), 1U);
  child.signal(SIGKILL);
  EXPECT_EQ(wait_for(child), 128 + SIGKILL);
}

TEST(Children, ThatAreStoppedCanEnd) {
  Child child = start({"sh", "-c", "kill -STOP $$; sleep 1000"});
  env::PosixClock clock;
  const auto is_stopped = [&] {
    siginfo_t found{};
    return waitid(P_PID, static_cast<id_t>(child.pid()), &found, WSTOPPED | WNOHANG | WNOWAIT) == 0 &&
           found.si_pid != 0;
  };
  for (const Instant end = clock.now() + 20s; !is_stopped() && clock.now() < end;) std::this_thread::sleep_for(2ms);
  child.signal(SIGTERM);
  EXPECT_EQ(wait_for(child), 128 + SIGTERM);
}

// nohup relies on this behaviour.
TEST(Children, InheritIgnoredSignals) {
  const auto before = ::signal(SIGHUP, SIG_IGN);
  Child child = start({"sh", "-c", "kill -HUP $$; exit 5"});
  ::signal(SIGHUP, before);
  EXPECT_EQ(wait_for(child), 5);
}

TEST(Children, GetNoFilesButThoseThatWereThere) {
  const int there = open("/dev/null", O_RDONLY);
  const std::vector<int> files = open_descriptors();
  const int own = open("/dev/null", O_RDONLY);
  auto child = Child::start(
      {.command = {"sh", "-c", fmt::format("[ -e /proc/self/fd/{} ] && [ ! -e /proc/self/fd/{} ]", there, own)},
       .environment = {},
       .files = files});
  ASSERT_TRUE(child);
  EXPECT_EQ(wait_for(*child), 0);
  close(there);
  close(own);
}

// ---- Guardians. Each test forks a process that becomes the guardian. ----

// Runs `wrapper` under a guardian, and returns the guardian's pid.
pid_t start_guarded(const std::function<int(const Guardian&)>& wrapper) {
  const pid_t pid = fork();
  if (pid != 0) return pid;
  const auto guardian = Guardian::start();
  _exit(guardian ? wrapper(*guardian) : 99);
}

int code_of(pid_t pid) {
  int status = 0;
  EXPECT_EQ(waitpid(pid, &status, 0), pid);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

TEST(Guardians, EndTheCommandWhenItIsTime) {
  const pid_t guarded = start_guarded([](const Guardian& guardian) {
    env::PosixClock clock;
    Child polite = start({"sleep", "100"});
    guardian.set_schedule({.has_command = true, .terminate_at = clock.now() + 50ms, .kill_at = clock.now() + 60s});
    if (wait_for(polite) != 128 + SIGTERM) return 1;
    Child stubborn = start_ignoring_sigterm();
    const Instant kill_at = clock.now() + 300ms;
    guardian.set_schedule({.has_command = true, .terminate_at = clock.now(), .kill_at = kill_at});
    if (wait_for(stubborn) != 128 + SIGKILL) return 2;
    return clock.now() >= kill_at ? 0 : 3;
  });
  EXPECT_EQ(code_of(guarded), 0);
}

TEST(Guardians, EndAsTheWrapperDoesAndPassSignalsOn) {
  int ready[2];
  ASSERT_EQ(pipe(ready), 0);
  const pid_t guarded = start_guarded([&](const Guardian&) {
    const EventWaiter waiter;
    env::PosixClock clock;
    (void)!write(ready[1], "", 1);
    return waiter.wait(clock.now() + 20s).signal == SIGUSR1 ? 7 : 1;
  });
  char byte = 0;
  EXPECT_EQ(read(ready[0], &byte, 1), 1);
  kill(guarded, SIGUSR1);
  EXPECT_EQ(code_of(guarded), 7);
  close(ready[0]);
  close(ready[1]);
}

// Whichever survives, the guardian or the wrapper that it forked, must kill the command and its detached descendants.
TEST(Guardians, EitherEndsTheCommandWhenTheOtherIsKilled) {
  // Repeat the test, because a detached process may be reparented during the scan.
  for (int round = 0; round < 20; ++round) {
    const bool is_guardian_killed = round % 2 == 1;
    int told[2];
    ASSERT_EQ(pipe(told), 0);
    const pid_t guarded = start_guarded([&](const Guardian& guardian) {
      close(told[0]);
      // The command's processes inherit the pipe, so it closes when the last of them dies.
      Child child = start({"sh", "-c", "env -i setsid -f /bin/sleep 1000; trap '' TERM; while :; do sleep 0.01; done"});
      guardian.set_schedule({.has_command = true});
      while (list_descendants().size() < 2) std::this_thread::sleep_for(2ms);
      kill(is_guardian_killed ? guardian.pid() : getpid(), SIGKILL);
      while (guardian.is_alive()) std::this_thread::sleep_for(2ms);
      for (child.signal(SIGKILL); child.has_descendants(); (void)child.ended()) child.signal(SIGKILL);
      return 0;
    });
    close(told[1]);
    EXPECT_EQ(code_of(guarded), 128 + SIGKILL);
    char byte = 0;
    EXPECT_EQ(read(told[0], &byte, 1), 0) << "nobody is left";
    close(told[0]);
  }
}

}  // namespace
}  // namespace conclave::cli
