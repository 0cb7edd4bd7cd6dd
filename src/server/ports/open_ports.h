// Tells operators about the ports that a flag has opened to everybody, and about a client port that nobody can use.
#pragma once

#include "conclave/v1/cluster.pb.h"
#include "server/plan.h"

namespace conclave::server {

// The warnings are repeated at each start, because the network can change even if the configuration does not.
void warn_of_open_ports(const StartupPlan& plan);

// `lacks_access_control` must be false while the server does not know, as before it has caught up.
void describe_ports(const StartupPlan& plan, bool lacks_access_control, v1::ServerCondition& condition);

}  // namespace conclave::server
