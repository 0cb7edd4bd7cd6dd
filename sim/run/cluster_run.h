// The parts of a run that are the same for RaftCluster and NodeCluster.
#pragma once

#include <chrono>
#include <cstdio>
#include <string>
#include <vector>

#include <fmt/format.h>

#include "sim/run/runner.h"

namespace conclave::sim {

// The one-way delay between a client and its server.
inline constexpr Duration kClientDelay = std::chrono::microseconds(100);
inline constexpr Duration kMeanAdminInterval = std::chrono::milliseconds(500);
// A client's backoff stops growing after this many consecutive rejections.
inline constexpr int kBackoffStepsMax = 6;
// The number of operations that each client must complete in the liveness phase.
inline constexpr uint64_t kLivenessOperations = 2;

// Connects the safety and liveness phases to `cluster`, which must outlive the result.
template <class Cluster>
RunPhases make_phases(Cluster& cluster, const SwarmParameters& parameters, Duration safety_duration,
                      Duration liveness_timeout) {
  RunPhases phases{
      .safety_duration = safety_duration,
      .liveness_timeout = liveness_timeout,
      .violation = [&cluster] { return cluster.check().violation(); },
      .on_healed = [&cluster](const std::vector<bool>& healed) { cluster.begin_liveness_phase(healed); },
      .describe_stall = [&cluster] { return cluster.why_not_converged(); },
      .choose_machines_to_heal = [&cluster] { return cluster.choose_machines_to_heal(); },
      .should_stop_early = [&cluster] { return cluster.check().has_silent_loss(); },
  };
  // Liveness cannot be required if a majority may lose data.
  if (parameters.is_damage_bounded) phases.has_converged = [&cluster] { return cluster.why_not_converged().empty(); };
  return phases;
}

inline void count_silent_loss(const SwarmParameters& parameters, RunResult& result) {
  ++result.counts[parameters.is_damage_bounded ? "runs ended by a loss nobody could see (bounded)"
                                               : "runs ended by a loss nobody could see (unbounded)"];
}

// Checks the clients' history unless the run has already failed. A verbose run also prints each server's final state.
template <class Cluster>
void finish_run(Cluster& cluster, const World& world, const RunContext& context, RunResult& result) {
  if (!has_enough_load(result)) ++result.counts["runs with less load than a run should have"];
  if (result.verdict == Verdict::kOk) {
    result.message = cluster.check_history();
    if (!result.message.empty()) result.verdict = Verdict::kSafety;
  }
  if (!context.verbose) return;
  for (size_t node = 0; node < world.size(); ++node) {
    const auto* server = cluster.server(node);
    fmt::print(stderr, "{}\n", server == nullptr ? fmt::format("machine {} is down", node) : server->describe());
  }
}

}  // namespace conclave::sim
