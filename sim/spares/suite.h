// Registers the suite `spares`: voters die, flap and are cut off, spares are slow, leaders change, and scripts reboot
// all machines with permits. check.h lists what must hold.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_spares_suite();

// `change` may be null.
[[nodiscard]] RunResult run_spares_scenario(RunContext& context, const ChangeKnobs& change);

// Adds spares and reboots with permits to a run of the nemesis, which needs four machines or more.
void add_spares(SwarmParameters& parameters, NodeKnobs& knobs, Random& random);

}  // namespace conclave::sim
