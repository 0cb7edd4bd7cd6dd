#pragma once

namespace conclave::sim {

// Registers the suites "raft" (all faults), "raft-hostile" (a peer sends altered messages) and "raft-graphs" (every
// connectivity graph on four and five servers).
void add_raft_suites();
void add_raft_graphs_suite();

}  // namespace conclave::sim
