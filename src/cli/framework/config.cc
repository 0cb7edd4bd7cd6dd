#include "cli/framework/config.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <regex>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <toml++/toml.h>

#include "cli/framework/closest_match.h"
#include "cli/framework/files.h"

namespace conclave::cli {
namespace {

constexpr const char* kConfigFlag = "--config";
// The settings whose flags take a comma-separated list. Any other would take a list's items for one odd value.
constexpr std::string_view kListKeys[] = {"join", "client_advertise", "allowed_hosts", "workload_ca"};

std::string name_in_file(const FlagState& flag) {
  std::string name = flag.name.substr(2);
  std::ranges::replace(name, '-', '_');
  return name;
}

std::string name_in_environment(std::string name) {
  std::ranges::transform(name, name.begin(), [](char letter) {
    return letter >= 'a' && letter <= 'z' ? static_cast<char>(letter - 32) : letter;
  });
  return "CONCLAVE_" + name;
}

std::vector<FlagState> configurable_flags(const Command& verb) {
  std::vector<FlagState> flags = verb.flags();
  std::erase_if(flags, [](const FlagState& flag) {
    return flag.name == "--help" || flag.name == kConfigFlag || flag.name == "--effective" || flag.name == "--output";
  });
  return flags;
}

void set(const Command& verb, const std::string& flag, const std::string& value, const std::string& where) {
  try {
    verb.set_flag(flag, {value});
  } catch (const UsageError& error) {
    throw UsageError(where, error.what());
  }
}

std::string display_value(const FlagState& flag) {
  if (!flag.values.empty()) return fmt::format("{}", fmt::join(flag.values, ","));
  return flag.is_switch ? "false" : flag.shown_default;
}

void refuse_unknown_keys(const ConfigFile& file, const std::vector<FlagState>& flags, const std::string& path) {
  std::vector<std::string> known;
  known.reserve(flags.size());
  for (const FlagState& flag : flags) known.push_back(name_in_file(flag));
  for (const auto& [key, value] : file) {
    if (std::ranges::find(known, key) != known.end()) continue;
    const std::string meant = closest_match(key, known);
    throw UsageError(
        fmt::format("{}:{}", path, value.line),
        fmt::format("unknown setting '{}'{}", key, meant.empty() ? "" : "; did you mean '" + meant + "'?"));
  }
}

// Returns the items as a flag takes them, or nothing unless all are strings.
std::optional<std::string> comma_separated(const toml::array& list) {
  std::vector<std::string> items;
  for (const toml::node& item : list) {
    if (!item.is_string()) return std::nullopt;
    items.push_back(item.as_string()->get());
  }
  return fmt::format("{}", fmt::join(items, ","));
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
    } else if (const auto* list = node.as_array(); list != nullptr && std::ranges::count(kListKeys, key.str()) > 0) {
      std::optional<std::string> items = comma_separated(*list);
      if (!items)
        return fail(ErrorCode::kInvalidArgument, "line {}: the items of '{}' must be strings", line, key.str());
      text = std::move(*items);
    } else {
      return fail(ErrorCode::kInvalidArgument, "line {}: '{}' must be a string, an integer or a boolean", line,
                  std::string_view(key));
    }
    file.emplace(std::string(std::string_view(key)), ConfigValue{.text = std::move(text), .line = line});
  }
  return file;
}

void add_config_flag(const Command& verb) {
  // resolve_settings() asks the command for the value.
  verb.add_parsed(kConfigFlag, "FILE", "TOML file with flags' values, dashes as underscores: client_listen = \"...\"",
                  [](const std::string&) {});
  verb.set_footer(
      "Each flag may also be set in the environment: CONCLAVE_CLIENT_LISTEN for --client-listen. Flags override the "
      "environment,\nwhich overrides the --config file.");
}

std::optional<std::string> get_environment_variable(const std::string& name) {
  const char* const value = std::getenv(name.c_str());  // NOLINT(concurrency-mt-unsafe): before any thread is made
  return value == nullptr || *value == '\0' ? std::nullopt : std::optional<std::string>(value);
}

std::vector<std::string> misspelt_variables(const Command& verb) {
  constexpr std::string_view kPrefix = "CONCLAVE_";
  // These variables belong to other subcommands, or are set by `conclave lock` for its child.
  std::vector<std::string> known = {
      "CONCLAVE_CONFIG",     "CONCLAVE_ENDPOINTS", "CONCLAVE_CACERT",          "CONCLAVE_CERT",         "CONCLAVE_KEY",
      "CONCLAVE_TOKEN",      "CONCLAVE_RESOURCE",  "CONCLAVE_SESSION",         "CONCLAVE_DEADLINE_MS",  "CONCLAVE_USER",
      "CONCLAVE_CLUSTER_ID", "CONCLAVE_PERIOD_MS", "CONCLAVE_LEARN_ADDRESSES", "CONCLAVE_PASSWORD_FILE"};
  for (const FlagState& flag : configurable_flags(verb)) known.push_back(name_in_environment(name_in_file(flag)));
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

std::vector<GivenFlag> given_flags(const Command& verb) {
  std::vector<GivenFlag> all;
  for (const FlagState& flag : verb.flags()) {
    if (!flag.values.empty()) all.push_back({.flag = flag.name, .values = flag.values});
  }
  return all;
}

void replay_flags(const Command& verb, const std::vector<GivenFlag>& all) {
  for (const GivenFlag& given : all) verb.set_flag(given.flag, given.values);
}

std::vector<Setting> resolve_settings(const Command& verb, const EnvironmentLookup& environment) {
  const std::vector<FlagState> flags = configurable_flags(verb);
  const std::string path =
      verb.is_given(kConfigFlag) ? verb.flag(kConfigFlag).values.front() : environment("CONCLAVE_CONFIG").value_or("");
  ConfigFile file;
  if (!path.empty()) {
    const auto text = read_file(path);
    if (!text) throw UsageError(kConfigFlag, text.error().message);
    auto parsed = parse_config(*text);
    if (!parsed) throw UsageError(path, parsed.error().message);
    file = std::move(*parsed);
    refuse_unknown_keys(file, flags, path);
  }
  std::vector<Setting> settings;
  for (const FlagState& flag : flags) {
    Setting setting{.name = name_in_file(flag)};
    const std::string variable = name_in_environment(setting.name);
    if (!flag.values.empty()) {
      setting.source = Source::kFlag;
      setting.where = flag.name;
    } else if (const auto text = environment(variable)) {
      setting.source = Source::kEnvironment;
      setting.where = variable;
      set(verb, flag.name, *text, variable);
    } else if (const auto found = file.find(setting.name); found != file.end()) {
      setting.source = Source::kFile;
      setting.where = fmt::format("{}:{}", path, found->second.line);
      set(verb, flag.name, found->second.text, setting.where);
    } else {
      setting.where = "default";
    }
    setting.value = display_value(verb.flag(flag.name));
    settings.push_back(std::move(setting));
  }
  return settings;
}

}  // namespace conclave::cli
