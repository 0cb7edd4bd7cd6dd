// Validates the server's options and resolves its addresses, without opening anything. The listen address and the
// advertised address differ behind a published port, a load balancer or a second network card.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "server/data/identity.h"
#include "server/options.h"

namespace conclave::server {

// What becomes of a client without its own certificate of --client-ca while access control is disabled. This depends on
// the port, and never on the client's address, because behind a proxy or a sidecar even strangers come from loopback.
enum class AnonymousClients : uint8_t {
  kLocal,            // served, because the port is on loopback and has no --client-ca
  kAllowed,          // served, by --allow-anonymous, or by --insecure-plaintext if the port has no TLS
  kRefused,          // and nobody has such a certificate, because there is no --client-ca
  kNeedCertificate,  // refused; only workloads and callers behind a proxy get past the handshake without one
};

struct StartupPlan {
  std::vector<JoinEntry> servers;  // the --join list sorted by name, or only this server
  JoinEntry self;                  // this server's advertised address; port 0 means the port it will listen on
  bool is_guessed = false;         // The advertised address is a guess, because the server listens on a wildcard.
  Address peer_listen;
  std::vector<std::string> client_urls;  // the value of --client-advertise; may be empty
  std::optional<ClusterId> cluster;      // the value of --cluster
  AnonymousClients anonymous_clients = AnonymousClients::kLocal;
  bool is_peer_port_open = false;  // it is beyond loopback and has no TLS

  [[nodiscard]] bool refuses_anonymous() const {
    return anonymous_clients == AnonymousClients::kRefused || anonymous_clients == AnonymousClients::kNeedCertificate;
  }
};

// Fails with kInvalidArgument.
[[nodiscard]] Result<StartupPlan> make_startup_plan(const ServerOptions& options);

}  // namespace conclave::server
