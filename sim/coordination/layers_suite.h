// Registers the suites for sessions, locks, elections, groups, pools and queues.
#pragma once

namespace conclave::sim {

void add_layers_suite();

}  // namespace conclave::sim
