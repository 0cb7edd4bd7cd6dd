// Tells operators about the ports that a flag has opened to everybody, about callers that the client port refuses for
// want of access control, and about credentials that are checked less than they seem to be.
#pragma once

#include "access/rules.h"
#include "api/gate/connection_rights.h"
#include "base/time.h"
#include "conclave/v1/cluster.pb.h"
#include "net/tls/workload_identity.h"
#include "server/plan.h"

namespace conclave::server {

// The warnings are repeated at each start, because the network can change even if the configuration does not.
void warn_of_open_ports(const StartupPlan& plan);

struct ClientAccess {
  Instant now;
  const access::Rules& rules;
  const api::MissingAccessControl& seen;
  const net::WorkloadTrust* workloads = nullptr;  // null without --workload-ca
};
// Only for a server that has caught up, because it may not have come to the users before.
void describe_client_port(const StartupPlan& plan, const ClientAccess& access, v1::ServerCondition& condition);

}  // namespace conclave::server
