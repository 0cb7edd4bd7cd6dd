// An Endpoint is a server's address, with the TLS settings and credentials for connecting to it. The library and the
// command line read their settings with these functions, which follow clients/conformance/settings.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_name.h"
#include "base/error.h"
#include "net/client.h"
#include "net/tls/renewable_tls.h"
#include "net/tls/tls.h"

namespace conclave::net {

struct Credentials {
  std::string user;
  std::string password;
  std::string untrimmed_password{};  // tried after `password` is refused; empty unless a line end was dropped
  std::string password_file{};       // where `password` came from, if it can be read again
};

// Drops one final line end from the password, which a variable has if it was filled from a file.
[[nodiscard]] Credentials trim_password(Credentials credentials);

struct Endpoint {
  std::string host;
  uint16_t port = 0;
  std::optional<bool> wants_tls;                     // set if the address has an https:// or http:// prefix
  std::shared_ptr<RenewableTls> tls;                 // null for plaintext
  std::shared_ptr<const Credentials> credentials{};  // null for anonymous calls
  std::optional<ClusterName> cluster{};              // set if the server must belong to this cluster
  [[nodiscard]] std::string text() const;
  // The channel has neither the credentials nor the cluster's name yet.
  [[nodiscard]] std::unique_ptr<Channel> make_channel(Loop& loop) const;
};

// Parses a non-empty list of "HOST:PORT" or "HOST" entries, each with an optional http:// or https:// prefix, separated
// by commas or white space. It does not set `tls`. "unix:PATH" and "unix://PATH" yield the host "unix:PATH" and port 0,
// and never use TLS.
[[nodiscard]] Result<std::vector<Endpoint>> parse_endpoints(std::string_view list);
// Parses the list and loads the TLS files. Any file and any https:// mean TLS for all, and rule out http://.
[[nodiscard]] Result<std::vector<Endpoint>> load_endpoints(std::string_view list, const TlsFiles& files);
// Pins the endpoints to `cluster`, or to CONCLAVE_CLUSTER_ID if that is empty. Does nothing if both are empty.
[[nodiscard]] Status pin_cluster(std::vector<Endpoint>& endpoints, std::string_view cluster);
// Returns the value of an environment variable, which is empty if it is unset.
[[nodiscard]] std::string variable_value(const char* name);
// Returns CONCLAVE_ENDPOINTS, or the local server if that is blank.
[[nodiscard]] std::string default_endpoints();
// Reads CONCLAVE_LEARN_ADDRESSES.
[[nodiscard]] Result<bool> default_learn_addresses();

}  // namespace conclave::net
