// A simulated client that watches a group. It moves between servers, resumes or starts over, and sometimes stops
// reading. GroupCheck verifies what it receives.
#pragma once

#include <string>

#include "base/random.h"
#include "sim/coordination/checks/group_check.h"
#include "sim/world/world.h"

namespace conclave::sim {

class NodeCluster;

class GroupWatcher {
 public:
  GroupWatcher(World& world, NodeCluster& cluster, GroupCheck& check, Random random, std::string group);

  void start();
  void begin_liveness_phase();
  void switch_server();
  [[nodiscard]] size_t server() const { return server_; }
  [[nodiscard]] std::string describe_lag() const { return check_.describe_lag(state_); }

 private:
  void connect();
  void schedule_fault();

  World& world_;
  NodeCluster& cluster_;
  GroupCheck& check_;
  Random random_;
  GroupCheck::Watcher state_;
  size_t server_ = SIZE_MAX;
  uint64_t call_ = 0;  // the id of the watch, or zero
  bool is_connecting_ = false;
  bool faults_stopped_ = false;
};

}  // namespace conclave::sim
