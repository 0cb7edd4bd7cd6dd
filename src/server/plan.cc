#include "server/plan.h"

#include <algorithm>
#include <charconv>

#include "base/ascii.h"
#include "server/ports/client_urls.h"

namespace conclave::server {
namespace {

// Returns whether `text` has the form MAJOR.MINOR.PATCH.
bool is_version(std::string_view text) {
  return std::ranges::count(text, '.') == 2 && text.find("..") == std::string_view::npos && text.front() != '.' &&
         text.back() != '.' && text.find_first_not_of("0123456789.") == std::string_view::npos;
}

Result<ClusterId> parse_cluster(std::string_view text) {
  uint64_t number = 0;
  const char* const end = text.data() + text.size();
  const auto parsed = std::from_chars(text.data(), end, number, 16);
  if (parsed.ec == std::errc() && parsed.ptr == end && number != 0) return ClusterId(number);
  return fail(ErrorCode::kInvalidArgument,
              "'{}' is not a cluster id: expected 16 hex digits, as printed by `conclave init`", text);
}

Result<AnonymousClients> anonymous_clients_of(const ServerOptions& options) {
  if (!options.client_tls.ca.empty()) return AnonymousClients::kNeedCertificate;
  if (is_loopback(options.client_listen.host)) return AnonymousClients::kLocal;
  // Here --insecure-plaintext may be meant for the peer port, so it opens nothing.
  if (options.client_tls != net::TlsFiles())
    return options.allow_anonymous ? AnonymousClients::kAllowed : AnonymousClients::kRefused;
  if (options.insecure_plaintext) return AnonymousClients::kAllowed;
  return fail(ErrorCode::kInvalidArgument,
              "the client port {} is beyond loopback, so it needs --client-cert and --client-key (`conclave cert` "
              "creates them), and its clients need a login or a certificate from --client-ca. With "
              "--insecure-plaintext instead, passwords are not encrypted, and anybody who reaches that port may read "
              "and write everything unless access control is enabled",
              options.client_listen.text());
}

}  // namespace

Result<Address> parse_address(std::string_view text) {
  const std::string_view address = trimmed(text);
  const size_t colon = address.ends_with(']') ? std::string_view::npos : address.rfind(':');
  const std::string_view digits = colon == std::string_view::npos ? address : address.substr(colon + 1);
  uint16_t port = 0;
  const auto parsed = std::from_chars(digits.data(), digits.data() + digits.size(), port);
  if (digits.empty() || parsed.ec != std::errc() || parsed.ptr != digits.data() + digits.size()) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not HOST:PORT", text);
  }
  Address listens{.port = port};
  if (colon != std::string_view::npos && colon > 0) {
    auto host = net::parse_host(address.substr(0, colon));
    if (!host) return fail(ErrorCode::kInvalidArgument, "'{}' is not HOST:PORT: {}", text, host.error().message);
    listens.host = std::move(*host);
  }
  return listens;
}

Result<StartupPlan> make_startup_plan(const ServerOptions& options) {
  if (options.name.empty() || options.name.find_first_of(" \n,=") != std::string::npos) {
    return fail(ErrorCode::kInvalidArgument,
                "'{}' cannot be a server's name: it must be one word without a comma or '='", options.name);
  }
  if (!is_version(options.etcd_version)) {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not a version such as 3.6.0", options.etcd_version);
  }
  if (options.watch_progress_interval > Duration::zero() &&
      options.watch_progress_interval < kWatchProgressIntervalMin) {
    return fail(ErrorCode::kInvalidArgument,
                "--watch-progress-notify-interval must be at least 100ms, or 0s to disable it");
  }
  StartupPlan plan;
  if (!options.cluster.empty()) {
    ASSIGN_OR_RETURN(plan.cluster, parse_cluster(options.cluster));
    if (options.join.empty()) {
      return fail(ErrorCode::kInvalidArgument, "--cluster needs --join, listing the cluster's servers and this one");
    }
  }
  ASSIGN_OR_RETURN(plan.client_urls, parse_client_urls(options.client_advertise));
  ASSIGN_OR_RETURN(plan.servers, parse_join(options.join));
  if (plan.servers.empty()) {
    plan.peer_listen = options.peer_listen.value_or(Address{.port = kPeerPortDefault});
    plan.is_guessed = is_wildcard(plan.peer_listen.host);
    std::string host = plan.is_guessed ? machine_name() : plan.peer_listen.host;
    plan.self = {
        .name = options.name, .host = host.empty() ? "127.0.0.1" : std::move(host), .port = plan.peer_listen.port};
    plan.servers.push_back(plan.self);
  } else {
    const auto own = std::ranges::find(plan.servers, options.name, &JoinEntry::name);
    if (own == plan.servers.end()) {
      return fail(ErrorCode::kInvalidArgument, "--join does not name this server, '{}'", options.name);
    }
    plan.self = *own;
    plan.peer_listen = options.peer_listen.value_or(Address{.host = own->host, .port = own->port});
  }
  ASSIGN_OR_RETURN(plan.anonymous_clients, anonymous_clients_of(options));
  plan.is_peer_port_open = !is_loopback(plan.peer_listen.host) && options.peer_tls == net::TlsFiles();
  if (plan.is_peer_port_open && !options.insecure_plaintext) {
    return fail(ErrorCode::kInvalidArgument,
                "the peer port {} is beyond loopback, so it needs --peer-cert, --peer-key and --peer-ca (`conclave "
                "cert` creates them). With --insecure-plaintext instead, anybody who reaches that port may read and "
                "write everything, even if access control is enabled",
                plan.peer_listen.text());
  }
  return plan;
}

}  // namespace conclave::server
