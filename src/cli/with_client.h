// A client of the cluster that the flags of a verb name, for as long as the verb runs.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "cli/common.h"
#include "cli/verbs.h"
#include "conclave/client.h"

namespace conclave::cli {

[[nodiscard]] inline std::chrono::milliseconds milliseconds_of(Duration duration) {
  return std::chrono::ceil<std::chrono::milliseconds>(duration);
}

// By the clock that goes on while the machine sleeps.
[[nodiscard]] Instant boot_now();
// Of what the client library could not do: the exit code.
int report_of(const client::Error& error, const std::string& hint = {});
// Groups, pools and queues are often typed as the directories that they look like.
[[nodiscard]] std::string without_slashes(std::string_view typed);

// Call load_endpoints() first, which reads the password.
[[nodiscard]] client::ClientOptions client_options(const Common& common, Duration request_timeout);

// The exit code, which is that of `use`.
template <class Use>
int with_client(const Common& common, Duration request_timeout, Use use) {
  const auto endpoints = load_endpoints(common);
  if (!endpoints) return report(usage_failure(endpoints.error()));
  auto client = client::Client::open(client_options(common, request_timeout));
  if (!client) return report({kUsage, client.error().message, ""});
  return use(*client);
}

}  // namespace conclave::cli
