#include "server/ports/admin_socket.h"

#include <utility>

#include "server/log/log.h"

namespace conclave::server {
namespace {

// These connections use the descriptors that the client port leaves free (descriptors.h).
constexpr size_t kAdminConnectionsMax = 32;

}  // namespace

void AdminSocket::open(net::Loop& loop, net::Service& service, const std::string& directory) {
  auto server = net::Server::listen(loop, service,
                                    {.socket_path = directory + "/admin", .connections_max = kAdminConnectionsMax});
  if (!server) {
    log_warning("no_admin_socket",
                "the admin socket cannot be created, so this server runs without it until its next start",
                {{"error", server.error().message}});
    return;
  }
  server_ = std::move(*server);
}

}  // namespace conclave::server
