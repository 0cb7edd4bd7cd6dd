// Suites that test the simulator itself. `world` runs simple nodes that append to a log, keep a snapshot and ping each
// other, and checks the guarantees of the simulated disk and network. `canary` uses nodes that acknowledge before
// syncing, and must fail.
#pragma once

namespace conclave::sim {

void add_world_suites();

}  // namespace conclave::sim
