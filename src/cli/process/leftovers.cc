#include "cli/process/leftovers.h"

#include <unistd.h>

#include <algorithm>
#include <cstddef>
#include <filesystem>
#include <set>
#include <span>
#include <system_error>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "text/quoting.h"

namespace conclave::cli {
namespace {

// A daemon forks and leaves the session by itself. With `setsid upload`, Python's start_new_session or Node's detached,
// the session is left first, and then a program is executed that knows nothing of it.
bool has_detached_itself(const Process& process) {
  return process.is_fork && process.session != ::getsid(0);
}

// `setsid upload` looks like a daemon in the moment before its exec, but does not sleep in that moment.
bool has_settled(const Process& daemon) {
  std::error_code error;
  const auto directory = std::filesystem::read_symlink(fmt::format("/proc/{}/cwd", daemon.pid), error);
  // Agents that guard keys hide their directory.
  return daemon.is_sleeping && (directory == "/" || error == std::errc::permission_denied);
}

}  // namespace

Leftovers find_leftovers(ProcessTable& table, pid_t keeper) {
  const std::vector<Process> processes = table.descendants_of(keeper);
  // Without any, the keeper is about to exit, or /proc cannot tell.
  Leftovers found{.is_worth_waiting = processes.empty()};
  std::set<pid_t> working;
  for (const Process& process : processes) {
    // A process counts as what its parent is, because a daemon's children need not look like daemons.
    bool is_work = working.contains(process.parent);
    if (process.parent == keeper) {
      is_work = !has_detached_itself(process);
      found.is_worth_waiting = found.is_worth_waiting || is_work || !has_settled(process);
    }
    if (is_work) working.insert(process.pid);
    (is_work ? found.work : found.daemons)
        .push_back(fmt::format("{} (pid {})", escape_controls(process.name), process.pid));
  }
  return found;
}

std::string list_processes(const std::vector<std::string>& processes) {
  constexpr size_t kListedMax = 3;
  const std::span listed(processes.data(), std::min(processes.size(), kListedMax));
  const size_t rest = processes.size() - listed.size();
  return fmt::format("{}{}", fmt::join(listed, ", "), rest == 0 ? "" : fmt::format(" and {} more", rest));
}

}  // namespace conclave::cli
