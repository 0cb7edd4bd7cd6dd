// Registers the suites for sessions, locks, elections, groups, pools and queues.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_layers_suite();

enum class WorkloadFocus : uint8_t { kAll, kLocks, kGroups, kPools, kQueues };
void add_session_clients(NodeKnobs& knobs, Random& random, WorkloadFocus focus, bool is_fault_free);

}  // namespace conclave::sim
