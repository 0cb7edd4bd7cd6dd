#include "cli/child_supervisor.h"

#include <signal.h>
#include <sys/wait.h>

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "cli/child.h"
#include "cli/failure.h"
#include "cli/with_client.h"

namespace conclave::cli {

using namespace std::chrono_literals;

ChildSupervisor::ChildSupervisor(const Guardian& guardian, Duration ttl, Duration run_max)
    : guardian_(guardian),
      sigkill_lead_time_(std::max<Duration>(ttl / 50, 100ms)),
      sigterm_lead_time_(std::max<Duration>(std::min<Duration>(5s, ttl / 4), 2 * sigkill_lead_time_)),
      run_max_(run_max) {}

Result<void> ChildSupervisor::start(const std::string& name, std::vector<std::string> command,
                                    std::vector<std::string> environment) {
  const auto child =
      Child::start({.command = std::move(command), .environment = std::move(environment), .gets_terminal = false});
  if (!child) return std::unexpected(child.error());
  running_children_[name] = {.pid = child->pid(),
                             .run_deadline = run_max_ > Duration() ? boot_clock_now() + run_max_ : kNever};
  return {};
}

void ChildSupervisor::stop_child(RunningChild& running, int signal) {
  if (signal == SIGTERM && std::exchange(running.is_terminated, true)) return;
  if (signal == SIGKILL && std::exchange(running.is_killed, true)) return;
  kill(-running.pid, signal);
  if (signal == SIGTERM) kill(-running.pid, SIGCONT);
}

void ChildSupervisor::terminate(const std::string& name) {
  const auto found = running_children_.find(name);
  if (found != running_children_.end()) stop_child(found->second, SIGTERM);
}

void ChildSupervisor::kill_all() {
  for (auto& [name, running] : running_children_) stop_child(running, SIGKILL);
}

std::vector<ChildSupervisor::ExitedChild> ChildSupervisor::reap_exited() {
  std::vector<ExitedChild> out;
  int status = 0;
  for (pid_t pid = 0; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
    const auto found =
        std::ranges::find_if(running_children_, [&](const auto& each) { return each.second.pid == pid; });
    if (found == running_children_.end()) continue;
    const int code = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    const bool was_terminated = found->second.is_terminated || found->second.is_killed;
    out.push_back({.name = found->first,
                   .code = code,
                   .was_terminated = was_terminated,
                   .ran_too_long = found->second.ran_too_long});
    kill(-pid, SIGKILL);  // Kill any processes that the command left behind.
    running_children_.erase(found);
  }
  return out;
}

Instant ChildSupervisor::signal_overdue_children(Instant now) {
  Instant next = kNever;
  for (auto& [name, running] : running_children_) {
    if (now >= running.run_deadline) {
      const bool was_warned = std::exchange(running.ran_too_long, true);
      stop_child(running, was_warned ? SIGKILL : SIGTERM);
      running.run_deadline = was_warned ? kNever : now + sigterm_lead_time_;
    }
    next = std::min(next, running.run_deadline);
  }
  return next;
}

Instant ChildSupervisor::enforce_deadlines(Instant now, Instant deadline) {
  if (running_children_.empty()) {
    guardian_.set_schedule({});
    return kNever;
  }
  const Instant terminate_at = deadline - sigterm_lead_time_;
  const Instant kill_at = deadline - sigkill_lead_time_;
  guardian_.set_schedule({.has_command = true,
                          .terminate_at = terminate_at + sigkill_lead_time_ / 4,
                          .kill_at = kill_at + sigkill_lead_time_ / 4});
  if (now < terminate_at) return std::min(terminate_at, signal_overdue_children(now));
  for (auto& [name, running] : running_children_) {
    if (!running.is_terminated) {
      print_progress(fmt::format("terminating '{}': the session could not be renewed in time", name));
    }
    stop_child(running, SIGTERM);
    if (now >= kill_at) stop_child(running, SIGKILL);
  }
  return now >= kill_at ? now + 100ms : kill_at;
}

}  // namespace conclave::cli
