// Chooses the client URLs that this server publishes in its member record. Clients dial these URLs after listing the
// members (etcd's Sync), so they must work from other machines. They come from --client-advertise, or else from the
// listen address. For a wildcard address the server guesses, and logs the guess.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/error.h"

namespace conclave::server {

inline constexpr size_t kClientUrlsMax = 16;

// Returns whether `host` is "0.0.0.0" or "::", which clients cannot dial.
[[nodiscard]] bool is_wildcard(std::string_view host);

// Returns whether `host` is "localhost" or a loopback address without brackets.
[[nodiscard]] bool is_loopback(std::string_view host);

// Returns the host name, or an empty string if there is none.
[[nodiscard]] std::string machine_name();

// Parses a list such as "http://HOST:PORT,https://HOST:PORT" with at most kClientUrlsMax entries. An empty text yields
// an empty list. Fails with kInvalidArgument.
[[nodiscard]] Result<std::vector<std::string>> parse_client_urls(std::string_view text);

struct ClientUrl {
  std::string url;
  bool is_guessed = false;
};
struct ListeningAddress {
  bool is_tls = false;
  std::string_view host;
  uint16_t port = 0;
  std::string_view peer_host;     // where the other servers reach this one
  std::string_view machine_name;  // may be empty
};
// Returns the URL to publish without --client-advertise. A wildcard address is replaced by the peer host if other
// machines can reach that, and otherwise by the machine's name.
[[nodiscard]] ClientUrl default_client_url(const ListeningAddress& address);

}  // namespace conclave::server
