// Invocation describes one run of a command.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "base/time.h"

namespace conclave::cli {

// Content that a command reads from a file. The file is in memory and has no name in any directory, so only the
// command's user can open it, and nothing is left behind after a crash.
struct InputFile {
  std::string content{};
  // The environment variable that gets a path to the file. If it is empty, the file is standard input.
  std::string variable{};
};

struct Invocation {
  std::vector<std::string> arguments{};  // for execvp(); there is no shell
  // Changes the inherited environment: NAME=VALUE sets a variable, and NAME alone removes it.
  std::vector<std::string> environment{};
  std::optional<InputFile> input{};
  bool has_null_streams = false;  // The standard streams are /dev/null instead of being inherited.
  // If these descriptors are set, the command gets them as its standard output and standard error.
  int output = -1;
  int errors = -1;
  // Each command has its own process group. A foreground command leads it and may get the terminal, as under a shell.
  // Other commands do not lead it, because setsid(1) would then fork and report success before the work has begun.
  bool is_foreground = false;
  Duration run_max{};  // The command is stopped after this time, unless it is zero.
  // Processes that remain when the command exits get the grace period to finish, unless they are only helpers.
  bool leaves_only_helpers = false;
  // Those that must be ended then get this long between SIGTERM and SIGKILL.
  Duration leftover_grace = std::chrono::seconds(1);
};

}  // namespace conclave::cli
