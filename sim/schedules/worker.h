// A worker of the schedules' queue. Each visit opens a session, takes a few tasks, and ends each in a random way.
#pragma once

#include <cstdint>

#include "conclave/v1/session.pb.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {

class VisitingWorker {
 public:
  VisitingWorker(World& world, NodeCluster& cluster)
      : world_(world), cluster_(cluster), random_(world.decisions().generator("schedules.worker")) {}

  // The session is never renewed, so it ends with whatever a fault has left to it.
  void visit();

 private:
  void take(v1::SessionIdentity identity);
  void finish(const v1::SessionIdentity& identity, const v1::OwnedItem& task);

  World& world_;
  NodeCluster& cluster_;
  Random random_;
};

}  // namespace conclave::sim
