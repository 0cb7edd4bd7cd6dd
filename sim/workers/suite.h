// The suite `workers`: pools and queues beside workers that are broken, flapping, or slow to stop. Each seed runs one
// of the scenarios in scenarios.h. The suites `pools` and `queues` check safety under all other faults.
#pragma once

namespace conclave::sim {

void add_workers_suite();
// The suite `deploys` runs the scenarios in which the workers of a pool come and go.
void add_deploys_suite();

}  // namespace conclave::sim
