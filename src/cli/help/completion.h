// Generates the scripts with which shells complete commands, flags and the values of flags. The scripts never contact a
// cluster.
#pragma once

#include <string>

#include "cli/framework/command_help.h"

namespace conclave::cli {

[[nodiscard]] std::string bash_completion(const CommandHelp& top);
[[nodiscard]] std::string zsh_completion(const CommandHelp& top);
[[nodiscard]] std::string fish_completion(const CommandHelp& top);

}  // namespace conclave::cli
