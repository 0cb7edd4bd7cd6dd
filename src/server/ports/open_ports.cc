#include "server/ports/open_ports.h"

#include "server/log/log.h"

namespace conclave::server {

// A starting server does not know yet whether access control is enabled, so the warnings must be true in both cases.
void warn_of_open_ports(const StartupPlan& plan) {
  const auto warn = [](const char* port, std::string_view text) { log_warning("open_to_all", text, {{"port", port}}); };
  if (plan.anonymous_clients == AnonymousClients::kAllowed) {
    warn("client",
         "--allow-anonymous or --insecure-plaintext has opened --client-listen: whoever reaches it may read and write "
         "everything unless access control is enabled (`conclave auth init`)");
  }
  if (plan.is_peer_port_open) {
    warn("peer",
         "other servers need no certificate, and whoever reaches --peer-listen may read and write everything, even if "
         "access control is enabled");
  }
}

void describe_ports(const StartupPlan& plan, bool lacks_access_control, v1::ServerCondition& condition) {
  condition.set_is_client_port_open(lacks_access_control && plan.anonymous_clients == AnonymousClients::kAllowed);
  condition.set_refuses_all_clients(lacks_access_control && plan.anonymous_clients == AnonymousClients::kRefused);
  condition.set_is_peer_port_open(plan.is_peer_port_open);
}

}  // namespace conclave::server
