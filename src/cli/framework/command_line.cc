#include "cli/framework/command_line.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>
#include <CLI/CLI.hpp>

#include "cli/framework/argument_check.h"
#include "text/quantities.h"

namespace conclave::cli {
namespace {

bool match_any_command(const CLI::App*) {
  return true;
}

std::string path_of(const CLI::App& app) {
  return app.get_parent() == nullptr ? app.get_name() : path_of(*app.get_parent()) + " " + app.get_name();
}

OptionHelp describe_option(const CLI::Option& option) {
  OptionHelp help{.text = option.get_description(),
                  .is_required = option.get_required(),
                  .is_repeated = option.get_expected_max() > 1};
  if (option.get_positional()) help.names.push_back(option.get_name(true));
  for (const std::string& name : option.get_snames()) help.names.push_back("-" + name);
  for (const std::string& name : option.get_lnames()) help.names.push_back("--" + name);
  if (option.get_expected_max() == 0) return help;
  // CLI11 appends its checks to the type's name, as in "TEXT:{table,json}" and "UINT:INT in [1 - 1000]".
  const std::string type = option.get_type_name();
  if (const size_t brace = type.find(":{"); brace != std::string::npos) {
    help.choices = CLI::detail::split(type.substr(brace + 2, type.find('}') - brace - 2), ',');
    help.placeholder = CLI::detail::join(help.choices, "|");
  } else {
    help.placeholder = type.starts_with("INT") || type.starts_with("UINT") ? "N" : type;
  }
  if (!option.get_default_str().empty()) help.text += " (default " + option.get_default_str() + ")";
  return help;
}

CommandHelp describe_command(const CLI::App& app) {
  CommandHelp help{.name = app.get_name(),
                   .path = path_of(app),
                   .text = app.get_description(),
                   .needs_subcommand = app.get_require_subcommand_min() > 0};
  help.terminal_help = app.get_formatter()->make_help(&app, help.path, CLI::AppFormatMode::Normal);
  for (const CLI::Option* option : app.get_options()) {
    const bool is_hidden = option->get_group().empty();
    if (!is_hidden) (option->get_positional() ? help.arguments : help.flags).push_back(describe_option(*option));
  }
  for (const CLI::App* subcommand : app.get_subcommands(match_any_command)) {
    help.subcommands.push_back(describe_command(*subcommand));
  }
  return help;
}

void attach_footers(CLI::App& app, std::string (*footer_of)(std::string_view)) {
  const std::string own = app.get_footer();
  const std::string added = footer_of(path_of(app));
  app.footer(own.empty() || added.empty() ? own + added : own + "\n\n" + added);
  for (CLI::App* subcommand : app.get_subcommands(std::function<bool(CLI::App*)>(match_any_command))) {
    attach_footers(*subcommand, footer_of);
  }
}

FlagState state_of(const CLI::Option& option) {
  return {.name = "--" + option.get_lnames().front(),
          .values = option.results(),
          .shown_default = option.get_default_str(),
          .is_switch = option.get_expected_max() == 0};
}

Outcome<> check_arguments(const CLI::App& app) {
  const std::string path = path_of(app);
  for (const CLI::Option* option : app.get_options()) {
    for (const std::string& value : option->results()) RETURN_IF_ERROR(check_argument(path, option->get_name(), value));
  }
  // Without "--", the user's command would run without a flag that may be its own.
  bool is_in_command = false;
  for (const CLI::Option* option : app.parse_order()) {
    if (is_in_command && option->nonpositional()) {
      return failed(kUsage,
                    fmt::format("a flag of the command was read as a flag of `{}`: put -- before the command", path));
    }
    is_in_command = option->get_name() == "CMD";
  }
  return {};
}

// CLI11 would read 010 as octal.
template <class Number>
CLI::Option* add_decimal(CLI::App& app, const std::string& name, Number& target, const std::string& text) {
  return app.add_option(name, target, text)->check([](const std::string& typed) {
    const Status plain = check_no_leading_zero(typed);
    return plain ? std::string() : plain.error().message;
  });
}

}  // namespace

Command Command::add_subcommand(const std::string& name, const std::string& text) const {
  return {*app_->add_subcommand(name, text), *exit_code_};
}

Command Command::subcommand(const std::string& name) const {
  return {*app_->get_subcommand(name), *exit_code_};
}

void Command::require_subcommand() const {
  app_->require_subcommand(1);
}

void Command::set_footer(const std::string& text) const {
  app_->footer(text);
}

void Command::on_run(std::function<Outcome<>()> run) const {
  app_->callback([app = app_, exit_code = exit_code_, run = std::move(run)] {
    if (!app->get_subcommands().empty()) return;
    const Outcome<> checked = check_arguments(*app);
    *exit_code = exit_code_of(checked ? run() : checked);
  });
}

void Command::add_required(const std::string& name, std::string& target, const std::string& text) const {
  app_->add_option(name, target, text)->required();
}

void Command::add_optional(const std::string& name, std::optional<std::string>& target, const std::string& text) const {
  app_->add_option_function<std::string>(name, [&target](const std::string& value) { target = value; }, text);
}

void Command::add_string_list(const std::string& name, std::vector<std::string>& target,
                              const std::string& text) const {
  app_->add_option(name, target, text);
}

void Command::add_string(const std::string& name, const std::string& placeholder, std::string& target,
                         const std::string& text) const {
  app_->add_option(name, target, text)->type_name(placeholder);
}

void Command::add_repeated(const std::string& name, const std::string& placeholder, std::vector<std::string>& target,
                           const std::string& text) const {
  app_->add_option(name, target, text)->type_name(placeholder)->allow_extra_args(false);
}

void Command::add_number(const std::string& name, int64_t& target, NumberRange range, const std::string& text) const {
  add_decimal(*app_, name, target, text)->check(CLI::Range(range.min, range.max).description(""));
}

void Command::add_bounded(const std::string& name, int64_t& target, NumberRange range, const std::string& text) const {
  add_decimal(*app_, name, target, text)->check(CLI::Range(range.min, range.max));
}

void Command::add_bounded(const std::string& name, uint64_t& target, NumberRange range, const std::string& text) const {
  add_decimal(*app_, name, target, text)->check(CLI::Range(range.min, range.max));
}

void Command::add_bounded(const std::string& name, uint32_t& target, NumberRange range, const std::string& text) const {
  add_decimal(*app_, name, target, text)
      ->check(CLI::Range(static_cast<uint32_t>(range.min), static_cast<uint32_t>(range.max)));
}

void Command::add_integer(const std::string& name, int64_t& target, const std::string& text) const {
  add_decimal(*app_, name, target, text);
}

void Command::add_integer(const std::string& name, uint64_t& target, const std::string& text) const {
  add_decimal(*app_, name, target, text);
}

void Command::add_choice(const std::string& name, std::string& target, const std::vector<std::string>& choices,
                         const std::string& text) const {
  app_->add_option(name, target, text)->check(CLI::IsMember(choices));
}

void Command::add_switch(const std::string& name, bool& target, const std::string& text) const {
  app_->add_flag(name, target, text);
}

void Command::add_parsed(const std::string& name, const std::string& placeholder, const std::string& text,
                         const std::function<void(const std::string&)>& parse) const {
  app_->add_option_function<std::string>(name, parse, text)->type_name(placeholder);
}

void Command::add_version_flag(const std::string& version) const {
  app_->set_version_flag("--version", version);
}

void Command::require(const std::string& name) const {
  app_->get_option(name)->required();
}

void Command::forbid_together(const std::string& name, const std::string& other) const {
  app_->get_option(name)->excludes(app_->get_option(other));
}

void Command::allow_only(const std::string& name, const std::vector<std::string>& choices) const {
  app_->get_option(name)->check(CLI::IsMember(choices));
}

void Command::allow_none(const std::string& name) const {
  app_->get_option(name)->transform([](const std::string& value) { return means_no_limit(value) ? "0" : value; });
}

void Command::add_check(const std::string& name, std::function<std::string(const std::string&)> check) const {
  app_->get_option(name)->check(std::move(check));
}

void Command::show_default(const std::string& name, const std::string& value) const {
  app_->get_option(name)->default_str(value);
}

void Command::hide(const std::string& name) const {
  app_->get_option(name)->group("");
}

bool Command::is_given(const std::string& name) const {
  return app_->count(name) > 0;
}

FlagState Command::flag(const std::string& name) const {
  return state_of(*app_->get_option(name));
}

std::vector<FlagState> Command::flags() const {
  std::vector<FlagState> all;
  for (const CLI::Option* option : app_->get_options()) {
    if (!option->get_lnames().empty()) all.push_back(state_of(*option));
  }
  return all;
}

void Command::set_flag(const std::string& name, const std::vector<std::string>& values) const {
  CLI::Option* const option = app_->get_option(name);
  option->clear();
  for (const std::string& value : values) option->add_result(value);
  try {
    option->run_callback();
  } catch (const CLI::ParseError& error) {
    throw UsageError(error.what());
  }
}

CommandHelp Command::describe() const {
  return describe_command(*app_);
}

void Command::attach_help_texts(std::string (*footer_of)(std::string_view),
                                std::string_view (*heading_of)(std::string_view)) const {
  attach_footers(*app_, footer_of);
  for (CLI::App* subcommand : app_->get_subcommands(std::function<bool(CLI::App*)>(match_any_command))) {
    subcommand->group(std::string(heading_of(subcommand->get_name())));
  }
}

CommandLine::CommandLine(const std::string& name, const std::string& text)
    : app_(std::make_unique<CLI::App>(text, name)) {}

CommandLine::~CommandLine() = default;

Command CommandLine::top() {
  return {*app_, exit_code_};
}

int CommandLine::run(std::span<const char* const> words) {
  try {
    app_->parse(static_cast<int>(words.size()), words.data());
  } catch (const CLI::Success& request) {
    // CLI11 reports --help and --version by throwing.
    return app_->exit(request);
  } catch (const CLI::ParseError& error) {
    throw UsageError(error.what());
  }
  return exit_code_;
}

}  // namespace conclave::cli
