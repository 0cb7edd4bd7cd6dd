#include "net/http/origin_guard.h"

#include <arpa/inet.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>

#include <fmt/format.h>

#include "base/ascii.h"
#include "base/mark.h"
#include "net/tcp/address.h"

namespace conclave::net {
namespace {

struct Authority {
  std::string
      host;  // in lower case, without a dot at its end; an IPv6 address without brackets, as inet_ntop writes it
  bool is_address = false;
  std::optional<uint16_t> port;
  friend bool operator==(const Authority&, const Authority&) = default;
};

bool is_host_name(std::string_view host) {
  return !host.empty() && std::ranges::all_of(host, [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '.' || c == '_';
  });
}

bool read_host(std::string_view text, Authority& out) {
  out.host = in_lower_case(text);
  if (text.starts_with('[')) {
    if (!text.ends_with(']')) return false;
    out.host = out.host.substr(1, out.host.size() - 2);
    in6_addr address{};
    std::array<char, INET6_ADDRSTRLEN> canonical{};
    if (::inet_pton(AF_INET6, out.host.c_str(), &address) != 1) return false;
    out.host = ::inet_ntop(AF_INET6, &address, canonical.data(), canonical.size());
    out.is_address = true;
    return true;
  }
  if (out.host.ends_with('.')) out.host.pop_back();
  in_addr address{};
  out.is_address = ::inet_pton(AF_INET, out.host.c_str(), &address) == 1;
  return is_host_name(out.host);
}

// Parses HOST or HOST:PORT.
std::optional<Authority> parse_authority(std::string_view text) {
  Authority found;
  const size_t colon = text.rfind(':');
  if (colon != std::string_view::npos && text.find(']', colon) == std::string_view::npos) {
    const std::string_view digits = text.substr(colon + 1);
    text = text.substr(0, colon);
    // The port after the colon may be empty.
    if (!digits.empty()) {
      uint16_t port = 0;
      const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), port);
      if (error != std::errc() || end != digits.data() + digits.size()) return std::nullopt;
      found.port = port;
    }
  }
  if (!read_host(text, found)) return std::nullopt;
  return found;
}

// Returns whether `origin` has the same host and port as the requested authority.
bool is_same_origin(std::string_view origin, Authority requested) {
  const bool is_https = origin.starts_with("https://");
  if (!is_https && !origin.starts_with("http://")) return false;  // This also rejects the origin "null".
  std::optional<Authority> page = parse_authority(origin.substr(is_https ? 8 : 7));
  if (!page) return false;
  // A missing port defaults to that of the origin's scheme, because a proxy may terminate TLS.
  const uint16_t by_default = is_https ? 443 : 80;
  page->port = page->port.value_or(by_default);
  requested.port = requested.port.value_or(by_default);
  return *page == requested;
}

// Shortens and sanitizes client input for an error message.
std::string sanitize(std::string_view text) {
  constexpr size_t kLongest = 100;
  std::string out(text.substr(0, kLongest));
  std::ranges::replace_if(out, [](char c) { return c < ' ' || c > '~'; }, '?');
  return text.size() > kLongest ? out + "..." : out;
}

}  // namespace

OriginGuard::OriginGuard(const std::vector<std::string>& hosts) {
  for (const std::string& host : hosts) {
    Authority known;
    if (read_host(host, known)) allowed_hosts_.push_back(std::move(known.host));
  }
}

std::optional<HttpResponse> OriginGuard::refusal(const HttpRequest& request) const {
  if (std::ranges::none_of(request.fields, [](const auto& field) { return is_from_browser(field.first); })) return {};
  const std::string why = find_violation(request);
  if (why.empty()) return {};
  REACHED(net_page_refused);
  return HttpResponse{.status = 403, .body = why + "\n"};
}

std::string OriginGuard::find_violation(const HttpRequest& request) const {
  const std::optional<Authority> requested = parse_authority(request.authority);
  if (!requested) {
    return fmt::format("a web page must name the server that it asks: '{}' is no host with or without a port",
                       sanitize(request.authority));
  }
  if (!requested->is_address && requested->host != "localhost" &&
      std::ranges::find(allowed_hosts_, requested->host) == allowed_hosts_.end()) {
    return fmt::format(
        "a web page asked for '{0}', which is not known as a name of this server: if it is one, or a proxy's in front "
        "of it, start the server with --allowed-hosts {0}",
        requested->host);
  }
  if (request.method == "GET" || request.method == "HEAD") return "";
  size_t origins = 0;
  for (const auto& [name, value] : request.fields) {
    const bool is_good = name == "origin"           ? ++origins == 1 && is_same_origin(value, *requested)
                         : name == "sec-fetch-site" ? value == "same-origin" || value == "none"
                                                    : true;
    if (is_good) continue;
    return fmt::format(
        "a web page of another server may change nothing here ({}: {}, asked for {}). A program should not send this "
        "header; a proxy in front must pass on the header Host",
        name == "origin" ? "Origin" : "Sec-Fetch-Site", sanitize(value), sanitize(request.authority));
  }
  return "";
}

Result<std::vector<std::string>> parse_hosts(std::string_view list) {
  std::vector<std::string> hosts;
  for (const std::string_view host : split_list(list)) {
    Authority known;
    if (!read_host(host, known)) {
      return fail(ErrorCode::kInvalidArgument,
                  "--allowed-hosts: '{}' is not the name of a host: omit the scheme, port and path", host);
    }
    hosts.push_back(std::move(known.host));
  }
  return hosts;
}

}  // namespace conclave::net
