#include "server/ports/open_ports.h"

#include "server/log/log.h"
#include "server/ports/client_urls.h"

namespace conclave::server {

// A starting server does not know yet whether access control is enabled, so the warnings must be true in both cases.
void warn_of_open_ports(const ServerOptions& options, const StartupPlan& plan) {
  const auto warn = [](const char* port, std::string_view text) { log_warning("open_to_all", text, {{"port", port}}); };
  if (!is_loopback(options.client_listen.host)) {
    if (options.client_tls == net::TlsFiles()) {
      warn("client",
           "clients need no certificate, and whoever reaches --client-listen may read and write everything unless "
           "access control is enabled (`conclave auth init`). Passwords and tokens are not encrypted without "
           "--client-cert");
    } else if (options.client_tls.ca.empty()) {
      warn("client",
           "without --client-ca clients need no certificate, and whoever reaches --client-listen may read and write "
           "everything unless access control is enabled (`conclave auth init`)");
    }
  }
  if (!is_loopback(plan.peer_listen.host) && options.peer_tls == net::TlsFiles()) {
    warn("peer",
         "other servers need no certificate, and whoever reaches --peer-listen may read and write everything, even if "
         "access control is enabled");
  }
}

}  // namespace conclave::server
