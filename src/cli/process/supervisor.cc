#include "cli/process/supervisor.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <system_error>
#include <utility>

#include <fmt/format.h>

#include "base/assert.h"
#include "cli/framework/failure.h"
#include "cli/process/leftovers.h"
#include "cli/process/process_table.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

constexpr int kCannotBeRun = 126;
constexpr int kNotFound = 127;
constexpr std::string_view kNotRenewed = "could not be renewed in time";
// A message is printed if processes survive SIGKILL for this long.
constexpr Duration kKillMessageDelay = 5s;
// A signal that reaches both the guardian and the supervisor within this time was sent to all processes, and counts
// once.
constexpr Duration kSameSignalWindow = 1s;
// No event announces that a process has detached itself. Most daemons do so at once, so later looks are rarer.
constexpr Duration kLeftoverPollMin = 2ms;
constexpr Duration kLeftoverPollMax = 200ms;

void print_about(const std::string& name, std::string_view text) {
  print_progress(fmt::format("'{}' {}", name, text));
}

}  // namespace

StopTimes StopTimes::for_ttl(Duration ttl) {
  const Duration margin = std::max<Duration>(ttl / 50, 100ms);
  return {.ttl = ttl, .grace = std::max(std::min<Duration>(5s, ttl / 4), 2 * margin), .margin = margin};
}

Supervisor::Supervisor(const EventWaiter& waiter, SupervisorOptions options)
    : waiter_(waiter),
      options_(std::move(options)),
      terminal_(options_.guardian != nullptr ? options_.guardian->group() : ::getpgrp()),
      strangers_(ProcessTable().children_of(::getpid())) {
  adopt_orphans();
  drop_messages_that_would_block();
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) throw std::system_error(errno, std::generic_category(), "no pipe");
  reports_in_.emplace(ends[0]);
  reports_out_.emplace(ends[1]);
  // Only the reading end does not block. A keeper waits if the pipe is full, so that no report is lost.
  ::fcntl(ends[0], F_SETFL, O_NONBLOCK);
}

Supervisor::~Supervisor() {
  kill_all_and_wait();
}

// ---- What the verb asks for ----

bool Supervisor::may_start() const {
  if (has_guardian_died()) return false;
  return !options_.session_deadline || options_.session_deadline() >= now() + options_.times.ttl / 2;
}

void Supervisor::start(const std::string& name, const Invocation& invocation) {
  ASSERT(!is_running(name) && !invocation.arguments.empty());
  // Deal with the old schedule first, so that the new command is not blamed for it.
  update_guardian();
  Run& run = commands_[name];
  run = {.end = {.name = name},
         .program = invocation.arguments.front(),
         .is_foreground = invocation.is_foreground,
         .leaves_only_helpers = invocation.leaves_only_helpers,
         .leftover_grace = invocation.leftover_grace,
         .overdue_at = invocation.run_max > Duration() ? now() + invocation.run_max : kNever};
  update_guardian();
  KeeperDescriptors descriptors{
      .reports = reports_out_->get(), .terminal = run.is_foreground ? terminal_.lend() : -1, .inherited = {}};
  if (options_.guardian != nullptr) descriptors.inherited = options_.guardian->inherited_descriptors();
  if (const Result<pid_t> keeper = start_keeper(invocation, descriptors)) {
    run.keeper = *keeper;
    by_keeper_[run.keeper] = &run;
  } else {
    run.end.code = kLocalIo;
    run.end.start_error = keeper.error().message;
    run.exited_at = now();
    waiter_.notify();
  }
}

bool Supervisor::has_exited(const std::string& name) const {
  const auto found = commands_.find(name);
  return found == commands_.end() || found->second.exited_at != kNever;
}

Supervisor::Run* Supervisor::find(const std::string& name) {
  const auto found = commands_.find(name);
  return found == commands_.end() ? nullptr : &found->second;
}

void Supervisor::signal(const std::string& name, int number) {
  Run* const run = find(name);
  if (run == nullptr) return;
  if (is_termination_signal(number)) run->told_at = std::min(run->told_at, now());
  if (number == SIGCONT && run->is_foreground && run->group != 0) terminal_.offer_to(run->group);
  run->unsent_signals.push_back(number);
}

void Supervisor::stop(const std::string& name) {
  if (Run* const run = find(name)) terminate(*run, kNever);
}

void Supervisor::evict(const std::string& name, std::string_view why) {
  if (Run* const run = find(name)) evict(*run, why, now());
}

void Supervisor::kill(const std::string& name) {
  Run* const run = find(name);
  if (run == nullptr) return;
  run->kill_at = std::min(run->kill_at, now());
  run->told_at = std::min(run->told_at, run->kill_at);
}

void Supervisor::kill_all() {
  for (const auto& [name, run] : commands_) kill(name);
}

void Supervisor::kill_all_and_wait() {
  kill_all();
  while (!commands_.empty()) (void)wait(kNever);
}

bool Supervisor::has_guardian_died() const {
  return options_.guardian != nullptr && !options_.guardian->is_alive();
}

void Supervisor::crash_if_guardian_died() {
  if (!has_guardian_died()) return;
  kill_all_and_wait();
  std::_Exit(128 + SIGKILL);
}

SupervisorEvents Supervisor::wait(Instant until, bool until_stdin_ends) {
  // The signal that announced the guardian's death may have gone to an earlier wait.
  if (has_guardian_died() && commands_.empty()) return {};
  const Wakeup wakeup = waiter_.wait(std::min(until, act()), until_stdin_ends);
  collect();
  // This must come before take_ended(), because it finds out whether the guardian has caused an exit.
  (void)act();
  return {.ended = take_ended(),
          .signal = wakeup.signal == 0 || wakeup.signal == SIGCHLD || is_repeated(wakeup) ? 0 : wakeup.signal,
          .stdin_ended = wakeup.stdin_ended};
}

bool Supervisor::is_repeated(const Wakeup& wakeup) {
  const auto is_forwarded = [this](const Wakeup& signal) {
    return options_.guardian != nullptr && signal.sender == options_.guardian->pid();
  };
  if (!is_termination_signal(wakeup.signal)) return false;
  const Wakeup last = std::exchange(last_signal_, wakeup);
  const Instant last_at = std::exchange(last_signal_at_, now());
  const bool is_copy = last.signal == wakeup.signal && is_forwarded(last) != is_forwarded(wakeup) &&
                       last_signal_at_ - last_at < kSameSignalWindow;
  if (is_copy) last_signal_ = {};
  return is_copy;
}

// ---- Deadlines and signals ----

Instant Supervisor::terminate_time() const {
  return options_.session_deadline ? options_.session_deadline() - options_.times.grace : kNever;
}

void Supervisor::terminate(Run& run, Instant kill_at) const {
  run.told_at = std::min(run.told_at, now());
  run.kill_at = std::min(run.kill_at, kill_at);
  if (!std::exchange(run.is_terminated, true)) run.unsent_signals.push_back(SIGTERM);
}

void Supervisor::evict(Run& run, std::string_view why, Instant at) const {
  const bool is_news = run.evicted_at == kNever && at <= run.exited_at;
  run.evicted_at = std::min(run.evicted_at, at);
  run.told_at = std::min(run.told_at, at);
  terminate(run, now() + options_.times.grace);
  if (options_.session_deadline) {
    run.kill_at = std::min(run.kill_at, options_.session_deadline() - options_.times.margin);
  }
  if (is_news) print_about(run.end.name, fmt::format("{}: terminating the command", why));
}

void Supervisor::update_guardian() {
  if (options_.guardian == nullptr) return;
  KillSchedule schedule{.has_command = !commands_.empty()};
  if (schedule.has_command && options_.session_deadline) {
    // The guardian is only a fallback, so its times are slightly later than this process's own.
    const Instant deadline = options_.session_deadline() + options_.times.margin / 4;
    const bool are_all_told = std::ranges::all_of(commands_, [](const auto& command) {
      const Run& run = command.second;
      return run.evicted_at != kNever && (run.unsent_signals.empty() || run.keeper == 0);
    });
    schedule.terminate_at = are_all_told ? kNever : deadline - options_.times.grace;
    schedule.kill_at = deadline - options_.times.margin;
  }
  options_.guardian->set_schedule(schedule);
  const Instant old_time = std::exchange(guardians_schedule_, schedule).terminate_at;
  // If this process was paused past that time, the guardian may have signalled the commands, even though the session
  // has been renewed since.
  if (now() < old_time) return;
  for (auto& [name, run] : commands_) evict(run, kNotRenewed, old_time);
}

Instant Supervisor::act() {
  if (has_guardian_died()) kill_all();
  const Instant start = now();
  const Instant terminate_at = terminate_time();
  Instant next = kNever;
  if (!commands_.empty() && options_.session_deadline) {
    // No event announces a renewal, and the guardian must learn of it long before its old time.
    next = start + options_.times.ttl / 10;
    if (start < terminate_at) next = std::min(next, terminate_at);
  }
  for (auto& [name, run] : commands_) {
    if (start >= terminate_at && run.evicted_at == kNever) evict(run, kNotRenewed, start);
    if (start < run.overdue_at) {
      next = std::min(next, run.overdue_at);
    } else if (run.told_at == kNever && run.exited_at == kNever) {
      run.end.ran_too_long = true;
      terminate(run, start + options_.times.grace);
    }
  }
  ProcessTable table;
  for (const auto& [keeper, run] : by_keeper_) next = std::min(next, await_leftovers(*run, table));
  next = std::min({next, send_signals(table), kill_strays(table)});
  const Instant guardians_time = guardians_schedule_.terminate_at;
  update_guardian();
  // That call may have queued signals.
  return now() >= guardians_time ? start : next;
}

Instant Supervisor::await_leftovers(Run& run, ProcessTable& table) const {
  if (run.leftovers_due_at == kNever) return kNever;
  if (run.told_at != kNever) {
    terminate(run, std::exchange(run.leftovers_due_at, kNever));
    return kNever;
  }
  Leftovers found = find_leftovers(table, run.keeper);
  const Instant at = now();
  // If this process was paused, the guardian may have ended the work. update_guardian() finds that out.
  if (at >= guardians_schedule_.terminate_at) return at;
  // Without /proc, only the command's process group can be seen.
  const bool is_blind = found.work.empty() && found.daemons.empty() && ::kill(-run.group, 0) == 0;
  if (!is_blind) run.background_work = std::move(found.work);
  if (found.is_worth_waiting && at < run.leftovers_due_at)
    return std::min(run.leftovers_due_at, at + std::clamp(at - run.exited_at, kLeftoverPollMin, kLeftoverPollMax));
  if (!found.daemons.empty())
    print_about(run.end.name, "left detached processes behind, which are ended: " + list_processes(found.daemons));
  run.leftovers_due_at = kNever;
  terminate(run, at + run.leftover_grace);
  return kNever;
}

Instant Supervisor::send_signals(ProcessTable& table) {
  const Instant start = now();
  const auto is_kill_due = [start](const Run& run) { return start >= std::max(run.kill_at, run.next_kill_round_at); };
  // The pid of a foreground command, which names its group, may be reused once the command has exited.
  const auto group_of = [](const Run& run) {
    return run.is_foreground && run.exited_at != kNever && ::kill(run.group, 0) == 0 ? 0 : run.group;
  };
  // Most processes are in their command's group. Kill those first, because reading /proc for many commands takes time.
  for (const auto& [keeper, run] : by_keeper_) {
    if (run->group != 0 && is_kill_due(*run)) signal_tree({.root = keeper, .group = group_of(*run)}, SIGKILL);
  }
  Instant next = kNever;
  for (const auto& [keeper, run] : by_keeper_) {
    std::vector<int> signals;
    if (run->group != 0) signals.swap(run->unsent_signals);
    if (is_kill_due(*run)) {
      signals = {SIGKILL};
      run->next_kill_round_at = next_kill_round(run->kill_at, now());
      if (start - run->kill_at >= kKillMessageDelay && !std::exchange(run->has_reported_delay, true)) {
        print_about(run->end.name, "has processes that SIGKILL has not ended: waiting for them");
      }
    }
    next = std::min(next, std::max(run->kill_at, run->next_kill_round_at));
    if (signals.empty()) continue;
    const ProcessTree tree{.root = keeper, .descendants = table.descendants_of(keeper), .group = group_of(*run)};
    for (const int number : signals) signal_tree(tree, number);
  }
  return next;
}

// Only a killed keeper leaves orphans to this process. Nothing tells whose they are, so all commands that have lost
// their keeper end together, once no orphan remains.
Instant Supervisor::kill_strays(ProcessTable& table) {
  Instant since = kNever;
  for (const auto& [name, run] : commands_) {
    if (run.has_strays) since = std::min(since, run.exited_at);
  }
  if (since == kNever) return kNever;
  std::set<pid_t> spared = strangers_;
  for (const auto& [keeper, run] : by_keeper_) spared.insert(keeper);
  const ProcessTree strays{.root = ::getpid(), .descendants = table.descendants_of(::getpid(), spared)};
  signal_tree(strays, SIGKILL);
  if (!strays.descendants.empty()) return next_kill_round(since, now());
  for (auto& [name, run] : commands_) run.has_strays = false;
  return now();
}

// ---- What the keepers tell ----

void Supervisor::collect() {
  // Reap first and read afterwards, so that all reports of a reaped keeper have arrived.
  std::map<pid_t, int> reaped;
  int status = 0;
  for (pid_t pid = 0; (pid = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
    if (!WIFSTOPPED(status)) {
      reaped[pid] = status;
    } else if (by_keeper_.contains(pid)) {
      ::kill(pid, SIGCONT);  // A stopped keeper would never report its command's end.
    }
  }
  for (KeeperReport report; ::read(reports_in_->get(), &report, sizeof(report)) == sizeof(report);) {
    if (const auto found = by_keeper_.find(report.keeper); found != by_keeper_.end()) on_report(*found->second, report);
  }
  for (const auto& [pid, final_status] : reaped) {
    const auto keeper = by_keeper_.extract(pid);
    if (keeper.empty()) {
      strangers_.erase(pid);
      if (options_.on_other_exit) options_.on_other_exit(pid, exit_code_of_status(final_status));
      continue;
    }
    Run& run = *keeper.mapped();
    run.keeper = 0;
    run.has_strays = exit_code_of_status(final_status) != 0;
    if (run.exited_at == kNever) {
      // The kernel kills a command together with its keeper.
      run.end.code = 128 + SIGKILL;
      run.exited_at = now();
    }
  }
}

void Supervisor::on_left_processes(Run& run) const {
  // A shell's background processes ignore Ctrl-C, but the user wants them to end too.
  if (run.leaves_only_helpers || run.was_interrupted) return terminate(run, now() + run.leftover_grace);
  // A shell dies of SIGTERM at once, while the program that it has started may still be shutting down.
  if (run.told_at <= run.exited_at) return terminate(run, now() + options_.times.grace);
  run.leftovers_due_at = now() + options_.times.grace;
  run.background_work = {"an unknown process"};  // in case a signal comes before the first look
}

void Supervisor::on_report(Run& run, const KeeperReport& report) {
  const auto set_exit = [&](int code, std::string start_error) {
    run.end.code = code;
    run.end.start_error = std::move(start_error);
    run.exited_at = report.at;
  };
  const auto error_text = [&] { return std::generic_category().message(report.value); };
  switch (report.kind) {
    case KeeperReport::Kind::kStarted:
      run.group = report.value;
      return;
    case KeeperReport::Kind::kForkFailed:
      return set_exit(kLocalIo, "cannot start a process: " + error_text());
    case KeeperReport::Kind::kExecFailed:
      if (report.value == ENOENT) return set_exit(kNotFound, run.program + ": not found");
      return set_exit(kCannotBeRun, fmt::format("{}: cannot be run: {}", run.program, error_text()));
    case KeeperReport::Kind::kSuspended:
      if (!run.is_foreground) return;
      if (report.value == SIGTTIN || report.value == SIGTTOU) return terminal_.offer_to(run.group);
      // The command was stopped from the terminal. Resume it, because the shell cannot, and it keeps its claim.
      if (terminal_.is_lent()) run.unsent_signals.push_back(SIGCONT);
      return;
    case KeeperReport::Kind::kSignalled:
      // A service manager signals all processes at once, and the command may then exit with 0 and unfinished work.
      if (run.told_at == kNever) terminate(run, kNever);
      run.told_at = std::min(run.told_at, report.at);
      return;
    case KeeperReport::Kind::kInterrupted:
      run.was_interrupted = run.is_foreground;
      // The terminal has sent that signal only to the command, but the user meant the calling script too.
      if (run.is_foreground && terminal_.is_lent() && run.told_at == kNever && options_.guardian != nullptr) {
        options_.guardian->interrupt_caller_at_exit(report.value);
      }
      return;
    case KeeperReport::Kind::kExited:
      return set_exit(report.value, {});
    case KeeperReport::Kind::kLeftProcesses:
      return on_left_processes(run);
    case KeeperReport::Kind::kLeftoversEnded:
      run.leftovers_ended_at = report.at;
      return;
  }
}

std::vector<CommandEnd> Supervisor::take_ended() {
  std::vector<CommandEnd> ended;
  std::erase_if(commands_, [&](const auto& command) {
    const Run& run = command.second;
    if (run.keeper != 0 || run.has_strays) return false;
    if (run.is_foreground) terminal_.take_back();
    CommandEnd& end = ended.emplace_back(run.end);
    end.was_told_to_stop = run.told_at <= run.exited_at;
    end.was_evicted = run.evicted_at <= run.exited_at;
    end.ran_too_long = end.ran_too_long && end.was_told_to_stop;
    if (!end.was_told_to_stop && run.told_at <= run.leftovers_ended_at)
      end.unfinished_work = list_processes(run.background_work);
    return true;
  });
  if (!ended.empty()) update_guardian();
  return ended;
}

}  // namespace conclave::cli
