// Command declares a subcommand and its flags. It keeps CLI11, which takes half a minute to compile, out of the files
// that implement commands. The `target` variables that receive parsed values must live until the command has run.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "cli/command_help.h"

namespace CLI {
class App;
}

namespace conclave::cli {

struct NumberRange {
  int64_t min = 0;
  int64_t max = 0;
};

class Command {
 public:
  Command(CLI::App& app, int& exit_code) : app_(app), exit_code_(exit_code) {}

  [[nodiscard]] Command add_subcommand(const std::string& name, const std::string& text) const;
  [[nodiscard]] Command subcommand(const std::string& name) const;
  void require_subcommand() const;
  // `run` returns the exit code. It is not called if the user chose a subcommand of this command.
  void on_run(std::function<int()> run) const;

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
  void add_choice(const std::string& name, std::string& target, const std::vector<std::string>& choices,
                  const std::string& text) const;
  void add_switch(const std::string& name, bool& target, const std::string& text) const;
  // require() and forbid_together() take the names of flags or arguments that were already added.
  void require(const std::string& name) const;
  void forbid_together(const std::string& name, const std::string& other) const;

  // Describes this command and all commands below it.
  [[nodiscard]] CommandHelp describe() const;
  // Adds the examples and exit codes of help_texts.h to the help of all commands. Call it on the complete tree.
  void attach_help_texts() const;

  // Exposes the CLI11 object, for helpers such as add_connection_flags() in common.h.
  [[nodiscard]] CLI::App& app() const { return app_; }

 private:
  CLI::App& app_;
  int& exit_code_;
};

}  // namespace conclave::cli
