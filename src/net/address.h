// Address: where a server listens or is reached, as people write it, and lists of such things. Looks nothing up.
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
  std::string host;  // a name or an address; an IPv6 one without brackets
  uint16_t port = 0;
  // "HOST:PORT", "[::1]:2380": as it stands in a URL.
  [[nodiscard]] std::string text() const;
  friend bool operator==(const Address&, const Address&) = default;
};

// "HOST:PORT" with a port from 1 on. kInvalidArgument, with what is wrong. An IPv6 address without brackets is taken
// where what stands before the last colon is a whole one.
[[nodiscard]] Result<Address> parse_address(std::string_view text);
// The host alone, with or without brackets.
[[nodiscard]] Result<std::string> parse_host(std::string_view text);

// Without the blanks around it.
[[nodiscard]] std::string_view trimmed(std::string_view text);
// What stands between the commas, trimmed. Where nothing does, as behind a last comma or where a variable of a script
// was empty, there is no item.
[[nodiscard]] std::vector<std::string_view> items_of(std::string_view list);

}  // namespace conclave::net
