#include "server/ports/client_urls.h"

#include <unistd.h>

#include <algorithm>
#include <array>

#include <fmt/format.h>

#include "api/cluster/members.h"
#include "net/tcp/address.h"

namespace conclave::server {
bool is_loopback(std::string_view host) {
  // Check that the host is numeric, because a DNS name can also start with "127.".
  const bool is_address = host.find_first_not_of("0123456789.") == std::string_view::npos;
  return host == "localhost" || host == "::1" || (is_address && host.starts_with("127."));
}

bool is_wildcard(std::string_view host) {
  return host.empty() || host == "0.0.0.0" || host == "::" || host == "[::]" || host == "*";
}

std::string machine_name() {
  std::array<char, 256> name{};
  // gethostname() may omit the terminator when it truncates.
  if (::gethostname(name.data(), name.size() - 1) != 0) name.front() = 0;
  return name.data();
}

Result<std::vector<std::string>> parse_client_urls(std::string_view text) {
  std::vector<std::string> urls;
  for (const std::string_view item : net::split_list(text)) {
    const auto address = api::address_of_url(item);
    if (!address) {
      return fail(ErrorCode::kInvalidArgument, "--client-advertise: '{}' is not http://HOST:PORT or https://HOST:PORT",
                  item);
    }
    const std::string url = fmt::format("{}{}", item.substr(0, item.find("//") + 2), *address);
    if (is_wildcard(address->substr(0, address->rfind(':')))) {
      return fail(
          ErrorCode::kInvalidArgument,
          "--client-advertise: '{}' is a wildcard that clients cannot dial; use a host name or a specific address",
          url);
    }
    if (std::ranges::find(urls, url) != urls.end()) {
      return fail(ErrorCode::kInvalidArgument, "--client-advertise: '{}' is listed twice", url);
    }
    urls.push_back(url);
  }
  if (urls.size() > kClientUrlsMax) {
    return fail(ErrorCode::kInvalidArgument, "--client-advertise: {} URLs exceed the limit of {}", urls.size(),
                kClientUrlsMax);
  }
  return urls;
}

ClientUrl default_client_url(const ListeningAddress& address) {
  const auto url = [&](std::string_view host) {
    return fmt::format("{}://{}", address.is_tls ? "https" : "http",
                       net::Address{.host = std::string(host), .port = address.port}.text());
  };
  if (!is_wildcard(address.host)) return {.url = url(address.host)};
  const bool peers_reach_it = !is_wildcard(address.peer_host) && !is_loopback(address.peer_host);
  if (peers_reach_it) return {.url = url(address.peer_host), .is_guessed = true};
  return {.url = url(address.machine_name.empty() ? "127.0.0.1" : address.machine_name), .is_guessed = true};
}

}  // namespace conclave::server
