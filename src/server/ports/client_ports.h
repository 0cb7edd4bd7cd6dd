// ClientPorts owns the listeners that serve clients: the client port, the admin socket and the optional port for health
// checks and metrics. It is used on the loop's thread.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "net/server.h"
#include "server/options.h"
#include "server/plan.h"
#include "server/ports/admin_socket.h"

namespace conclave::server {

class ClientPorts {
 public:
  // `options` and `plan` must outlive this object.
  ClientPorts(const ServerOptions& options, const StartupPlan& plan) : options_(options), plan_(plan) {}

  // Must succeed before any other function is called. For the last three arguments see net::ServerOptions.
  [[nodiscard]] Status listen(net::Loop& loop, net::Service& service, std::shared_ptr<const net::TlsContext> tls,
                              std::function<bool(std::string_view)> is_member_name, net::OnTlsRefused on_tls_refused);

  [[nodiscard]] net::Server& client_port() const { return *server_; }
  [[nodiscard]] net::ClientCertificates& certificates() { return certificates_; }
  [[nodiscard]] uint64_t descriptors_max() const { return descriptors_max_; }
  [[nodiscard]] std::vector<std::string> advertised_urls() const;
  void flush();
  // Call this regularly. A client behind a load balancer reaches another server only on a new connection, and a stalled
  // server may be chosen again. So it keeps asking its clients to reconnect.
  void send_clients_away_if(bool is_stalled, Instant now);

  // The next three functions skip the health check port, which keeps serving until the process exits.
  void drain();
  void hang_up();
  [[nodiscard]] size_t connections() const { return server_->connections() + admin_socket_.connections(); }

 private:
  // Returns the host names under which browsers may reach this server.
  [[nodiscard]] std::vector<std::string> browser_hosts() const;

  const ServerOptions& options_;
  const StartupPlan& plan_;
  uint64_t descriptors_max_ = 0;
  Instant next_sending_away_at_{};
  net::ClientCertificates certificates_;
  std::unique_ptr<net::Server> server_;
  AdminSocket admin_socket_;
  std::unique_ptr<net::Service> ops_service_;
  std::unique_ptr<net::Server> ops_server_;  // null without --ops-listen
};

}  // namespace conclave::server
