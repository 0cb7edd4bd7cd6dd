// The warnings about ports that other machines can use without a certificate. They are given at each start, because the
// network around a server changes without it.
#pragma once

#include "server/plan.h"
#include "server/server.h"

namespace conclave::server {

void warn_of_open_ports(const ServerOptions& options, const StartupPlan& plan);

}  // namespace conclave::server
