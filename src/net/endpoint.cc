#include "net/endpoint.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"
#include "net/tcp/address.h"

namespace conclave::net {
namespace {

constexpr uint16_t kDefaultClientPort = 2379;
constexpr std::string_view kEndpointSeparators = " \t\r\n\v\f";

Result<Endpoint> parse_unix_endpoint(std::string_view text) {
  std::string_view path = text.substr(kUnixPrefix.size());
  if (path.starts_with("//")) path.remove_prefix(2);  // etcdctl accepts this form.
  if (path.empty()) return fail(ErrorCode::kInvalidArgument, "endpoint '{}' is not unix:PATH", text);
  return Endpoint{.host = fmt::format("{}{}", kUnixPrefix, path), .wants_tls = false};
}

Result<Endpoint> parse_tcp_endpoint(std::string_view text) {
  // The message leaves out the text, which may hold a password.
  if (text.contains('@')) return fail(ErrorCode::kInvalidArgument, "an endpoint cannot contain a user or password");
  std::string_view rest = text;
  std::optional<bool> wants_tls;
  if (in_lower_case(rest).starts_with("https://")) {
    wants_tls = true;
    rest.remove_prefix(8);
  } else if (in_lower_case(rest).starts_with("http://")) {
    wants_tls = false;
    rest.remove_prefix(7);
  }
  // URLs copied from a browser end with a slash.
  if (wants_tls && rest.ends_with('/')) rest.remove_suffix(1);
  // A number alone is a port whose host was forgotten.
  const bool lacks_port =
      rest.ends_with(']') || (!rest.contains(':') && rest.find_first_not_of("0123456789") != std::string_view::npos);
  auto address = parse_address(lacks_port ? fmt::format("{}:{}", rest, kDefaultClientPort) : std::string(rest));
  if (!address) {
    return fail(ErrorCode::kInvalidArgument, "endpoint '{}' is not HOST:PORT{}", text,
                std::ranges::count(rest, ':') > 1 ? "; an IPv6 address needs brackets" : "");
  }
  return Endpoint{.host = std::move(address->host), .port = address->port, .wants_tls = wants_tls};
}

}  // namespace

std::string Endpoint::text() const {
  return Address{.host = host, .port = port}.text();
}

Credentials trim_password(Credentials credentials) {
  std::string& password = credentials.password;
  const size_t line_end = password.ends_with("\r\n") ? 2 : 1;
  if (password.ends_with('\n') && password.size() > line_end) {
    credentials.untrimmed_password = password;
    password.resize(password.size() - line_end);
  }
  return credentials;
}

Result<std::vector<Endpoint>> parse_endpoints(std::string_view list) {
  std::vector<Endpoint> endpoints;
  for (std::string_view rest : split_list(list)) {
    while (!rest.empty()) {
      const std::string_view word = rest.substr(0, rest.find_first_of(kEndpointSeparators));
      // "unix:2379" is a port of the host that is called unix. A path may have spaces, so only a comma ends it.
      const bool is_path = word.starts_with(kUnixPrefix) && !parse_address(word);
      ASSIGN_OR_RETURN(Endpoint endpoint, is_path ? parse_unix_endpoint(rest) : parse_tcp_endpoint(word));
      endpoints.push_back(std::move(endpoint));
      if (is_path) break;
      rest.remove_prefix(std::min(rest.find_first_not_of(kEndpointSeparators, word.size()), rest.size()));
    }
  }
  if (endpoints.empty()) return fail(ErrorCode::kInvalidArgument, "the list of endpoints is empty: HOST:PORT,...");
  return endpoints;
}

Result<std::vector<Endpoint>> load_endpoints(std::string_view list, const TlsFiles& files) {
  ASSIGN_OR_RETURN(std::vector<Endpoint> endpoints, parse_endpoints(list));
  const auto asks_for_tls = [](const Endpoint& endpoint) { return endpoint.wants_tls.value_or(false); };
  if (files == TlsFiles() && std::ranges::none_of(endpoints, asks_for_tls)) return endpoints;
  std::shared_ptr<RenewableTls> tls;
  for (Endpoint& endpoint : endpoints) {
    if (endpoint.host.starts_with(kUnixPrefix)) continue;
    if (!endpoint.wants_tls.value_or(true)) {
      return fail(ErrorCode::kInvalidArgument,
                  "the endpoint http://{} asks for plain text, but a certificate or another endpoint asks for TLS",
                  endpoint.text());
    }
    if (!tls) {
      ASSIGN_OR_RETURN(tls, RenewableTls::load(files, {std::string(kChannelProtocol)}));
    }
    endpoint.tls = tls;
  }
  return endpoints;
}

std::string variable_value(const char* name) {
  const char* const value = std::getenv(name);  // NOLINT(concurrency-mt-unsafe): it is only read
  return value == nullptr ? "" : value;
}

std::string default_endpoints() {
  const std::string list = variable_value("CONCLAVE_ENDPOINTS");
  return trimmed(list).empty() ? fmt::format("127.0.0.1:{}", kDefaultClientPort) : list;
}

Result<bool> default_learn_addresses() {
  const std::string value = in_lower_case(trimmed(variable_value("CONCLAVE_LEARN_ADDRESSES")));
  if (value.empty() || value == "on" || value == "true" || value == "1" || value == "yes") return true;
  if (value == "off" || value == "false" || value == "0" || value == "no") return false;
  return fail(ErrorCode::kInvalidArgument, "CONCLAVE_LEARN_ADDRESSES must be on or off");
}

Status pin_cluster(std::vector<Endpoint>& endpoints, std::string_view cluster) {
  const std::string text = cluster.empty() ? variable_value("CONCLAVE_CLUSTER_ID") : std::string(cluster);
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
