// Keeps an upgrade from becoming an outage. Earlier releases served some callers that this one refuses:
//
// - up to 0.7, anonymous ones on a port with TLS beyond loopback (plan.h);
// - up to 0.8, workloads while access control was disabled, and those whose CA is for another trust domain.
//
// If a cluster relied on that, its servers would turn those clients away one after the other, and each would look
// healthy. So such a server does not start, and its directory stays as the earlier release left it. A server with an
// empty directory can tell only after it has joined. It then stays unready, and sends its clients to the other servers.
//
// The empty files `access-checked` and `workloads-checked` say that nobody relies on the first and the second: a build
// that refuses those callers has founded or restored the cluster, or has passed the check. Builds that do not know the
// files ignore them.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"
#include "net/tls/workload_identity.h"
#include "server/data/data_directory.h"

namespace conclave::server {

// The settings of the client port that can turn an earlier release's clients away.
struct PortRules {
  bool needs_login = false;  // it is beyond loopback, has no --client-ca, and no flag has opened it
  bool has_client_ca = false;
  const net::WorkloadTrust* workloads = nullptr;  // null without --workload-ca

  // Without --client-ca, a workload is served or refused like any anonymous caller, as it was before.
  [[nodiscard]] bool workloads_need_access_control() const { return has_client_ca && workloads != nullptr; }
};

// For a server before it opens its directory. It writes nothing. Fails with kInvalidArgument if the cluster may have
// served clients that the port refuses. Any other problem is left to open_data_directory().
[[nodiscard]] Status check_no_clients_are_shut_out(const std::string& path, const PortRules& port);

// Returns whether the check has to wait until the server has caught up, because its directory does not show enough.
[[nodiscard]] bool is_access_check_deferred(const DataDirectory& directory, const PortRules& port);
// For a deferred check on a state without access control. Returns whether other servers may serve such clients.
[[nodiscard]] bool may_have_such_clients(const keyspace::Keyspace& keyspace, uint64_t feature_level,
                                         const PortRules& port);
// Says what the operator must do then.
[[nodiscard]] std::string_view step_for_shut_out_clients(const PortRules& port);

// For every server whose check is not deferred, once its directory is open.
[[nodiscard]] Status record_access_check(const DataDirectory& directory, const PortRules& port);
[[nodiscard]] Status record_access_check(env::Disk& disk);

}  // namespace conclave::server
