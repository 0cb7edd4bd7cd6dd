// Implements `conclave help`, `conclave completion` and `conclave version`.
#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "base/json.h"
#include "cli/framework/closest_match.h"
#include "cli/framework/commands.h"
#include "cli/framework/failure.h"
#include "cli/help/completion.h"
#include "cli/help/manual.h"
#include "server/build.h"

namespace conclave::cli {
namespace {

struct Arguments {
  std::vector<std::string> words;
  bool man = false;
  bool markdown = false;
  std::string shell;
  std::string output;
};

Outcome<> print_help_text(const std::string& text) {
  std::fwrite(text.data(), 1, text.size(), stdout);
  return {};
}

Outcome<> print_help(const CommandHelp& top, const Arguments& arguments) {
  if ((arguments.man || arguments.markdown) && !arguments.words.empty()) {
    return failed(kUsage, "--man and --markdown describe all commands, and take no COMMAND");
  }
  if (arguments.man) return print_help_text(man_page(top, server::build_version()));
  if (arguments.markdown) return print_help_text(reference_page(top));
  const CommandHelp* command = &top;
  for (const std::string& word : arguments.words) {
    const auto found = std::ranges::find(command->subcommands, word, &CommandHelp::name);
    if (found == command->subcommands.end()) {
      std::vector<std::string> names;
      names.reserve(command->subcommands.size());
      for (const CommandHelp& subcommand : command->subcommands) names.push_back(subcommand.name);
      const std::string meant = closest_match(word, names);
      return failed(kUsage, fmt::format("unknown command '{} {}'", command->path, word),
                    meant.empty() ? fmt::format("`{} --help` lists the commands.", command->path)
                                  : fmt::format("Did you mean `{} {}`?", command->path, meant));
    }
    command = &*found;
  }
  return print_help_text(command->terminal_help);
}

Outcome<> print_version(const std::string& output) {
  if (output == "value") return print_help_text(fmt::format("{}\n", server::build_version()));
  if (output != "json") return print_help_text(server::version_line() + '\n');
  return print_help_text(Json::object({{"version", server::build_version()},
                                       {"commit", server::build_commit()},
                                       {"time_zone_rules", server::build_time_zone_rules()}})
                             .text() +
                         '\n');
}

}  // namespace

void add_help(const Command& top) {
  const auto arguments = std::make_shared<Arguments>();
  const Command help = top.add_subcommand("help", "explain a command, with examples");
  help.add_string_list("COMMAND", arguments->words,
                       "the command, such as kv put; without one, all commands are listed");
  help.add_switch("--man", arguments->man, "print the man page");
  help.add_switch("--markdown", arguments->markdown, "print the reference of all commands as Markdown");
  help.forbid_together("--man", "--markdown");
  help.on_run([top, arguments] { return print_help(top.describe(), *arguments); });

  const Command completion = top.add_subcommand("completion", "print a shell completion script");
  completion.add_choice("SHELL", arguments->shell, {"bash", "zsh", "fish"}, "bash, zsh or fish");
  completion.require("SHELL");
  completion.on_run([top, arguments] {
    if (arguments->shell == "bash") return print_help_text(bash_completion(top.describe()));
    return print_help_text(arguments->shell == "zsh" ? zsh_completion(top.describe())
                                                     : fish_completion(top.describe()));
  });

  const Command version = top.add_subcommand("version", "print the version of this program");
  version.add_choice("-o,--output", arguments->output, {"table", "json", "value"}, "the output format");
  version.on_run([arguments] { return print_version(arguments->output); });
}

}  // namespace conclave::cli
