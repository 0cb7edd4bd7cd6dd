// CommandHelp describes the tree of commands. The man page, the reference page and the completion scripts are generated
// from it.
#pragma once

#include <string>
#include <vector>

namespace conclave::cli {

// A flag or a positional argument.
struct OptionHelp {
  std::vector<std::string> names;  // "-o" and "--output", or "NAME"
  std::string placeholder;         // stands for a flag's value; empty if it takes none
  std::vector<std::string> choices;
  std::string text;
  bool is_required = false;
  bool is_repeated = false;
};

struct CommandHelp {
  std::string name;  // "put"
  std::string path;  // "conclave kv put"
  std::string text;
  std::string terminal_help;  // what --help prints
  bool needs_subcommand = false;
  std::vector<OptionHelp> arguments;
  std::vector<OptionHelp> flags;
  std::vector<CommandHelp> subcommands;
};

// Returns `top` and all commands below it, each before its subcommands.
[[nodiscard]] inline std::vector<const CommandHelp*> all_commands(const CommandHelp& top) {
  std::vector<const CommandHelp*> all = {&top};
  for (const CommandHelp& subcommand : top.subcommands) {
    for (const CommandHelp* below : all_commands(subcommand)) all.push_back(below);
  }
  return all;
}

}  // namespace conclave::cli
