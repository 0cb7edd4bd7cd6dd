// The flags that commands share: the connection flags (--endpoints, --timeout, TLS and login), the output format,
// durations and sizes.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/time.h"
#include "cli/framework/command_line.h"
#include "cli/framework/failure.h"
#include "cli/framework/outcome.h"
#include "net/endpoint.h"
#include "text/sizes.h"

namespace conclave::cli {

using net::Endpoint;
using net::load_endpoints;
using net::parse_endpoints;

inline constexpr Duration kDefaultCallTimeout = std::chrono::seconds(5);

// The connection flags as typed. A flag that was not given is empty.
struct ConnectionFlags {
  std::string endpoints{};
  Duration timeout = kDefaultCallTimeout;
  net::TlsFiles tls{};
  std::string user{};
  std::string password_file{};
  // Set by load_endpoints(), so that the password is asked for only once.
  mutable std::shared_ptr<const net::Credentials> credentials{};
};

void add_connection_flags(const Command& verb, ConnectionFlags& common);
// Flags override CONCLAVE_ENDPOINTS, _CACERT, _CERT, _KEY, _USER and _PASSWORD. An empty variable counts as unset.
[[nodiscard]] std::string endpoint_list(const ConnectionFlags& common);
[[nodiscard]] std::string user_of(const ConnectionFlags& common);
// Returns --password-file, or else CONCLAVE_PASSWORD_FILE unless CONCLAVE_PASSWORD is set.
[[nodiscard]] std::string password_file_of(const ConnectionFlags& common);
[[nodiscard]] net::TlsFiles tls_files(const ConnectionFlags& common);
[[nodiscard]] Result<std::vector<Endpoint>> load_endpoints(const ConnectionFlags& common);
// Adds -o and --output, which choose between a table and JSON.
void add_output_flag(const Command& verb, bool& json);
// Adds a flag that takes a duration. The current value of `target` is its default.
void add_duration_flag(const Command& verb, const std::string& name, Duration& target, const std::string& text);
// Like add_duration_flag(), but "none" sets `target` to `no_limit`.
void add_time_limit_flag(const Command& verb, const std::string& name, Duration& target, Duration no_limit,
                         const std::string& text);
// Adds a flag that takes a size. `target` counts in the unit of the rules.
void add_size_flag(const Command& verb, const std::string& name, uint64_t& target, const SizeRules& rules,
                   const std::string& text);

}  // namespace conclave::cli
