// Registers the suite `all`. Each seed takes the faults of one suite, and a random subset of the workloads of all.
#pragma once

namespace conclave::sim {

void add_all_suite();

}  // namespace conclave::sim
