// The checks that run before a server touches its data directory, so that a failed start leaves nothing behind.
#pragma once

#include <memory>
#include <vector>

#include "net/loop/loop.h"
#include "net/tcp/tcp.h"
#include "net/tls/tls.h"
#include "server/options.h"
#include "server/plan.h"

namespace conclave::server {

// A context is null if its port has no certificate.
struct TlsContexts {
  std::shared_ptr<const net::TlsContext> client;
  std::shared_ptr<const net::TlsContext> peer;
};
// Reads the certificates. If the server has peers, its peer certificate must name it. Safe to call from any thread.
[[nodiscard]] Result<TlsContexts> load_tls(const ServerOptions& options, bool has_peers);

using PortReservations = std::vector<std::unique_ptr<net::PortReservation>>;
// Fails if one of the server's ports is in use. The caller keeps the result until it listens on the ports.
[[nodiscard]] Result<PortReservations> reserve_ports(net::Loop& loop, const ServerOptions& options,
                                                     const StartupPlan& plan);

}  // namespace conclave::server
