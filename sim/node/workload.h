// Further clients or operators of a NodeCluster, with their checkers. Any suite can add any of them, through
// NodeKnobs::workloads.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "sim/run/runner.h"

namespace conclave::sim {

class NodeCluster;

class Workload {
 public:
  virtual ~Workload() = default;

  virtual void start() {}
  virtual void begin_liveness_phase() {}
  // Returns "" once the workload has made the progress that a healed cluster owes it.
  [[nodiscard]] virtual std::string describe_pending_work() const { return {}; }
  // Returns a violation, or "". This may advance simulated time.
  [[nodiscard]] virtual std::string check_at_end() { return {}; }
};

// This runs before the servers start.
using WorkloadFactory = std::function<std::unique_ptr<Workload>(World&, NodeCluster&, RunResult&)>;

template <class Kind, class... Arguments>
[[nodiscard]] WorkloadFactory workload(Arguments... arguments) {
  return [=](World& world, NodeCluster& cluster, RunResult& result) {
    return std::make_unique<Kind>(world, cluster, arguments..., result);
  };
}

}  // namespace conclave::sim
