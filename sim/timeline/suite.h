// Registers the suite `timeline`.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_timeline_suite();

void add_timeline(NodeKnobs& knobs, Random& random, bool has_faults);

}  // namespace conclave::sim
