// What a caller gets from its connection, as opposed to its login. Two rules decide it:
//
// - A proxy's connection is never the caller's. A forwarded request gets nothing from its certificate or its socket.
// - Only a certificate of the clients' CA opens a cluster without access control. A workload's only names a user.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "access/rules.h"
#include "base/time.h"
#include "net/server.h"

namespace conclave::api {

[[nodiscard]] inline bool is_on_admin_socket(const net::ClientIdentity& identity) {
  return identity.is_local && !identity.is_forwarded;
}

// Returns whether the caller is served without access control, also on a port that refuses anonymous callers.
[[nodiscard]] inline bool opens_cluster(const net::ClientIdentity& identity) {
  return !identity.is_forwarded && (identity.is_local || identity.certificate == net::CertificateKind::kClient);
}

// A member's certificate names no user. Otherwise a server called "root" would get root's rights.
[[nodiscard]] inline std::string_view user_of_certificate(const net::ClientIdentity& identity) {
  return identity.is_forwarded || identity.is_member ? std::string_view() : identity.certificate_name;
}

// Says why a caller that does not open the cluster is refused, and what lets it in.
[[nodiscard]] std::string_view why_shut_out(const net::ClientIdentity& identity);
// Says why the certificate of a caller without a login gives it no user. Empty if it has a user or no certificate.
[[nodiscard]] std::string why_certificate_is_no_user(const net::ClientIdentity& identity, const access::Rules& rules);

// Returns the trust domains of the users that are workloads, each once.
[[nodiscard]] std::vector<std::string> trust_domains_of_users(const access::Rules& rules);

// The signs that clients expect access control, since it was last enabled. `doctor` reports them.
struct MissingAccessControl {
  std::optional<Instant> last_unchecked_login_at;
  std::string last_unchecked_login_from;
  std::optional<Instant> last_proxy_refused_at;
};

}  // namespace conclave::api
