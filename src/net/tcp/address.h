// Parses network addresses and comma-separated lists. Nothing here resolves names.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"

namespace conclave::net {

// A client's host that begins with this is the path of a Unix socket, and its port is 0.
inline constexpr std::string_view kUnixPrefix = "unix:";

struct Address {
  std::string host;  // a host name or IP address; IPv6 has no brackets here
  uint16_t port = 0;
  // Returns the address as it appears in a URL, such as "host:2380" or "[::1]:2380".
  [[nodiscard]] std::string text() const;
  friend bool operator==(const Address&, const Address&) = default;
};

// Parses "HOST:PORT" with a non-zero port, or fails with kInvalidArgument. An IPv6 host may omit its brackets if the
// part before the last colon is a complete address.
[[nodiscard]] Result<Address> parse_address(std::string_view text);
// Parses a host without a port. Brackets are optional.
[[nodiscard]] Result<std::string> parse_host(std::string_view text);

// Splits a list at its commas and trims the items. Empty items are dropped.
[[nodiscard]] std::vector<std::string_view> split_list(std::string_view list);

}  // namespace conclave::net
