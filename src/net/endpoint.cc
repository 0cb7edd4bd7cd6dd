#include "net/endpoint.h"

#include <cstdlib>
#include <utility>

#include <fmt/format.h>

#include "net/client.h"
#include "net/tcp/address.h"

namespace conclave::net {
namespace {

Result<Endpoint> parse_unix_endpoint(std::string_view text) {
  std::string_view path = text.substr(kUnixPrefix.size());
  if (path.starts_with("//")) path.remove_prefix(2);  // etcdctl accepts this form.
  if (path.empty()) return fail(ErrorCode::kInvalidArgument, "endpoint '{}' is not unix:PATH", text);
  return Endpoint{.host = fmt::format("{}{}", kUnixPrefix, path), .wants_tls = false};
}

Result<Endpoint> parse_endpoint(std::string_view text) {
  // "unix:2379" is a port of the host that is called unix.
  if (text.starts_with(kUnixPrefix) && !parse_address(text)) return parse_unix_endpoint(text);
  std::string_view rest = text;
  std::optional<bool> wants_tls;
  if (rest.starts_with("https://")) {
    wants_tls = true;
    rest.remove_prefix(8);
  } else if (rest.starts_with("http://")) {
    wants_tls = false;
    rest.remove_prefix(7);
  }
  // URLs copied from a browser end with a slash.
  if (wants_tls && rest.ends_with('/')) rest.remove_suffix(1);
  auto address = parse_address(rest);
  if (!address) return fail(ErrorCode::kInvalidArgument, "endpoint {}", address.error().message);
  return Endpoint{.host = std::move(address->host), .port = address->port, .wants_tls = wants_tls};
}

}  // namespace

std::string Endpoint::text() const {
  return Address{.host = host, .port = port}.text();
}

Result<std::vector<Endpoint>> parse_endpoints(std::string_view list) {
  std::vector<Endpoint> endpoints;
  for (const std::string_view item : split_list(list)) {
    ASSIGN_OR_RETURN(Endpoint endpoint, parse_endpoint(item));
    endpoints.push_back(std::move(endpoint));
  }
  if (endpoints.empty()) return fail(ErrorCode::kInvalidArgument, "'{}' names no endpoint: HOST:PORT,...", list);
  return endpoints;
}

Result<std::vector<Endpoint>> load_endpoints(std::string_view list, const TlsFiles& files) {
  ASSIGN_OR_RETURN(std::vector<Endpoint> endpoints, parse_endpoints(list));
  const bool by_default = files != TlsFiles();
  std::shared_ptr<const TlsContext> tls;
  for (Endpoint& endpoint : endpoints) {
    if (!endpoint.wants_tls.value_or(by_default)) continue;
    if (!tls) {
      ASSIGN_OR_RETURN(tls, TlsContext::load(TlsRole::kClient, files, {std::string(kChannelProtocol)}));
    }
    endpoint.tls = tls;
  }
  return endpoints;
}

Status pin_cluster(std::vector<Endpoint>& endpoints, std::string_view cluster) {
  const char* const variable = std::getenv("CONCLAVE_CLUSTER_ID");  // NOLINT(concurrency-mt-unsafe): it is only read
  const std::string_view text = cluster.empty() && variable != nullptr ? variable : cluster;
  if (text.empty()) return {};
  const std::optional<ClusterName> name = ClusterName::parse(text);
  if (!name) {
    return fail(ErrorCode::kInvalidArgument, "{} must be a cluster's id in hexadecimal, as `conclave status` shows it",
                cluster.empty() ? "CONCLAVE_CLUSTER_ID" : "cluster_id");
  }
  for (Endpoint& endpoint : endpoints) endpoint.cluster = name;
  return {};
}

}  // namespace conclave::net
