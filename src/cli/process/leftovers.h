// Tells background work from daemons, among the processes that a command has left behind.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "cli/process/process_table.h"

namespace conclave::cli {

// Each list describes processes as "NAME (pid PID)". Arguments are left out, because they may hold secrets.
struct Leftovers {
  // These were started in the background, as by `upload &`, `nohup upload &` or `setsid upload &`.
  std::vector<std::string> work{};
  // These have detached themselves.
  std::vector<std::string> daemons{};
  // Whether any of them may yet finish by itself, as `git gc` does. A daemon that sleeps in the root directory, such as
  // gpg-agent, would only make each run wait.
  bool is_worth_waiting = false;
};

// Looks at the descendants of a keeper whose command has exited. A daemon may detach itself only after its parent has
// exited, so ask again while there is work.
[[nodiscard]] Leftovers find_leftovers(ProcessTable& table, pid_t keeper);

// Joins the first few of these descriptions, and counts the rest.
[[nodiscard]] std::string list_processes(const std::vector<std::string>& processes);

}  // namespace conclave::cli
