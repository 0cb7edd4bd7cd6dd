// The session workload of one run: client processes (sim/coordination/session_process.h), the operators of sessions,
// pools and queues, and manual deletions of claims and sessions. The checkers in checks/ verify the results.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "sim/coordination/checks/layers_check.h"
#include "sim/coordination/group_watcher.h"
#include "sim/coordination/pool_operator.h"
#include "sim/coordination/queue_operator.h"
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
  // Finally the pools and queues are deleted.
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
  void run_operator_action();
  void check_delays();
  [[nodiscard]] std::optional<ServiceTime::Leader> sample_leader();
  [[nodiscard]] bool are_all_sessions_over() const;
  void close_if_idle();
  void delete_schedules();
  void delete_everything();
  [[nodiscard]] std::string describe_pending_assignments() const;

  ServiceTime service_time_;
  LayersCheck layers_check_;
  GroupCheck group_check_;
  PoolCheck pool_check_;
  QueueChecks queue_checks_;
  IdleCheck idle_check_;
  SessionContext context_;
  std::unique_ptr<HistoryLogger> history_logger_;  // set only in verbose runs
  std::vector<std::unique_ptr<SessionProcess>> processes_;
  std::vector<std::unique_ptr<GroupWatcher>> watchers_;
  SessionOperator operator_;
  PoolOperator pool_operator_;
  QueueOperator queue_operator_;
};

}  // namespace conclave::sim
