// What the commands that run a user's command do about the processes that it leaves in the background.
#pragma once

#include "cli/framework/command_line.h"
#include "cli/framework/outcome.h"
#include "cli/process/supervisor.h"

namespace conclave::cli {

void add_background_helpers_flag(const Command& verb, bool& target);

// Fails if the command's background work had to be ended, and names those processes.
[[nodiscard]] Outcome<> check_background_work(const CommandEnd& end);

// Returns the exit code of a command that has run, or kUnfinished if it succeeded but its background work was ended.
// Prints why in either case.
[[nodiscard]] int exit_code_with_background_work(const CommandEnd& end);

}  // namespace conclave::cli
