// Registers the suites `node` and `node-damage`, and lets other suites run the same cluster with different clients.
#pragma once

#include <functional>
#include <optional>

#include "sim/node/node_server.h"
#include "sim/run/runner.h"
#include "sim/run/swarm.h"

namespace conclave::sim {

class NodeCluster;

void add_node_suite();

inline constexpr Duration kWorkloadLivenessTimeout = std::chrono::seconds(300);

struct NodeRunOptions {
  bool heals_all_nodes = false;  // heal every machine for the liveness phase, not just a quorum
  bool is_fault_free = false;    // inject no faults
  Duration extra_liveness_time{};
  // This may be null. It runs before the servers start.
  std::function<void(World&, NodeCluster&)> prepare{};
};
[[nodiscard]] NodeKnobs draw_node_knobs(const SwarmParameters& parameters);
[[nodiscard]] RunResult run_node_cluster(RunContext& context, const SwarmParameters& parameters, const NodeKnobs& knobs,
                                         const NodeRunOptions& options);

// ---- For a suite that runs only the workloads of its knobs, on three to five voters ----
[[nodiscard]] SwarmParameters draw_workload_parameters(uint64_t seed);
// The nemesis seldom keeps a server away for so long that it needs a snapshot. `outage_of` names one that will be.
[[nodiscard]] RunResult run_workloads(RunContext& context, const SwarmParameters& parameters, NodeKnobs knobs,
                                      std::optional<size_t> outage_of = std::nullopt);

}  // namespace conclave::sim
