// The session workload of one run: client processes (sim/coordination/session_process.h), an operator
// (sim/coordination/session_operator.h), and manual deletions of claims and sessions. LayersCheck verifies the results.
#pragma once

#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/coordination/checks/layers_check.h"
#include "sim/coordination/group_watcher.h"
#include "sim/coordination/session_operator.h"
#include "sim/coordination/session_process.h"
#include "sim/node/node_server.h"
#include "sim/run/runner.h"

namespace conclave::sim {

class NodeCluster;

class SessionClients {
 public:
  // Requests are sent through `cluster`. All arguments must outlive this object.
  SessionClients(World& world, NodeCluster& cluster, NodeCheck& check, LockCheck& etcd_lock_check,
                 const NodeKnobs& knobs, RunResult& result);
  ~SessionClients();
  SessionClients(const SessionClients&) = delete;
  SessionClients& operator=(const SessionClients&) = delete;

  void start();
  // Stops client faults. Pending operations must complete, each session acquires one more lock, and then all close.
  void begin_liveness_phase();
  // Reconnects the clients whose server has left the cluster or no longer receives updates.
  void reconnect_stranded_clients();
  [[nodiscard]] std::string describe_pending_work() const;
  void count(RunResult& result) const;

 private:
  class HistoryLogger;

  // Returns a random session that has not ended, or null.
  [[nodiscard]] SessionOwner* draw_owner();
  void delete_claim_or_session();
  // Randomly creates and deletes pools and items, moves items and drains workers.
  void mutate_pools();
  void create_pool(size_t node, const std::string& pool);
  // Randomly puts, overwrites and deletes tasks, and retries failed ones.
  void mutate_queues();
  void run_operator_action();
  void close_if_idle();
  [[nodiscard]] std::string describe_pool_activity() const;

  LayersCheck layers_check_;
  GroupCheck group_check_;
  PoolCheck pool_check_;
  QueueCheck queue_check_;
  SessionContext context_;
  std::unique_ptr<HistoryLogger> history_logger_;  // set only in verbose runs
  std::vector<std::unique_ptr<SessionProcess>> processes_;
  std::vector<std::unique_ptr<GroupWatcher>> watchers_;
  SessionOperator operator_;
};

}  // namespace conclave::sim
