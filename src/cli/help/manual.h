// Generates the man page and the reference page of the command line.
#pragma once

#include <string>
#include <string_view>

#include "cli/framework/command_help.h"

namespace conclave::cli {

[[nodiscard]] std::string man_page(const CommandHelp& top, std::string_view version);
// This is the content of docs/reference/command-line.md.
[[nodiscard]] std::string reference_page(const CommandHelp& top);

}  // namespace conclave::cli
