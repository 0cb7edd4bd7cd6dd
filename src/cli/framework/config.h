// Lets each flag of a command, such as --client-listen, also come from the environment (CONCLAVE_CLIENT_LISTEN) or from
// a TOML file (client_listen) named by --config or CONCLAVE_CONFIG. The precedence is flag, environment, file, default.
// The source of each value is recorded.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"
#include "cli/framework/command_line.h"

namespace conclave::cli {

// One value of the file, as text. parse_config() accepts only top-level strings, integers, booleans and, for a few
// keys, lists of strings. Otherwise it fails with kInvalidArgument and the position.
struct ConfigValue {
  std::string text;
  uint32_t line = 0;
};
using ConfigFile = std::map<std::string, ConfigValue, std::less<>>;
[[nodiscard]] Result<ConfigFile> parse_config(std::string_view toml);

enum class Source : uint8_t { kDefault, kFile, kEnvironment, kFlag };
struct Setting {
  std::string name;   // spelled as in the file
  std::string value;  // the effective value; "true" or "false" for a switch
  Source source = Source::kDefault;
  std::string where;  // for example "--data", "CONCLAVE_DATA", "FILE:3" or "default"
};

// Adds --config.
void add_config_flag(const Command& verb);
// After the command line is parsed, resolve_settings() fills in the unset flags from the environment and the file. It
// throws UsageError for an unreadable file, an unknown key or an invalid value.
using EnvironmentLookup = std::function<std::optional<std::string>(const std::string& name)>;
std::vector<Setting> resolve_settings(const Command& verb, const EnvironmentLookup& environment);
// A flag from the command line. The flags are captured before resolve_settings() and replayed on a reload, so that only
// the environment and the file are read again.
struct GivenFlag {
  std::string flag;
  std::vector<std::string> values;
};
[[nodiscard]] std::vector<GivenFlag> given_flags(const Command& verb);
void replay_flags(const Command& verb, const std::vector<GivenFlag>& all);
[[nodiscard]] std::optional<std::string> get_environment_variable(const std::string& name);

// Returns a warning for each CONCLAVE_ variable that matches no setting.
[[nodiscard]] std::vector<std::string> misspelt_variables(const Command& verb);

}  // namespace conclave::cli
