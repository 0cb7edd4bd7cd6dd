// Registers the suites `node` and `node-damage`, and lets other suites run the same cluster with different clients.
#pragma once

#include "sim/node/node_server.h"
#include "sim/run/runner.h"
#include "sim/run/swarm.h"

namespace conclave::sim {

void add_node_suite();

struct NodeRunOptions {
  bool heals_all_nodes = false;  // heal every machine for the liveness phase, not just a quorum
  bool is_fault_free = false;    // inject no faults
};
[[nodiscard]] NodeKnobs draw_node_knobs(const SwarmParameters& parameters);
[[nodiscard]] RunResult run_node_cluster(RunContext& context, const SwarmParameters& parameters, const NodeKnobs& knobs,
                                         const NodeRunOptions& options);

}  // namespace conclave::sim
