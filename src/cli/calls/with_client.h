// Helpers for commands that use the client library.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "cli/calls/endpoints.h"
#include "cli/framework/exit_code.h"
#include "conclave/client.h"

namespace conclave::cli {

// The range of --ttl in the commands that hold a session.
inline constexpr Duration kTtlMin = std::chrono::seconds(2);
inline constexpr Duration kTtlMax = std::chrono::hours(24);

[[nodiscard]] inline std::chrono::milliseconds milliseconds_of(Duration duration) {
  return std::chrono::ceil<std::chrono::milliseconds>(duration);
}

// Reads the clock that keeps running during system suspend.
[[nodiscard]] Instant boot_clock_now();
// Prints an error of the client library and returns the matching exit code.
int report_error(const client::Error& error, const std::string& hint = {});
// Removes the slashes that users often type because groups, pools and queues look like directories.
[[nodiscard]] std::string strip_trailing_slashes(std::string_view typed);

// Converts the connection flags to client options. Call load_endpoints() first, which reads the password.
[[nodiscard]] client::ClientOptions client_options(const ConnectionFlags& common, Duration request_timeout);

// Opens a client, calls `use` with it, and returns the exit code.
template <class Use>
int with_client(const ConnectionFlags& common, Duration request_timeout, Use use) {
  const auto endpoints = load_endpoints(common);
  if (!endpoints) return report(usage_failure(endpoints.error()));
  auto client = client::Client::open(client_options(common, request_timeout));
  if (!client) return report({kUsage, client.error().message, ""});
  return use(*client);
}

}  // namespace conclave::cli
