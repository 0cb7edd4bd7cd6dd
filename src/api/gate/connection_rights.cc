#include "api/gate/connection_rights.h"

#include <fmt/format.h>

#include "base/to_text.h"
#include "net/tls/workload_identity.h"

namespace conclave::api {

std::string_view why_shut_out(const net::ClientIdentity& identity) {
  if (identity.certificate == net::CertificateKind::kNone) {
    return "this server listens beyond loopback, where a caller needs a login or a certificate, and its cluster has no "
           "access control. On the server's machine, run `conclave auth init --endpoints unix:DATA_DIRECTORY/admin`. "
           "Or start the servers with --client-ca, or with --allow-anonymous to let everybody read and write";
  }
  if (identity.is_forwarded) {
    return "a caller behind a proxy needs a login, and this cluster has no access control. Add the users, and run "
           "`conclave auth init` directly at a server";
  }
  return "a workload's certificate only names a user, and this cluster has no access control. Add the workload as a "
         "user, and run `conclave auth init`, with a certificate of --client-ca or on a server's admin socket";
}

std::string why_certificate_is_no_user(const net::ClientIdentity& identity, const access::Rules& rules) {
  if (identity.certificate == net::CertificateKind::kNone) return {};
  if (identity.is_forwarded) return "a caller behind a proxy needs a login, because the certificate is the proxy's";
  if (identity.is_member) return "a server's certificate names no user";
  if (identity.certificate_name.empty()) return std::string(identity.why_no_name);
  if (rules.user(identity.certificate_name) != nullptr) return {};
  return fmt::format("the certificate names '{}', and there is no such user", to_text(identity.certificate_name));
}

std::vector<std::string> trust_domains_of_users(const access::Rules& rules) {
  std::vector<std::string> domains;
  // The users are sorted by name, so those of one domain are neighbours.
  for (const auto& [name, user] : rules.users()) {
    const std::string_view domain = net::trust_domain_of_workload(name);
    if (!domain.empty() && (domains.empty() || domains.back() != domain)) domains.emplace_back(domain);
  }
  return domains;
}

}  // namespace conclave::api
