// Warns about ports that other machines can use without a certificate. The warnings are repeated at each start, because
// the network can change even if the server's configuration does not.
#pragma once

#include "server/options.h"
#include "server/plan.h"

namespace conclave::server {

void warn_of_open_ports(const ServerOptions& options, const StartupPlan& plan);

}  // namespace conclave::server
