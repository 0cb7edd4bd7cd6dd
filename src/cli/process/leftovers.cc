#include "cli/process/leftovers.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstddef>
#include <expected>
#include <set>
#include <span>
#include <utility>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "text/quoting.h"

namespace conclave::cli {
namespace {

// The error is errno.
using FileId = std::expected<std::pair<dev_t, ino_t>, int>;

FileId file_at(const std::string& path) {
  struct stat file{};
  if (::stat(path.c_str(), &file) != 0) return std::unexpected(errno);
  return std::pair(file.st_dev, file.st_ino);
}

FileId output_of(pid_t pid) {
  return file_at(fmt::format("/proc/{}/fd/{}", pid, STDOUT_FILENO));
}

bool has_output(pid_t pid, int descriptor) {
  const FileId output = output_of(pid);
  return output && output != file_at("/dev/null") && output == file_at(fmt::format("/proc/self/fd/{}", descriptor));
}

// Tells gpg-agent from `setsid upload >/dev/null &`, which stays in its directory. If this process runs in the root
// directory, as under systemd, the two look the same.
bool has_settled_as_daemon(pid_t pid) {
  const FileId output = output_of(pid);
  // Agents that guard keys hide their descriptors. After any other error, the process has probably just exited.
  if (!output) return output.error() == EACCES;
  const FileId root = file_at("/");
  return output == file_at("/dev/null") && file_at(fmt::format("/proc/{}/cwd", pid)) == root &&
         file_at("/proc/self/cwd") != root;
}

}  // namespace

Leftovers find_leftovers(ProcessTable& table, pid_t keeper, int output) {
  const std::vector<Process> processes = table.descendants_of(keeper);
  // Without any, the keeper is about to exit, or /proc cannot tell.
  Leftovers found{.is_worth_waiting = processes.empty()};
  std::set<pid_t> working;
  for (const Process& process : processes) {
    // A process counts as what its parent is, because a daemon's children need not look like daemons.
    bool is_work = working.contains(process.parent);
    if (process.parent == keeper) {
      is_work = process.session == ::getsid(0) || has_output(process.pid, output);
      found.is_worth_waiting = found.is_worth_waiting || is_work || !has_settled_as_daemon(process.pid);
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
