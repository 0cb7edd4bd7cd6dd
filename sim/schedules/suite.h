// Registers the suite `schedules`.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_schedules_suite();

void add_schedules(NodeKnobs& knobs, bool is_fault_free);

}  // namespace conclave::sim
