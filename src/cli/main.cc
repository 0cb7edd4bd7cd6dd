// The `conclave` binary parses the command line and runs the subcommand.
#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <system_error>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "cli/framework/closest_match.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/failure.h"
#include "cli/framework/password.h"
#include "cli/framework/standard_streams.h"
#include "cli/help/help_texts.h"
#include "cli/operate/etcd_flags.h"
#include "server/build.h"

namespace {

using conclave::cli::CommandHelp;

std::vector<std::string> subcommand_names(const CommandHelp& command) {
  std::vector<std::string> verbs;
  verbs.reserve(command.subcommands.size());
  for (const CommandHelp& verb : command.subcommands) {
    if (conclave::cli::is_listed(verb)) verbs.push_back(verb.name);
  }
  return verbs;
}

// Suggests a subcommand of `command`, or of one of its subcommands, for a mistyped word. Returns an empty string if
// none fits.
std::string guess_subcommand(const CommandHelp& command, const std::string& written) {
  // Maps the names that other tools use to ours.
  static const std::multimap<std::string, std::string> kOtherWords = {
      {"list", "ls"}, {"remove", "rm"}, {"remove", "del"}, {"delete", "del"}, {"delete", "rm"}, {"status", "verify"}};
  const std::vector<std::string> verbs = subcommand_names(command);
  const auto [first, last] = kOtherWords.equal_range(written);
  for (auto other = first; other != last; ++other) {
    if (std::ranges::find(verbs, other->second) != verbs.end()) return other->second;
  }
  for (const CommandHelp& verb : command.subcommands) {
    const std::vector<std::string> below = subcommand_names(verb);
    if (std::ranges::find(below, written) != below.end()) return verb.name + " " + written;
  }
  return conclave::cli::closest_match(written, verbs);
}

// Prints a suggestion for the first word that should be a subcommand but is not. Returns whether there is such a word.
bool suggest_subcommand(const CommandHelp& top, std::span<char*> words) {
  const CommandHelp* command = &top;
  std::string before;
  for (const std::string written : words) {
    const std::vector<std::string> verbs = subcommand_names(*command);
    if (verbs.empty() || written.starts_with('-')) return false;
    if (const auto found = std::ranges::find(command->subcommands, written, &CommandHelp::name);
        found != command->subcommands.end()) {
      command = &*found;
      before += written + " ";
      continue;
    }
    // If the command does not require a subcommand, the word is an argument and not a typo, as in `conclave locks
    // backup`.
    if (!command->needs_subcommand) return false;
    const std::string meant = guess_subcommand(*command, written);
    conclave::cli::print_progress(
        meant.empty() ? fmt::format("unknown command '{}{}': choose from {}", before, written, fmt::join(verbs, ", "))
                      : fmt::format("unknown command '{}{}': did you mean '{}{}'?", before, written, before, meant));
    return true;
  }
  return false;
}

// The connection flags belong to each subcommand, but etcdctl users often type them before it.
void move_flags_after_subcommand(std::span<char*> words) {
  constexpr std::string_view kFlags[] = {"--endpoints", "--timeout", "--cacert",   "--cert",
                                         "--key",       "--user",    "--password", "--password-file"};
  size_t verb = 0;
  while (verb < words.size()) {
    const std::string_view word = words[verb];
    if (std::ranges::count(kFlags, word.substr(0, word.find('='))) == 0) break;
    verb += word.contains('=') ? 1U : 2U;
  }
  if (verb >= words.size()) return;
  size_t end = verb;
  while (end < std::min(words.size(), verb + 2) && words[end][0] != '-') ++end;
  std::rotate(words.data(), words.data() + verb, words.data() + end);
}

// Flushes standard output and checks for errors, because a full disk may show only now.
int flush_output(int exit_code) {
  const int error = std::fflush(stdout) == 0 ? 0 : errno;
  if (error == 0 && std::ferror(stdout) == 0) return exit_code;
  const std::string reason = error == 0 ? "" : ": " + std::generic_category().message(error);
  const int code = conclave::cli::report({conclave::cli::kLocalIo, "the output could not be written" + reason, ""});
  return exit_code == conclave::cli::kOk ? code : exit_code;
}

}  // namespace

int main(int argc, char** argv) {
  conclave::cli::open_standard_streams();
  conclave::cli::take_password_variable();
  if (argc > 1) move_flags_after_subcommand(std::span(argv + 1, static_cast<size_t>(argc - 1)));
  conclave::cli::CommandLine command_line(
      "conclave", "Conclave: locks, leader election, sessions and etcd's key-value API over a replicated log.");
  const conclave::cli::Command top = command_line.top();
  top.add_version_flag(conclave::server::version_line());
  top.require_subcommand();
  // Keep the child's command away from CLI11, which would split arguments that look like a list, such as `[ -d / ]`.
  std::vector<std::string> command;
  const std::string_view first = argc > 1 ? argv[1] : "";
  const std::string verb = fmt::format("{} {}", first, argc > 2 ? argv[2] : "");
  if (first == "dev" || first == "lock" || first == "elect" || verb == "group join" || verb == "pool serve" ||
      verb == "queue work") {
    char** const end = argv + argc;
    char** const dashes = std::find(argv, end, std::string_view("--"));
    if (end - dashes == 1) {
      return conclave::cli::report({conclave::cli::kUsage, "no command follows --, as after an unset variable",
                                    "Nothing was run. Give a command, or leave the dashes out."});
    }
    if (dashes != end) command.assign(dashes + 1, end);
    argc = static_cast<int>(dashes - argv);
  }
  const bool has_dashes = !command.empty();
  conclave::cli::add_dev(top, command);
  conclave::cli::add_start(top);
  conclave::cli::add_init(top);
  conclave::cli::add_import(top);
  conclave::cli::add_status(top);
  conclave::cli::add_doctor(top);
  conclave::cli::add_top(top);
  conclave::cli::add_history(top);
  conclave::cli::add_member(top);
  conclave::cli::add_leader(top);
  conclave::cli::add_setting(top);
  conclave::cli::add_lock(top, command);
  conclave::cli::add_elect(top, command);
  conclave::cli::add_group(top, command);
  conclave::cli::add_pool(top, command);
  conclave::cli::add_queue(top, std::move(command));
  conclave::cli::add_schedule(top);
  conclave::cli::add_kv(top);
  conclave::cli::add_kv_txn(top);
  conclave::cli::add_kv_usage(top);
  conclave::cli::add_list_commands(top);
  conclave::cli::add_access(top);  // after kv, so that a bare `get` suggests `kv get`
  conclave::cli::add_namespace(top);
  conclave::cli::add_bench(top);
  conclave::cli::add_cert(top);
  conclave::cli::add_inspect(top);
  conclave::cli::add_recover(top);
  conclave::cli::add_snapshot(top);
  conclave::cli::add_debug(top);
  conclave::cli::add_help(top);
  top.attach_help_texts(conclave::cli::help_footer, conclave::cli::help_heading);
  try {
    return flush_output(command_line.run(std::span(argv, static_cast<size_t>(argc))));
  } catch (const conclave::cli::UsageError& error) {
    if (argc > 1 && suggest_subcommand(top.describe(), std::span(argv + 1, static_cast<size_t>(argc - 1))))
      return conclave::cli::kUsage;
    std::fputs(fmt::format("{}\nRun with --help for more information.\n", error.what()).c_str(), stderr);
    if (first == "lock" && !has_dashes) {
      conclave::cli::print_progress("put a command that has its own flags after --: conclave lock NAME -- COMMAND ...");
    }
    if (first == "start" || first == "config" || first.starts_with('-'))
      conclave::cli::explain_etcd_flags(std::span(argv, static_cast<size_t>(argc)));
    return conclave::cli::kUsage;
  } catch (const std::system_error& error) {
    return conclave::cli::report({conclave::cli::kLocalIo, error.what(), ""});
  }
}
