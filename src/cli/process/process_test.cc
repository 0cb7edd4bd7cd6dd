// Tests how commands are started and ended, on real processes. tests/cli/supervision_test.py covers the verbs.
#include <gtest/gtest.h>

#include <fcntl.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>

#include "cli/process/guardian.h"
#include "cli/process/process_table.h"
#include "cli/process/supervisor.h"
#include "env/posix/clock.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

Instant now() {
  static env::PosixClock clock;
  return clock.now();
}

int wait_for_code(pid_t pid) {
  int status = 0;
  EXPECT_EQ(::waitpid(pid, &status, 0), pid);
  return exit_code_of_status(status);
}

// A pipe that commands inherit. They write lines to it, and it ends when the last of them is gone.
class Pipe {
 public:
  Pipe() { EXPECT_EQ(::pipe(ends_.data()), 0); }
  Pipe(const Pipe&) = delete;
  Pipe& operator=(const Pipe&) = delete;
  ~Pipe() {
    ::close(ends_[0]);
    close_writing_end();
  }
  [[nodiscard]] std::string path() const { return fmt::format("/dev/fd/{}", ends_[1]); }
  void close_writing_end() { ::close(std::exchange(ends_[1], -1)); }
  // Returns an empty string at the end.
  [[nodiscard]] std::string read_line() const {
    std::string line;
    for (char letter = 0; ::read(ends_[0], &letter, 1) == 1 && letter != '\n';) line += letter;
    return line;
  }

 private:
  std::array<int, 2> ends_{};
};

// A supervisor under its guardian, with a session whose deadline the test sets.
struct Program {
  const Guardian& guardian;
  const Pipe& pipe;
  Instant deadline = now() + 1h;
  const EventWaiter waiter{};
  Supervisor supervisor{waiter,
                        {.guardian = &guardian,
                         .session_deadline = [this] { return deadline; },
                         .times = {.ttl = 2s, .grace = 1s, .margin = 100ms}}};

  // In `script`, `say` writes a line to the pipe.
  [[nodiscard]] Invocation shell(const std::string& script) const {
    return {.arguments = {"sh", "-c", fmt::format("say() {{ echo \"$@\" >{}; }}; {}", pipe.path(), script)}};
  }
  // Returns the first line that the script says.
  std::string start(const std::string& name, const std::string& script) {
    supervisor.start(name, shell(script));
    return pipe.read_line();
  }
  CommandEnd next_end() {
    while (true) {
      if (const SupervisorEvents events = supervisor.wait(kNever); !events.ended.empty()) return events.ended.front();
    }
  }
  CommandEnd run(const Invocation& invocation) {
    supervisor.start("a", invocation);
    return next_end();
  }
};

// Runs `test` in a new supervisor process, and returns the pid of its guardian.
pid_t start_program(const Pipe& pipe, const std::function<void(Program&)>& test) {
  std::fflush(stdout);
  if (const pid_t pid = ::fork(); pid != 0) return pid;
  const auto guardian = Guardian::start();
  if (!guardian) ::_exit(2);
  {
    Program program{.guardian = *guardian, .pipe = pipe};
    test(program);
  }
  std::fflush(stdout);
  ::_exit(testing::Test::HasFailure() ? 1 : 0);
}

void in_program(const std::function<void(Program&)>& test) {
  const Pipe pipe;
  EXPECT_EQ(wait_for_code(start_program(pipe, test)), 0);
}

bool has_descendants() {
  return !ProcessTable().descendants_of(::getpid()).empty();
}

// Waits for the child to exit, without reaping it.
void wait_for_exit(pid_t child) {
  siginfo_t ignored{};
  EXPECT_EQ(::waitid(P_PID, static_cast<id_t>(child), &ignored, WEXITED | WNOWAIT), 0);
}

// Starts an orphan in another session and with an empty environment, as `su -` would.
constexpr char kDetach[] = "env -i setsid -f /bin/sleep 1000; ";

TEST(Commands, EndWithTheirCodeOrSignal) {
  in_program([](Program& program) {
    const CommandEnd end = program.run(program.shell("exit 7"));
    EXPECT_EQ(end.code, 7);
    EXPECT_FALSE(end.was_told_to_stop || end.was_evicted || end.ran_too_long);
    EXPECT_EQ(end.unfinished_work, "");
    EXPECT_EQ(program.run(program.shell("kill -KILL $$")).code, 128 + SIGKILL);
  });
}

TEST(Commands, ThatCannotBeRunDifferFromThoseThatExitWithTheSameCode) {
  in_program([](Program& program) {
    const CommandEnd missing = program.run({.arguments = {"/nonexistent"}});
    EXPECT_EQ(missing.code, 127);
    EXPECT_EQ(missing.start_error, "/nonexistent: not found");
    const CommandEnd no_program = program.run({.arguments = {"/dev/null"}});
    EXPECT_EQ(no_program.code, 126);
    EXPECT_NE(no_program.start_error, "");
    const CommandEnd own = program.run(program.shell("exit 127"));
    EXPECT_EQ(own.code, 127);
    EXPECT_EQ(own.start_error, "");
  });
}

TEST(Commands, SeeVariablesAddedReplacedAndRemoved) {
  in_program([](Program& program) {
    for (const char* name : {"REPLACED", "REMOVED", "REMOVED_NOT"})
      ::setenv(name, "old", 1);  // NOLINT(concurrency-mt-unsafe): one thread
    Invocation invocation = program.shell(R"(say "$ADDED $REPLACED ${REMOVED-unset} $REMOVED_NOT")");
    invocation.environment = {"ADDED=a", "REPLACED=new", "REMOVED"};
    EXPECT_EQ(program.run(invocation).code, 0);
    EXPECT_EQ(program.pipe.read_line(), "a new unset old");
  });
}

// nohup relies on this.
TEST(Commands, InheritIgnoredSignals) {
  in_program([](Program& program) {
    ::signal(SIGHUP, SIG_IGN);
    EXPECT_EQ(program.run(program.shell("kill -HUP $$; exit 5")).code, 5);
  });
}

TEST(Commands, InheritOnlyTheUsersDescriptors) {
  in_program([](Program& program) {
    const Descriptor own(::open("/dev/null", O_RDONLY));
    const std::string script = fmt::format("[ -e {} ] && [ ! -e /dev/fd/{} ]", program.pipe.path(), own.get());
    EXPECT_EQ(program.run(program.shell(script)).code, 0);
  });
}

TEST(Commands, GetTheirWholeInputButNeedNotReadIt) {
  in_program([](Program& program) {
    const auto run = [&](const std::string& script, const std::string& variable) {
      Invocation invocation = program.shell(script);
      invocation.input = InputFile{.content = std::string(1'000'000, '\0'), .variable = variable};
      EXPECT_EQ(program.run(invocation).code, 0);
      return program.pipe.read_line();
    };
    EXPECT_EQ(run("say $(wc -c)", ""), "1000000");
    EXPECT_EQ(run("say unread", ""), "unread");
    EXPECT_EQ(run("say $(stat -L -c %a $FILE) $(wc -c <$FILE)", "FILE"), "400 1000000");
    EXPECT_NE(::access(run("say $FILE", "FILE").c_str(), F_OK), 0);
  });
}

TEST(Commands, LeadTheirGroupOnlyInTheForeground) {
  in_program([](Program& program) {
    Invocation foreground = program.shell("kill -0 -$$");
    foreground.is_foreground = true;
    EXPECT_EQ(program.run(foreground).code, 0);
    EXPECT_EQ(program.run({.arguments = {"setsid", "sh", "-c", "exit 9"}}).code, 9);
  });
}

TEST(Commands, EndOnlyWhenWhatTheyLeftBehindHasEnded) {
  in_program([](Program& program) {
    Invocation invocation = program.shell(std::string("trap '' TERM; ") + kDetach);
    invocation.leftover_grace = 50ms;
    const CommandEnd end = program.run(invocation);
    EXPECT_EQ(end.code, 0);
    EXPECT_FALSE(end.was_told_to_stop);
    EXPECT_FALSE(has_descendants());
  });
}

TEST(Commands, HaveUnfinishedWorkIfTheDeadlineEndsItWhileTheSupervisorIsStuck) {
  in_program([](Program& program) {
    program.deadline = now() + 3s;
    wait_for_exit(std::stoi(program.start("a", "sleep 1000 & say $PPID")));
    program.deadline = now() + 1h;
    const CommandEnd end = program.next_end();
    EXPECT_TRUE(end.was_evicted || !end.unfinished_work.empty());
  });
}

TEST(Commands, HaveNoUnfinishedWorkIfItEndedBeforeTheSignal) {
  in_program([](Program& program) {
    wait_for_exit(std::stoi(program.start("a", "sleep 0.1 & say $PPID")));
    program.supervisor.evict("a", "is lost");
    EXPECT_EQ(program.next_end().unfinished_work, "");
  });
}

TEST(Commands, AreStoppedWithTheirOwnOrphansOnly) {
  in_program([](Program& program) {
    const std::string script = "say $(setsid sleep 1000 >/dev/null & echo $!); exec sleep 1000";
    const pid_t first = std::stoi(program.start("a", script));
    const pid_t second = std::stoi(program.start("b", script));
    program.supervisor.stop("a");
    EXPECT_EQ(program.next_end().name, "a");
    EXPECT_NE(::kill(first, 0), 0);
    EXPECT_EQ(::kill(second, 0), 0);
  });
}

TEST(Commands, GetASignalThatWasAskedForBeforeTheyStarted) {
  in_program([](Program& program) {
    program.supervisor.start("a", {.arguments = {"sleep", "1000"}});
    program.supervisor.stop("a");
    EXPECT_EQ(program.next_end().code, 128 + SIGTERM);
  });
}

TEST(Commands, EndEvenIfTheyAndTheirKeeperAreSuspended) {
  in_program([](Program& program) {
    const pid_t command = std::stoi(program.start("a", "kill -STOP $PPID; say $$; exec sleep 1000"));
    ::kill(command, SIGSTOP);
    program.supervisor.stop("a");
    EXPECT_EQ(program.next_end().code, 128 + SIGTERM);
  });
}

TEST(Commands, CountAsToldOnlyIfTheyHadNotExited) {
  in_program([](Program& program) {
    program.start("a", "trap 'exit 0' TERM; say on; while :; do sleep 0.1; done");
    program.supervisor.stop("a");
    const CommandEnd told = program.next_end();
    EXPECT_EQ(told.code, 0);
    EXPECT_TRUE(told.was_told_to_stop);

    wait_for_exit(std::stoi(program.start("a", "say $PPID")));
    program.supervisor.evict("a", "is lost");
    const CommandEnd finished = program.next_end();
    EXPECT_FALSE(finished.was_told_to_stop || finished.was_evicted);
  });
}

// systemd signals all processes of a service.
TEST(Commands, CountAsToldIfTheirKeeperWasSignalledToo) {
  in_program([](Program& program) {
    const pid_t keeper = std::stoi(program.start("a", "trap 'exit 0' TERM; say $PPID; while :; do sleep 0.1; done"));
    ::kill(keeper, SIGTERM);
    ::kill(-keeper, SIGTERM);
    wait_for_exit(keeper);
    EXPECT_TRUE(program.next_end().was_told_to_stop);
  });
}

TEST(Commands, EndWithAllTheirProcessesIfTheirKeeperIsKilled) {
  in_program([](Program& program) {
    const pid_t other = std::stoi(program.start("b", "say $$; exec sleep 1000"));
    ::kill(std::stoi(program.start("a", kDetach + std::string("say $PPID; sleep 1000"))), SIGKILL);
    EXPECT_EQ(program.next_end().code, 128 + SIGKILL);
    const std::vector<Process> left = ProcessTable().descendants_of(::getpid());
    ASSERT_EQ(left.size(), 2U);
    EXPECT_EQ(left.back().pid, other);
  });
}

// Each process starts the next in a new session and exits, so that any list of processes is outdated at once.
TEST(Commands, CannotOutrunTheKill) {
  in_program([](Program& program) {
    program.start("a", R"(trap '' TERM; export HOP='[ $0 -gt 0 ] && exec setsid -f sh -c "$HOP" $(($0 - 1))'
                          sh -c "$HOP" 100000; say on; sleep 1000)");
    program.supervisor.kill("a");
    EXPECT_EQ(program.next_end().code, 128 + SIGKILL);
    EXPECT_FALSE(has_descendants());
  });
}

TEST(Commands, ThatRunTooLongAreTerminatedAndThenKilled) {
  in_program([](Program& program) {
    Invocation invocation{.arguments = {"sleep", "1000"}, .run_max = 1ms};
    const CommandEnd end = program.run(invocation);
    EXPECT_TRUE(end.ran_too_long && end.was_told_to_stop && !end.was_evicted);
    EXPECT_EQ(end.code, 128 + SIGTERM);
    ::signal(SIGTERM, SIG_IGN);
    EXPECT_EQ(program.run(invocation).code, 128 + SIGKILL);
  });
}

TEST(Commands, AreEvictedBeforeTheDeadline) {
  in_program([](Program& program) {
    program.start("a", "trap 'say told' TERM; say on; while :; do sleep 0.1; done");
    program.deadline = now() + 2s;
    const CommandEnd end = program.next_end();
    EXPECT_EQ(program.pipe.read_line(), "told");
    EXPECT_TRUE(end.was_evicted);
    EXPECT_EQ(end.code, 128 + SIGKILL);
    EXPECT_FALSE(program.supervisor.may_start());
  });
}

TEST(Commands, NeedNoDescriptorEach) {
  in_program([](Program& program) {
    const rlimit limit{.rlim_cur = 40, .rlim_max = 40};
    ASSERT_EQ(::setrlimit(RLIMIT_NOFILE, &limit), 0);
    Invocation invocation = program.shell("say on; exec sleep 1000");
    invocation.input = InputFile{.content = "value"};
    for (int i = 0; i < 60; ++i) program.supervisor.start(std::to_string(i), invocation);
    for (int i = 0; i < 60; ++i) EXPECT_EQ(program.pipe.read_line(), "on");
  });
}

TEST(Commands, AreFoundWithAndWithoutChildrenFiles) {
  in_program([](Program& program) {
    const pid_t keeper = std::stoi(program.start("a", kDetach + std::string("sleep 1000 & say $PPID; wait")));
    for (const ProcessTable::Source source : {ProcessTable::best_source(), ProcessTable::Source::kScan}) {
      EXPECT_EQ(ProcessTable(source).descendants_of(keeper).size(), 3U);
      EXPECT_EQ(ProcessTable(source).descendants_of(::getpid(), {keeper}).size(), 0U);
    }
  });
}

TEST(Commands, AreNotMistakenForAnEarlierProcessWithTheirPid) {
  in_program([](Program& program) {
    const pid_t keeper = std::stoi(program.start("a", "say $PPID; exec sleep 1000"));
    ProcessTree outdated{.root = keeper, .descendants = ProcessTable().descendants_of(keeper)};
    --outdated.descendants.at(0).start_time;
    signal_tree(outdated, SIGKILL);
    program.supervisor.stop("a");
    EXPECT_EQ(program.next_end().code, 128 + SIGTERM);
  });
}

TEST(Guardians, EvictTheCommandsOfAStuckSupervisorWhichLearnsOfIt) {
  in_program([](Program& program) {
    program.deadline = now() + 3s;
    const pid_t keeper = std::stoi(program.start("a", "trap 'exit 0' TERM; say $PPID; while :; do sleep 0.1; done"));
    wait_for_exit(keeper);
    program.deadline = now() + 1h;
    EXPECT_TRUE(program.next_end().was_evicted);

    program.deadline = now() + 2s;
    wait_for_exit(std::stoi(program.start("a", std::string("trap '' TERM; ") + kDetach + "say $PPID; sleep 1000")));
    EXPECT_GE(now(), program.deadline - 100ms);
    EXPECT_TRUE(program.next_end().was_evicted);
    EXPECT_FALSE(has_descendants());
  });
}

TEST(Guardians, ActOnTheLatestScheduleAfterAPause) {
  in_program([](Program& program) {
    program.start("a", "say on; exec sleep 1000");
    ::kill(program.guardian.pid(), SIGSTOP);
    const Instant soon = now() + 200ms;
    for (int i = 0; i < 10'000; ++i) program.guardian.set_schedule({.has_command = true, .kill_at = soon + 1ns * i});
    program.guardian.set_schedule({.has_command = true});
    while (now() < soon + 1ms) (void)program.supervisor.wait(soon + 1ms);
    ::kill(program.guardian.pid(), SIGCONT);
    // The guardian looks at its schedule between the signals that it forwards.
    while (program.supervisor.wait(kNever).signal != SIGCONT) continue;
    ::kill(program.guardian.pid(), SIGUSR1);
    while (program.supervisor.wait(kNever).signal != SIGUSR1) continue;
    program.supervisor.stop("a");
    EXPECT_EQ(program.next_end().code, 128 + SIGTERM);
  });
}

TEST(Guardians, PassOnASignalToAllProcessesOnlyOnce) {
  in_program([](Program& program) {
    ::kill(::getpid(), SIGTERM);
    while (program.supervisor.wait(kNever).signal != SIGTERM) continue;
    ::kill(program.guardian.pid(), SIGTERM);
    ::kill(program.guardian.pid(), SIGWINCH);
    int signal = 0;
    while (signal == 0) signal = program.supervisor.wait(kNever).signal;
    EXPECT_EQ(signal, SIGWINCH);
  });
}

TEST(Guardians, LeaveNothingWhicheverProcessesAreKilled) {
  // The test is repeated, because a detached process may be reparented during the kill.
  for (int round = 0; round < 21; ++round) {
    const bool kills_guardian = round % 3 != 0;
    const bool kills_supervisor = round % 3 != 1;
    if (kills_guardian && kills_supervisor && ProcessTable::best_source() == ProcessTable::Source::kScan) continue;
    Pipe pipe;
    const pid_t guardian = start_program(pipe, [&](Program& program) {
      program.start("a", std::string("trap '' TERM; ") + kDetach + "say on; while :; do sleep 0.01; done");
      if (kills_guardian) ::kill(program.guardian.pid(), SIGKILL);
      if (kills_supervisor) ::kill(::getpid(), SIGKILL);
      (void)program.next_end();
    });
    pipe.close_writing_end();
    EXPECT_EQ(wait_for_code(guardian), 128 + SIGKILL);
    EXPECT_EQ(pipe.read_line(), "") << "the pipe ends when no process is left";
  }
}

}  // namespace
}  // namespace conclave::cli
