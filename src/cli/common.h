// What every verb that asks a server understands: --endpoints, --timeout, --cacert, --cert, --key, --user,
// --password-file; what most verbs have, -o; and durations as flags.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "cli/endpoints.h"
#include "cli/failure.h"

namespace CLI {
class App;
class Option;
}  // namespace CLI

namespace conclave::cli {

// As typed; empty where it was not.
struct Common {
  std::string endpoints{};
  Duration timeout = std::chrono::seconds(5);
  net::TlsFiles tls{};
  std::string user{};
  std::string password_file{};
  // Set by load_endpoints(), so that the password is asked for only once.
  mutable std::shared_ptr<const net::Credentials> credentials{};
};

void add_common(CLI::App& verb, Common& common);
// Flags win over CONCLAVE_ENDPOINTS, _CACERT, _CERT, _KEY, _USER and _PASSWORD. A variable that is empty counts as not
// set.
[[nodiscard]] std::string endpoint_list(const Common& common);
[[nodiscard]] net::TlsFiles tls_files(const Common& common);
[[nodiscard]] Result<std::vector<Endpoint>> load_endpoints(const Common& common);
// -o, --output: a table for people or JSON for programs.
void add_output(CLI::App& verb, bool& json);
// A flag that takes a duration; the target's value is the default.
CLI::Option* add_duration(CLI::App& verb, const std::string& name, Duration& target, const std::string& text);

}  // namespace conclave::cli
