// Command declares a subcommand and its flags, and CommandLine parses and runs the whole tree. Only command_line.cc
// includes CLI11, which adds many seconds to the compilation of each file that does. The `target` variables that
// receive parsed values must live until the command has run.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <vector>

#include "cli/framework/command_help.h"
#include "cli/framework/outcome.h"

namespace CLI {
class App;
}

namespace conclave::cli {

struct NumberRange {
  int64_t min = 0;
  int64_t max = 0;
};

// The command line, or a setting that stands in for a flag, is wrong.
class UsageError : public std::runtime_error {
 public:
  explicit UsageError(const std::string& message) : std::runtime_error(message) {}
  UsageError(const std::string& where, const std::string& why) : UsageError(where + ": " + why) {}
};

// A flag after parsing.
struct FlagState {
  std::string name;                 // the long name, such as "--data"
  std::vector<std::string> values;  // empty if the flag was not given
  std::string shown_default;
  bool is_switch = false;
};

// A handle to one command of a CommandLine, which must outlive it.
class Command {
 public:
  [[nodiscard]] Command add_subcommand(const std::string& name, const std::string& text) const;
  [[nodiscard]] Command subcommand(const std::string& name) const;
  void require_subcommand() const;
  // Sets the text at the end of the help.
  void set_footer(const std::string& text) const;
  // The outcome of `run` gives the exit code. It is not called if the user chose a subcommand of this command.
  void on_run(std::function<Outcome<>()> run) const;

  // A name that starts with a dash declares a flag, and any other name a positional argument.
  void add_required(const std::string& name, std::string& target, const std::string& text) const;
  void add_optional(const std::string& name, std::optional<std::string>& target, const std::string& text) const;
  void add_string_list(const std::string& name, std::vector<std::string>& target, const std::string& text) const;
  // `placeholder` stands for the value in the help, as in "--dir DIR".
  void add_string(const std::string& name, const std::string& placeholder, std::string& target,
                  const std::string& text) const;
  // The flag may be given several times, with one value each time.
  void add_repeated(const std::string& name, const std::string& placeholder, std::vector<std::string>& target,
                    const std::string& text) const;
  void add_number(const std::string& name, int64_t& target, NumberRange range, const std::string& text) const;
  // Like add_number(), but the help shows the range.
  void add_bounded(const std::string& name, int64_t& target, NumberRange range, const std::string& text) const;
  void add_bounded(const std::string& name, uint64_t& target, NumberRange range, const std::string& text) const;
  void add_bounded(const std::string& name, uint32_t& target, NumberRange range, const std::string& text) const;
  // Accepts any number that fits the target.
  void add_integer(const std::string& name, int64_t& target, const std::string& text) const;
  void add_integer(const std::string& name, uint64_t& target, const std::string& text) const;
  void add_choice(const std::string& name, std::string& target, const std::vector<std::string>& choices,
                  const std::string& text) const;
  void add_switch(const std::string& name, bool& target, const std::string& text) const;
  // `parse` receives the value, and throws UsageError if it is wrong.
  void add_parsed(const std::string& name, const std::string& placeholder, const std::string& text,
                  const std::function<void(const std::string&)>& parse) const;
  // Adds --version, which prints `version`.
  void add_version_flag(const std::string& version) const;

  // These take the names of flags or arguments that were already added.
  void require(const std::string& name) const;
  void forbid_together(const std::string& name, const std::string& other) const;
  void allow_only(const std::string& name, const std::vector<std::string>& choices) const;
  // Lets "none" stand for 0, for a flag whose 0 means no limit.
  void allow_none(const std::string& name) const;
  // `check` returns what is wrong with a value, or an empty string.
  void add_check(const std::string& name, std::function<std::string(const std::string&)> check) const;
  void show_default(const std::string& name, const std::string& value) const;
  // Leaves the flag out of the help.
  void hide(const std::string& name) const;

  // These are for use during and after parsing.
  [[nodiscard]] bool is_given(const std::string& name) const;
  [[nodiscard]] FlagState flag(const std::string& name) const;
  // Returns the flags that have a long name, in the order in which they were added.
  [[nodiscard]] std::vector<FlagState> flags() const;
  // Sets a flag as if it had been given on the command line. Throws UsageError if a value is wrong.
  void set_flag(const std::string& name, const std::vector<std::string>& values) const;

  // Describes this command and all commands below it.
  [[nodiscard]] CommandHelp describe() const;
  // Adds a footer to the help of each command, and lists the subcommands under headings. Call it on the complete tree.
  void attach_help_texts(std::string (*footer_of)(std::string_view path),
                         std::string_view (*heading_of)(std::string_view name)) const;

 private:
  friend class CommandLine;
  Command(CLI::App& app, int& exit_code) : app_(&app), exit_code_(&exit_code) {}

  CLI::App* app_;
  int* exit_code_;
};

// Owns a tree of commands.
class CommandLine {
 public:
  CommandLine(const std::string& name, const std::string& text);
  ~CommandLine();
  CommandLine(const CommandLine&) = delete;
  CommandLine& operator=(const CommandLine&) = delete;

  [[nodiscard]] Command top();
  // Parses `words`, which begin with the program's name. Runs the chosen command and returns its exit code, or prints
  // the help or the version and returns 0. Throws UsageError if the words are wrong.
  [[nodiscard]] int run(std::span<const char* const> words);

 private:
  std::unique_ptr<CLI::App> app_;
  int exit_code_ = 0;
};

}  // namespace conclave::cli
