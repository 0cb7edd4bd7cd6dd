// Tells background work from daemons, among the processes that a command has left behind.
#pragma once

#include <sys/types.h>

#include <string>
#include <vector>

#include "cli/process/process_table.h"

namespace conclave::cli {

// Each list describes processes as "NAME (pid PID)". Arguments are left out, because they may hold secrets.
struct Leftovers {
  // These are still in the command's session, as after `upload &` or `nohup upload &`, or still have its output.
  std::vector<std::string> work{};
  // These have detached themselves from both.
  std::vector<std::string> daemons{};
  // Whether any of them may yet finish by itself. A daemon may be `setsid upload >log &`. But one that has given up
  // its output and its directory, such as gpg-agent, would only make each run wait.
  bool is_worth_waiting = false;
};

// Looks at the descendants of a keeper whose command has exited. `output` is the descriptor that the command got as its
// standard output. A daemon may detach itself only after its parent has exited, so ask again while there is work.
[[nodiscard]] Leftovers find_leftovers(ProcessTable& table, pid_t keeper, int output);

// Joins the first few of these descriptions, and counts the rest.
[[nodiscard]] std::string list_processes(const std::vector<std::string>& processes);

}  // namespace conclave::cli
