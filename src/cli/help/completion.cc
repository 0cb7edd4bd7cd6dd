#include "cli/help/completion.h"

#include <algorithm>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/help/help_texts.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

// Returns the command as a path, such as conclave/kv/put. The bash, zsh and fish scripts use this form to track which
// command is being completed.
std::string path_of(const CommandHelp& command) {
  std::string path = command.path;
  std::ranges::replace(path, ' ', '/');
  return path;
}

std::vector<std::string> all_paths(const CommandHelp& top) {
  std::vector<std::string> paths;
  for (const CommandHelp* command : all_commands(top)) paths.push_back(path_of(*command));
  return paths;
}

// Shortens a description to its first clause, which is all that fits into a completion menu.
std::string first_clause(const std::string& text) {
  return text.substr(0, std::min(text.find("; "), text.find(" (")));
}

struct Completion {
  std::string name;
  std::string text;
};

// Returns the words that may follow the command, apart from flags.
std::vector<Completion> completions_after(const CommandHelp& top, const CommandHelp& command) {
  std::vector<Completion> words;
  for (const CommandHelp& subcommand : (command.name == "help" ? top : command).subcommands) {
    if (is_listed(subcommand)) words.push_back({subcommand.name, first_clause(subcommand.text)});
  }
  for (const OptionHelp& argument : command.arguments) {
    for (const std::string& choice : argument.choices) words.push_back({choice, first_clause(argument.text)});
  }
  return words;
}

// Returns a shell `case` on the previous word, for bash and zsh, that completes the values of flags. For a flag without
// fixed choices, the shell offers file names.
std::string value_cases(const CommandHelp& command) {
  std::string cases;
  std::vector<std::string> others;
  for (const OptionHelp& flag : command.flags) {
    if (!flag.choices.empty()) {
      cases += fmt::format("        {}) is_value=1 choices=({}) ;;\n", fmt::join(flag.names, "|"),
                           fmt::join(flag.choices, " "));
    } else if (!flag.placeholder.empty()) {
      others.insert(others.end(), flag.names.begin(), flag.names.end());
    }
  }
  if (!others.empty()) cases += fmt::format("        {}) is_value=1 ;;\n", fmt::join(others, "|"));
  return cases.empty() ? "" : fmt::format("      case $previous in\n{}      esac\n", cases);
}

// Returns one shell `case` branch for each command, which sets the arrays of possible next words and flags. `entry`
// formats one array element.
std::string command_cases(const CommandHelp& top, std::string (*entry)(const Completion& word)) {
  std::string cases;
  for (const CommandHelp* command : all_commands(top)) {
    std::vector<std::string> words;
    for (const Completion& word : completions_after(top, *command)) words.push_back(entry(word));
    std::vector<std::string> flags;
    flags.reserve(command->flags.size());
    for (const OptionHelp& flag : command->flags) flags.push_back(entry({flag.names.back(), first_clause(flag.text)}));
    cases += fmt::format("    {})\n      next=({})\n      flags=({})\n{}      ;;\n", path_of(*command),
                         fmt::join(words, " "), fmt::join(flags, " "), value_cases(*command));
  }
  return cases;
}

std::string fish_quote(const std::string& text) {
  std::string quoted = "'";
  for (const char letter : text) {
    if (letter == '\'' || letter == '\\') quoted += '\\';
    quoted += letter;
  }
  return quoted + "'";
}

}  // namespace

std::string bash_completion(const CommandHelp& top) {
  return fmt::format(R"script(# Completion of conclave for bash, from `conclave completion bash`.
_conclave() {{
  local current=${{COMP_WORDS[COMP_CWORD]}} previous=${{COMP_WORDS[COMP_CWORD - 1]}} at=conclave is_value='' i
  local -a next=() flags=() choices=()
  COMPREPLY=()
  for ((i = 1; i < COMP_CWORD; i++)); do
    if [[ ${{COMP_WORDS[i]}} == -- ]]; then
      ((i + 1 == COMP_CWORD)) && mapfile -t COMPREPLY < <(compgen -c -- "$current")
      return 0
    fi
    case $at/${{COMP_WORDS[i]}} in
      {}) at=$at/${{COMP_WORDS[i]}} ;;
    esac
  done
  case $at in
{}  esac
  if [[ -n $is_value ]]; then
    next=("${{choices[@]}}")
  elif [[ $current == -* ]]; then
    next=("${{flags[@]}}")
  fi
  mapfile -t COMPREPLY < <(compgen -W "${{next[*]}}" -- "$current")
}}
complete -o default -F _conclave conclave
)script",
                     fmt::join(all_paths(top), "|"),
                     command_cases(top, [](const Completion& word) { return word.name; }));
}

std::string zsh_completion(const CommandHelp& top) {
  return fmt::format(R"script(#compdef conclave
# Completion of conclave for zsh, from `conclave completion zsh`.
_conclave() {{
  local previous=${{words[CURRENT - 1]}} at=conclave is_value='' i
  local -a next flags choices
  for ((i = 2; i < CURRENT; i++)); do
    if [[ ${{words[i]}} == -- ]]; then
      shift $i words
      ((CURRENT -= i))
      _normal
      return
    fi
    case $at/${{words[i]}} in
      {}) at=$at/${{words[i]}} ;;
    esac
  done
  case $at in
{}  esac
  if [[ -n $is_value ]]; then
    next=($choices)
  elif [[ ${{words[CURRENT]}} == -* ]]; then
    next=($flags)
  fi
  if (($#next)); then _describe conclave next; else _files; fi
}}
# The file is either loaded from $fpath, as the body of the function, or sourced.
if [[ ${{funcstack[1]}} == _conclave ]]; then _conclave "$@"; else compdef _conclave conclave; fi
)script",
                     fmt::join(all_paths(top), "|"), command_cases(top, [](const Completion& word) {
                       return shell_quote(word.name + ":" + word.text);
                     }));
}

std::string fish_completion(const CommandHelp& top) {
  std::string script = fmt::format(R"script(# Completion of conclave for fish, from `conclave completion fish`.
function __conclave_at
    set -l at conclave
    for word in (commandline -opc)[2..-1]
        test "$word" = --; and return 1
        contains -- "$at/$word" {}; and set at "$at/$word"
    end
    test $at = $argv[1]
end
)script",
                                   fmt::join(all_paths(top), " "));
  for (const CommandHelp* command : all_commands(top)) {
    const std::string start = fmt::format("complete -c conclave -n '__conclave_at {}'", path_of(*command));
    for (const Completion& word : completions_after(top, *command)) {
      script += fmt::format("{} -f -a {} -d {}\n", start, word.name, fish_quote(word.text));
    }
    for (const OptionHelp& flag : command->flags) {
      script += start;
      for (const std::string& name : flag.names) {
        script += name.starts_with("--") ? " -l " + name.substr(2) : " -s " + name.substr(1);
      }
      if (!flag.choices.empty()) {
        script += fmt::format(" -x -a '{}'", fmt::join(flag.choices, " "));
      } else if (!flag.placeholder.empty()) {
        script += " -r";
      }
      script += fmt::format(" -d {}\n", fish_quote(first_clause(flag.text)));
    }
  }
  return script;
}

}  // namespace conclave::cli
