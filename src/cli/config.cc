#include "cli/config.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <regex>

#include <fmt/format.h>
#include <toml++/toml.h>
#include <CLI/CLI.hpp>

#include "cli/closest_match.h"
#include "cli/files.h"

namespace conclave::cli {
namespace {

constexpr std::string_view kConfigFlagName = "config";

std::string name_in_file(const CLI::Option& option) {
  std::string name = option.get_lnames().empty() ? std::string() : option.get_lnames().front();
  std::ranges::replace(name, '-', '_');
  return name;
}

std::string name_in_environment(std::string name) {
  std::ranges::transform(name, name.begin(), [](char letter) {
    return letter >= 'a' && letter <= 'z' ? static_cast<char>(letter - 32) : letter;
  });
  return "CONCLAVE_" + name;
}

std::vector<CLI::Option*> configurable_options(CLI::App& verb) {
  std::vector<CLI::Option*> options;
  for (CLI::Option* option : verb.get_options()) {
    const std::string name = name_in_file(*option);
    if (!name.empty() && name != "help" && name != kConfigFlagName && name != "effective" && name != "output") {
      options.push_back(option);
    }
  }
  return options;
}

// Sets the option as if it had been given on the command line.
void set(CLI::Option& option, const std::string& value, const std::string& where) {
  option.clear();
  option.add_result(value);
  try {
    option.run_callback();
  } catch (const CLI::ParseError& error) {
    throw CLI::ValidationError(where, error.what());
  }
}

std::string display_value(const CLI::Option& option) {
  if (option.count() > 0) return fmt::format("{}", fmt::join(option.results(), ","));
  if (option.get_expected_max() == 0) return "false";
  return option.get_default_str();
}

void refuse_unknown_keys(const ConfigFile& file, const std::vector<CLI::Option*>& options, const std::string& path) {
  std::vector<std::string> known;
  for (const CLI::Option* option : options) known.push_back(name_in_file(*option));
  for (const auto& [key, value] : file) {
    if (std::ranges::find(known, key) != known.end()) continue;
    const std::string meant = closest_match(key, known);
    throw CLI::ValidationError(
        fmt::format("{}:{}", path, value.line),
        fmt::format("there is no '{}'{}", key, meant.empty() ? "" : "; did you mean '" + meant + "'?"));
  }
}

// Kubernetes injects variables such as NAME_SERVICE_HOST and NAME_PORT for every service. For a service named
// "conclave" or "conclave-peer", they look like Conclave's settings.
bool is_kubernetes_service_variable(std::string_view name) {
  static const std::regex kLink("(.*_)?(SERVICE_(HOST|PORT)(_.*)?|PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)");
  return std::regex_match(name.begin(), name.end(), kLink);
}

}  // namespace

Result<ConfigFile> parse_config(std::string_view toml) {
  toml::table table;
  try {
    table = toml::parse(toml);
  } catch (const toml::parse_error& error) {
    return fail(ErrorCode::kInvalidArgument, "line {}: {}", error.source().begin.line, error.description());
  }
  ConfigFile file;
  for (const auto& [key, node] : table) {
    const uint32_t line = node.source().begin.line;
    std::string text;
    if (const auto* string = node.as_string()) {
      text = string->get();
    } else if (const auto* number = node.as_integer()) {
      text = fmt::format("{}", number->get());
    } else if (const auto* boolean = node.as_boolean()) {
      text = boolean->get() ? "true" : "false";
    } else {
      return fail(ErrorCode::kInvalidArgument, "line {}: '{}' must be a string, an integer or a boolean", line,
                  std::string_view(key));
    }
    file.emplace(std::string(std::string_view(key)), ConfigValue{.text = std::move(text), .line = line});
  }
  return file;
}

void add_config_flag(CLI::App& verb) {
  verb.add_option("--" + std::string(kConfigFlagName),
                  "TOML file with flags' values, dashes as underscores: client_listen = \"...\"")
      ->type_name("FILE");
  verb.footer(
      "Each flag may also be set in the environment: CONCLAVE_CLIENT_LISTEN for --client-listen. Flags override the "
      "environment,\nwhich overrides the --config file.");
}

std::optional<std::string> get_environment_variable(const std::string& name) {
  const char* const value = std::getenv(name.c_str());  // NOLINT(concurrency-mt-unsafe): before any thread is made
  return value == nullptr || *value == '\0' ? std::nullopt : std::optional<std::string>(value);
}

std::vector<std::string> misspelt_variables(CLI::App& verb) {
  constexpr std::string_view kPrefix = "CONCLAVE_";
  // These variables belong to other subcommands, or are set by `conclave lock` for its child.
  std::vector<std::string> known = {
      "CONCLAVE_CONFIG", "CONCLAVE_ENDPOINTS", "CONCLAVE_CACERT",  "CONCLAVE_CERT",        "CONCLAVE_KEY",
      "CONCLAVE_TOKEN",  "CONCLAVE_RESOURCE",  "CONCLAVE_SESSION", "CONCLAVE_DEADLINE_MS", "CONCLAVE_USER"};
  for (const CLI::Option* option : configurable_options(verb))
    known.push_back(name_in_environment(name_in_file(*option)));
  std::vector<std::string> lines;
  for (char** entry = environ; *entry != nullptr; ++entry) {
    const std::string_view variable = *entry;
    const std::string name(variable.substr(0, variable.find('=')));
    if (!name.starts_with(kPrefix) || std::ranges::find(known, name) != known.end()) continue;
    if (is_kubernetes_service_variable(std::string_view(name).substr(kPrefix.size()))) continue;
    std::string meant = closest_match(name, known);
    for (const std::string& each : known) {
      if (name.starts_with(each + "_")) meant = each;
    }
    if (!meant.empty()) lines.push_back(fmt::format("{} is not a setting: did you mean {}?", name, meant));
  }
  return lines;
}

std::vector<GivenFlag> given_flags(const CLI::App& verb) {
  std::vector<GivenFlag> all;
  for (const CLI::Option* option : verb.get_options()) {
    if (option->count() > 0) all.push_back({.flag = "--" + option->get_lnames().front(), .values = option->results()});
  }
  return all;
}

void replay_flags(CLI::App& verb, const std::vector<GivenFlag>& all) {
  for (const GivenFlag& given_flags : all) {
    CLI::Option* const option = verb.get_option(given_flags.flag);
    for (const std::string& value : given_flags.values) option->add_result(value);
    option->run_callback();
  }
}

std::vector<Setting> resolve_settings(CLI::App& verb, const EnvironmentLookup& environment) {
  const std::vector<CLI::Option*> options = configurable_options(verb);
  std::string path;
  if (const CLI::Option* given_flags = verb.get_option("--" + std::string(kConfigFlagName)); given_flags->count() > 0) {
    path = given_flags->results().front();
  } else {
    path = environment("CONCLAVE_CONFIG").value_or("");
  }
  ConfigFile file;
  if (!path.empty()) {
    const auto text = read_file(path);
    if (!text) throw CLI::ValidationError("--" + std::string(kConfigFlagName), text.error().message);
    auto parsed = parse_config(*text);
    if (!parsed) throw CLI::ValidationError(path, parsed.error().message);
    file = std::move(*parsed);
    refuse_unknown_keys(file, options, path);
  }
  std::vector<Setting> settings;
  for (CLI::Option* option : options) {
    Setting setting{.name = name_in_file(*option)};
    const std::string variable = name_in_environment(setting.name);
    if (option->count() > 0) {
      setting.source = Source::kFlag;
      setting.where = "--" + option->get_lnames().front();
    } else if (const auto text = environment(variable)) {
      setting.source = Source::kEnvironment;
      setting.where = variable;
      set(*option, *text, variable);
    } else if (const auto found = file.find(setting.name); found != file.end()) {
      setting.source = Source::kFile;
      setting.where = fmt::format("{}:{}", path, found->second.line);
      set(*option, found->second.text, setting.where);
    } else {
      setting.where = "default";
    }
    setting.value = display_value(*option);
    settings.push_back(std::move(setting));
  }
  return settings;
}

}  // namespace conclave::cli
