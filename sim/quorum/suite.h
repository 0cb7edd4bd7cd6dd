// Registers the suite `quorum`. Some voters have a lasting fault, most often a disk that hangs, and a careless operator
// removes, replaces and reboots servers. No fault begins after a step was asked for, so whenever the operator has done
// what the cluster allowed, a write must succeed.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_quorum_suite();

// `change` may be null.
[[nodiscard]] RunResult run_quorum_scenario(RunContext& context, const ChangeKnobs& change);

}  // namespace conclave::sim
