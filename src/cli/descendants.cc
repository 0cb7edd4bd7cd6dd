#include "cli/descendants.h"

#include <dirent.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <fstream>
#include <memory>
#include <string>
#include <string_view>

#include <fmt/format.h>

namespace conclave::cli {
namespace {

struct Process {
  pid_t pid = 0;
  pid_t parent = 0;
  bool has_ended = false;  // true for a zombie
};

struct CloseDirectory {
  void operator()(DIR* directory) const { ::closedir(directory); }
};

// Returns false if the process no longer exists.
bool read_state(Process& process) {
  // The format is "PID (NAME) STATE PARENT ...", and NAME may contain any character.
  std::ifstream file(fmt::format("/proc/{}/stat", process.pid), std::ios::binary);
  std::string stat;
  std::getline(file, stat, '\0');  // leaves `stat` empty if the process has just exited
  const size_t name_end = stat.rfind(')');
  if (name_end == std::string::npos || stat.size() < name_end + 5) return false;
  const char state = stat[name_end + 2];
  process.has_ended = state == 'Z' || state == 'X';
  const char* const number = stat.data() + name_end + 4;
  return std::from_chars(number, stat.data() + stat.size(), process.parent).ec == std::errc();
}

std::vector<pid_t> scan_descendants(pid_t except) {
  std::vector<Process> all;
  const std::unique_ptr<DIR, CloseDirectory> directory(::opendir("/proc"));
  while (const dirent* const entry = directory ? ::readdir(directory.get()) : nullptr) {
    const std::string_view name = entry->d_name;
    Process process;
    if (std::from_chars(name.data(), name.data() + name.size(), process.pid).ec != std::errc()) continue;
    if (read_state(process)) all.push_back(process);
  }
  std::vector<pid_t> family = {::getpid()};
  for (size_t i = 0; i < family.size(); ++i) {
    for (const Process& process : all) {
      if (process.parent == family[i]) family.push_back(process.pid);
    }
  }
  // Zombies are removed from the result only after the tree walk, because live processes may still have been listed as
  // their children.
  std::erase_if(all, [](const Process& process) { return !process.has_ended; });
  std::erase_if(family, [&](pid_t pid) {
    return pid == ::getpid() || pid == except || std::ranges::find(all, pid, &Process::pid) != all.end();
  });
  return family;
}

}  // namespace

void adopt_orphans() {
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

std::vector<pid_t> list_descendants(pid_t except) {
  std::vector<pid_t> family = scan_descendants(except);
  // A scan misses a process whose parent is reaped during the scan. A second scan finds it under its new parent.
  return family.empty() ? scan_descendants(except) : family;
}

}  // namespace conclave::cli
