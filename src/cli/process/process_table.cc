#include "cli/process/process_table.h"

#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "cli/framework/descriptor.h"
#include "cli/framework/event_waiter.h"

namespace conclave::cli {
namespace {

using namespace std::chrono_literals;

struct CloseDirectory {
  void operator()(DIR* directory) const { ::closedir(directory); }
};

// Returns the entries of a directory whose names are numbers.
std::vector<int> numbers_in(const std::string& path) {
  std::vector<int> numbers;
  const std::unique_ptr<DIR, CloseDirectory> directory(::opendir(path.c_str()));
  // NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has this stream
  while (const dirent* const entry = directory ? ::readdir(directory.get()) : nullptr) {
    const std::string_view name = entry->d_name;
    int number = 0;
    if (std::from_chars(name.begin(), name.end(), number).ec == std::errc()) numbers.push_back(number);
  }
  return numbers;
}

// Returns an empty string if the file's process is gone.
std::string read_text(const std::string& path) {
  const Descriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  std::string text;
  std::array<char, 4096> buffer{};
  for (ssize_t size = 0; file.get() >= 0 && (size = ::read(file.get(), buffer.data(), buffer.size())) > 0;) {
    text.append(buffer.data(), static_cast<size_t>(size));
  }
  return text;
}

std::optional<Process> read_process(pid_t pid) {
  // The format is "PID (NAME) STATE PARENT GROUP SESSION ...", and NAME may contain any character. See proc(5).
  constexpr int kFlagsField = 9;
  constexpr int kStartTimeField = 22;
  constexpr uint64_t kForkedWithoutExec = 0x40;  // PF_FORKNOEXEC, which `ps -o flags` shows as 1
  const std::string stat = read_text(fmt::format("/proc/{}/stat", pid));
  const size_t name_end = stat.rfind(')');
  if (name_end == std::string::npos) return std::nullopt;
  std::istringstream fields(stat.substr(name_end + 1));
  const size_t name_start = stat.find('(') + 1;
  Process process{.pid = pid, .name = stat.substr(name_start, name_end - name_start)};
  std::string skipped;
  char state = 0;
  uint64_t flags = 0;
  fields >> state >> process.parent >> process.group >> process.session >> skipped >> skipped >> flags;
  process.is_sleeping = state == 'S';
  process.is_fork = (flags & kForkedWithoutExec) != 0;
  for (int field = kFlagsField + 1; field < kStartTimeField; ++field) fields >> skipped;
  fields >> process.start_time;
  return fields ? std::optional(process) : std::nullopt;
}

// The numbers in the /proc of another PID namespace would name unrelated processes here.
bool is_proc_ours() {
  std::array<char, 16> link{};
  return ::readlink("/proc/self", link.data(), link.size() - 1) > 0 && link.data() == std::to_string(::getpid());
}

bool exists(pid_t pid) {
  return ::kill(pid, 0) == 0 || errno != ESRCH;
}

}  // namespace

ProcessTable::Source ProcessTable::best_source() {
  return ::access("/proc/thread-self/children", R_OK) == 0 ? Source::kChildrenFiles : Source::kScan;
}

std::vector<Process> ProcessTable::read_children(pid_t parent) {
  static const bool kIsProcOurs = is_proc_ours();
  if (!kIsProcOurs) return {};
  if (source_ == Source::kScan) {
    if (!scan_) {
      scan_.emplace();
      for (const pid_t pid : numbers_in("/proc")) {
        if (const auto process = read_process(pid)) (*scan_)[process->parent].push_back(*process);
      }
    }
    return (*scan_)[parent];
  }
  std::vector<Process> children;
  for (const pid_t thread : numbers_in(fmt::format("/proc/{}/task", parent))) {
    std::istringstream list(read_text(fmt::format("/proc/{}/task/{}/children", parent, thread)));
    for (pid_t pid = 0; list >> pid;) {
      if (const auto child = read_process(pid); child && child->parent == parent) children.push_back(*child);
    }
  }
  return children;
}

std::set<pid_t> ProcessTable::children_of(pid_t parent) {
  std::set<pid_t> pids;
  for (const Process& child : read_children(parent)) pids.insert(child.pid);
  return pids;
}

std::vector<Process> ProcessTable::descendants_of(pid_t root, const std::set<pid_t>& spared) {
  std::vector<Process> found;
  std::set<pid_t> seen = spared;
  const auto add_children_of = [&](pid_t parent) {
    for (const Process& child : read_children(parent)) {
      if (seen.insert(child.pid).second) found.push_back(child);
    }
  };
  // The second pass finds the orphans that the root has adopted during the first.
  size_t next = 0;
  for (int pass = 0; pass < 2; ++pass) {
    add_children_of(root);
    for (; next < found.size(); ++next) add_children_of(found[next].pid);
  }
  return found;
}

void signal_tree(const ProcessTree& tree, int signal) {
  const auto send = [signal](pid_t target) {
    ::kill(target, signal);
    if (is_termination_signal(signal)) ::kill(target, SIGCONT);
  };
  std::set<pid_t> members{tree.root};
  for (const Process& process : tree.descendants) members.insert(process.pid);
  // A group is named after the process that created it. To kill(), the groups 0 and 1 mean something else.
  const auto is_within_tree = [&, roots_group = ::getpgid(tree.root)](pid_t group) {
    return group > 1 && group != roots_group && group != ::getpgrp() && (members.contains(group) || !exists(group));
  };
  std::set<pid_t> signalled_groups;
  if (tree.group > 1) {
    send(-tree.group);
    signalled_groups.insert(tree.group);
  }
  for (const Process& listed : tree.descendants) {
    if (signalled_groups.contains(::getpgid(listed.pid))) continue;
    // This process may have been paused since the listing, and the pid may have been reused.
    const std::optional<Process> process = read_process(listed.pid);
    if (!process || process->start_time != listed.start_time) continue;
    if (is_within_tree(process->group)) {
      send(-process->group);
      signalled_groups.insert(process->group);
    } else {
      send(process->pid);
    }
  }
}

Instant next_kill_round(Instant first_round, Instant now) {
  return now + (now - first_round < 2s ? 10ms : 500ms);
}

void adopt_orphans() {
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

int exit_code_of_status(int status) {
  return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
}

std::vector<int> open_descriptors() {
  std::vector<int> files = numbers_in("/proc/self/fd");
  // The listing includes its own descriptor, which is closed by now.
  std::erase_if(files, [](int file) { return file <= STDERR_FILENO || ::fcntl(file, F_GETFD) == -1; });
  std::ranges::sort(files);
  return files;
}

}  // namespace conclave::cli
