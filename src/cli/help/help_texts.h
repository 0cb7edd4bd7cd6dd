// The help content that is kept here and not in the commands' declarations: examples, exit codes, environment variables
// and headings.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/command_help.h"

namespace conclave::cli {

struct Example {
  std::string_view command;  // the command's path without "conclave", such as "kv put"
  std::string_view purpose;
  std::string_view line;
};
// `path` is the command as it is typed, such as "conclave kv put". A command that has no examples of its own gets the
// first example of each subcommand.
[[nodiscard]] std::vector<Example> examples_of(std::string_view path);

struct Definition {
  std::string_view term;
  std::string_view meaning;
};
[[nodiscard]] std::span<const Definition> exit_codes();
[[nodiscard]] std::span<const Definition> environment_variables();

// Returns the text that follows the flags in a command's --help.
[[nodiscard]] std::string help_footer(std::string_view path);
// Returns the heading under which `conclave --help` lists one of its subcommands.
[[nodiscard]] std::string_view help_heading(std::string_view name);
// Returns false for a command that works, but that the help, the manual, completion and suggestions leave out.
[[nodiscard]] bool is_listed(const CommandHelp& command);

}  // namespace conclave::cli
