#include "net/tcp/address.h"

#include <arpa/inet.h>

#include <algorithm>
#include <charconv>

#include <fmt/format.h>

#include "base/ascii.h"

namespace conclave::net {
namespace {

// The address may have a zone, as in "fe80::1%eth0".
bool is_ipv6(std::string_view text) {
  in6_addr ignored;
  return ::inet_pton(AF_INET6, std::string(text.substr(0, text.find('%'))).c_str(), &ignored) == 1;
}

bool is_host_name_char(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '-' || c == '_';
}

}  // namespace

std::string Address::text() const {
  if (host.starts_with(kUnixPrefix)) return host;
  const bool is_bare = host.find(':') != std::string::npos && !host.starts_with('[');
  return is_bare ? fmt::format("[{}]:{}", host, port) : fmt::format("{}:{}", host, port);
}

Result<std::string> parse_host(std::string_view text) {
  std::string_view host = text;
  const bool has_brackets = host.starts_with('[') && host.ends_with(']');
  if (has_brackets) host = host.substr(1, host.size() - 2);
  const bool is_name = !has_brackets && !host.empty() && std::ranges::all_of(host, is_host_name_char);
  if (is_name || is_ipv6(host)) return std::string(host);
  return fail(ErrorCode::kInvalidArgument, "'{}' is neither a name nor an address", text);
}

Result<Address> parse_address(std::string_view text) {
  const std::string_view address = trimmed(text);
  const size_t colon = address.rfind(':');
  if (colon == std::string_view::npos || colon == 0) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not HOST:PORT", text);
  }
  const std::string_view digits = address.substr(colon + 1);
  uint16_t port = 0;
  const auto parsed = std::from_chars(digits.data(), digits.data() + digits.size(), port);
  const bool has_port = parsed.ec == std::errc() && parsed.ptr == digits.data() + digits.size() && port != 0;
  const auto host = parse_host(address.substr(0, colon));
  if (has_port && host) return Address{.host = *host, .port = port};
  if (is_ipv6(address)) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not HOST:PORT: write [{}]:PORT", text, address);
  }
  return fail(ErrorCode::kInvalidArgument, "'{}' is not HOST:PORT", text);
}

std::vector<std::string_view> split_list(std::string_view list) {
  std::vector<std::string_view> items;
  while (!list.empty()) {
    const size_t comma = std::min(list.find(','), list.size());
    if (const std::string_view item = trimmed(list.substr(0, comma)); !item.empty()) items.push_back(item);
    list.remove_prefix(std::min(comma + 1, list.size()));
  }
  return items;
}

}  // namespace conclave::net
