// An Endpoint is a server's address, with the TLS settings and credentials for connecting to it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "base/cluster_name.h"
#include "base/error.h"
#include "net/tls/tls.h"

namespace conclave::net {

struct Credentials {
  std::string user;
  std::string password;
};

struct Endpoint {
  std::string host;
  uint16_t port = 0;
  std::optional<bool> wants_tls;                     // set if the address has an https:// or http:// prefix
  std::shared_ptr<const TlsContext> tls;             // null for plaintext
  std::shared_ptr<const Credentials> credentials{};  // null for anonymous calls
  std::optional<ClusterName> cluster{};              // set if the server must belong to this cluster
  [[nodiscard]] std::string text() const;
};

// Parses a non-empty list of "HOST:PORT" entries, each with an optional http:// or https:// prefix. It does not set
// `tls`. "unix:PATH" and "unix://PATH" yield the host "unix:PATH" and port 0, and never use TLS.
[[nodiscard]] Result<std::vector<Endpoint>> parse_endpoints(std::string_view list);
// Parses the list and loads the TLS files. Endpoints without a scheme use TLS if any file is given.
[[nodiscard]] Result<std::vector<Endpoint>> load_endpoints(std::string_view list, const TlsFiles& files);
// Pins the endpoints to `cluster`, or to CONCLAVE_CLUSTER_ID if that is empty. Does nothing if both are empty.
[[nodiscard]] Status pin_cluster(std::vector<Endpoint>& endpoints, std::string_view cluster);

}  // namespace conclave::net
