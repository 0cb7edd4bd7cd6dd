// Finds and signals the descendants of a process, whatever their process group or session.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "base/time.h"

namespace conclave::cli {

struct Process {
  pid_t pid = 0;
  pid_t parent = 0;
  pid_t group = 0;
  pid_t session = 0;
  uint64_t start_time = 0;  // tells this process from a later one with the same pid
  std::string name{};
  bool is_sleeping = false;
  bool is_fork = false;  // it has not called exec, and so still runs the program that forked it
};

// A view of /proc for one round of signals. Use one table for all trees of a round, because it may hold a scan of all
// processes. It finds nothing if /proc is missing or belongs to another PID namespace.
class ProcessTable {
 public:
  enum class Source : uint8_t {
    kChildrenFiles,  // /proc/PID/task/TID/children, so that a tree costs only its own size
    kScan,           // one scan of all processes, for kernels without those files
  };
  [[nodiscard]] static Source best_source();
  explicit ProcessTable(Source source = best_source()) : source_(source) {}

  [[nodiscard]] std::set<pid_t> children_of(pid_t parent);
  // Lists parents before their children, includes zombies, and omits the trees of `spared`.
  //
  // The list can miss a process that forks or loses its parent meanwhile. But if the caller is `root` and a subreaper,
  // an empty list is exact: each descendant is below a child, and a child stays listed until the caller reaps it.
  [[nodiscard]] std::vector<Process> descendants_of(pid_t root, const std::set<pid_t>& spared = {});

 private:
  [[nodiscard]] std::vector<Process> read_children(pid_t parent);

  const Source source_;
  std::optional<std::map<pid_t, std::vector<Process>>> scan_;  // by parent
};

struct ProcessTree {
  pid_t root = 0;  // is not signalled
  std::vector<Process> descendants{};
  pid_t group = 0;  // a process group that is known to consist of descendants, or zero
};

// Sends the signal once to each process. It goes to whole process groups where possible, which a fork cannot outrun.
// A signal that asks for termination is followed by SIGCONT, so that a stopped process can act on it.
void signal_tree(const ProcessTree& tree, int signal);

// Returns when to repeat SIGKILL. A round can miss processes, so it is repeated until none remains: quickly at first,
// and slowly once it is clear that some cannot be killed.
[[nodiscard]] Instant next_kill_round(Instant first_round, Instant now);

// Makes this process a subreaper. Orphaned descendants become its children, and it must reap them.
void adopt_orphans();

// Converts a status of waitpid() to the exit code, or to 128 plus the signal number.
[[nodiscard]] int exit_code_of_status(int status);

// Returns the open descriptors above 2, in ascending order.
[[nodiscard]] std::vector<int> open_descriptors();

}  // namespace conclave::cli
