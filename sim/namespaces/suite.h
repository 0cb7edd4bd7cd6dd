// The suite "namespaces": three teams share a cluster, and two of them do their worst.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_namespaces_suite();

void add_teams(NodeKnobs& knobs, bool is_fault_free);

}  // namespace conclave::sim
