// Counts how often one feature has acted while another was at work. Running both in one seed does not show that.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "sim/node/node_cluster.h"

namespace conclave::sim {

class Meetings final : public Workload, private NodeCheck::Observer {
 public:
  Meetings(World& world, NodeCluster& cluster, RunResult& result);
  // Returns the names of its counts.
  [[nodiscard]] static std::vector<std::string> names();

 private:
  void on_command(const NodeCheck::AppliedCommand& command) override;
  void on_event(int64_t revision, const NodeCheck::Event& event) override;
  void on_lease_ended(LeaseId /*lease*/, bool /*expired*/) override {}
  void on_put(const std::string& key);

  World& world_;
  NodeCluster& cluster_;
  RunResult& result_;
};

}  // namespace conclave::sim
