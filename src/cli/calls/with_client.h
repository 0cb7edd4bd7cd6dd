// Helpers for commands that use the client library.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <utility>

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
[[nodiscard]] Failure client_failure(const client::Error& error);
template <class T>
[[nodiscard]] Outcome<T> outcome_of(std::expected<T, client::Error> result) {
  return outcome_of(std::move(result), client_failure);
}
// Removes the slashes that users often type because groups, pools and queues look like directories.
[[nodiscard]] std::string strip_trailing_slashes(std::string_view typed);

// Converts the connection flags to client options. Call load_endpoints() first, which reads the password.
[[nodiscard]] client::ClientOptions client_options(const ConnectionFlags& common, Duration request_timeout);

// Fails with kUsage if the flags are wrong. The client starts a thread.
[[nodiscard]] Outcome<client::Client> open_client(const ConnectionFlags& common, Duration request_timeout);

}  // namespace conclave::cli
