// Simulated clients that use etcd's lock recipe, like clientv3/concurrency: create a claim in a transaction, watch the
// preceding claim until it is deleted, check again, hold the lock, and release it. LockCheck verifies the results.
//
// A client relies on its lease for one TTL after sending its last acknowledged renewal. Some clients stop renewing but
// keep waiting; they must not be granted the lock.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/node/lock_check.h"
#include "sim/node/node_server.h"
#include "sim/run/runner.h"

namespace conclave::sim {

class NodeCluster;

class LockClients {
 public:
  // Requests are sent through `cluster`. All arguments must outlive this object.
  LockClients(World& world, NodeCluster& cluster, NodeCheck& check, const NodeKnobs& knobs, RunResult& result);
  ~LockClients();
  LockClients(const LockClients&) = delete;
  LockClients& operator=(const LockClients&) = delete;

  void start();
  // Stops new acquisitions. Holders release their locks, and waiters must get the lock or learn that their lease ended.
  void begin_liveness_phase();
  // Reconnects the clients whose server has left the cluster or no longer receives updates.
  void reconnect_stranded_clients();
  [[nodiscard]] std::string describe_pending_work() const;
  void count(RunResult& result) const;
  [[nodiscard]] LockCheck& check() { return lock_check_; }

 private:
  class Client;

  World& world_;
  NodeCluster& cluster_;
  NodeCheck& check_;
  const NodeKnobs& knobs_;
  RunResult& result_;
  LockCheck lock_check_;
  Random random_;
  bool in_liveness_phase_ = false;
  std::vector<std::unique_ptr<Client>> clients_;
};

}  // namespace conclave::sim
