#include "server/ports/client_ports.h"

#include <utility>

#include "api/cluster/members.h"
#include "base/reasons.h"
#include "server/log/log.h"
#include "server/ports/client_urls.h"
#include "server/ports/descriptors.h"

namespace conclave::server {
namespace {

// Probes connect one at a time, so the operations port needs few connections.
constexpr size_t kOpsConnectionsMax = 100;
constexpr const char* kOpsPortMessage = "this is the port of --ops-listen, which serves only health and metrics";

// Serves health and metrics, and nothing else.
class OpsService final : public net::Service {
 public:
  explicit OpsService(net::Service& delegate) : delegate_(delegate) {}
  std::unique_ptr<net::CallHandler> open(net::ServerCall& call) override {
    call.finish(net::as_etcd_error(
        call, {.code = net::grpc_code::kUnimplemented, .message = kOpsPortMessage, .reason = reason::kOpsPort}));
    return nullptr;
  }
  void on_http(const net::HttpRequest& request, std::function<void(net::HttpResponse)> answer) override {
    // The libraries would take 404 for an older server. After 503 they try their next endpoint, and report this text.
    if (request.target.starts_with("/v1/") || request.target.starts_with("/v3/")) {
      return answer({.status = 503, .body = std::string(kOpsPortMessage) + "\n"});
    }
    delegate_.on_http(request, std::move(answer));
  }

 private:
  net::Service& delegate_;
};

}  // namespace

Status ClientPorts::listen(net::Loop& loop, net::Service& service, std::shared_ptr<const net::TlsContext> tls,
                           std::function<bool(std::string_view)> is_member_name, net::OnTlsRefused on_tls_refused) {
  descriptors_max_ = raise_descriptor_limit();
  ASSIGN_OR_RETURN(server_, net::Server::listen(loop, service,
                                                {.address = options_.client_listen.host,
                                                 .port = options_.client_listen.port,
                                                 .is_member_name = std::move(is_member_name),
                                                 .connections_max = connection_limit_for(descriptors_max_),
                                                 .keep_alive = options_.keep_alive,
                                                 .browser_hosts = browser_hosts(),
                                                 .tls = std::move(tls),
                                                 .on_tls_refused = std::move(on_tls_refused),
                                                 .client_certificates = &certificates_}));
  if (options_.ops_listen) {
    ops_service_ = std::make_unique<OpsService>(service);
    ASSIGN_OR_RETURN(ops_server_, net::Server::listen(loop, *ops_service_,
                                                      {.address = options_.ops_listen->host,
                                                       .port = options_.ops_listen->port,
                                                       .connections_max = kOpsConnectionsMax,
                                                       .browser_hosts = browser_hosts()}));
  }
  admin_socket_.open(loop, service, options_.data);
  return {};
}

void ClientPorts::flush() {
  server_->flush();
  admin_socket_.flush();
  if (ops_server_) ops_server_->flush();
}

void ClientPorts::send_clients_away_if(bool is_stalled, Instant now) {
  // A client that lists this server beside the others comes back each time, which costs a handshake.
  constexpr Duration kInterval = std::chrono::seconds(3);
  if (!is_stalled || now < next_sending_away_at_) return;
  next_sending_away_at_ = now + kInterval;
  server_->ask_clients_to_reconnect();
}

void ClientPorts::drain() {
  server_->drain();
  admin_socket_.drain();
}

void ClientPorts::hang_up() {
  server_->hang_up();
  admin_socket_.hang_up();
}

std::vector<std::string> ClientPorts::advertised_urls() const {
  if (!plan_.client_urls.empty()) return plan_.client_urls;
  const std::string machine = machine_name();
  const ClientUrl found = default_client_url({.is_tls = options_.client_tls != net::TlsFiles(),
                                              .host = options_.client_listen.host,
                                              .port = server_->port(),
                                              .peer_host = plan_.is_guessed ? "" : plan_.self.host,
                                              .machine_name = machine});
  if (found.is_guessed) {
    log_warning("client_url_guessed",
                "--client-listen is a wildcard address, so the advertised client URL is a guess. Set it with "
                "--client-advertise",
                {{"url", found.url}});
  }
  return {found.url};
}

std::vector<std::string> ClientPorts::browser_hosts() const {
  std::vector<std::string> hosts = options_.allowed_hosts;
  hosts.push_back(options_.client_listen.host);
  for (const std::string& url : plan_.client_urls) {
    const auto address = net::parse_address(api::address_of_url(url).value_or(""));
    if (address) hosts.push_back(address->host);
  }
  return hosts;
}

}  // namespace conclave::server
