// The clients of the namespaces suite. Each team has a namespace, and a user who calls with a certificate.
// - "greedy" has limits, and keeps running into them, also with schedules and with transactions that delete.
// - "flood" has none, and sends bursts that are many times the window.
// - "quiet" makes one call at a time. No limit may refuse it, and it must overtake the bursts. Its leases have no
//   keys, and "flood" must never get one of them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "sim/namespaces/limits_check.h"
#include "sim/node/node_cluster.h"

namespace conclave::sim {

class Teams final : public Workload {
 public:
  // The window that the servers' namespaces must share.
  static constexpr size_t kWindowBytes = 4096;

  Teams(World& world, NodeCluster& cluster, bool is_fault_free, RunResult& result);
  // Sets up the namespaces and users, and then starts the load.
  void start() override { set_up(0); }
  // From now on the quiet team must complete a write through every server, while the other teams go on.
  void begin_liveness_phase() override;
  [[nodiscard]] std::string describe_pending_work() const override;
  [[nodiscard]] std::string check_at_end() override;

 private:
  struct Answer {
    net::GrpcStatus status;  // "unavailable" if the server is down or does not answer
    LogIndex applied;
  };
  using Done = std::function<void(const Answer&)>;

  // An empty `team` calls through the local socket. `done` runs exactly once.
  void call(size_t node, std::string_view team, std::string_view path, const NodeCluster::Request& request, Done done);
  void after(Duration mean, Callback callback);
  void set_up(size_t step);

  void run_greedy();
  void grow(size_t node, std::string_view path, const NodeCluster::Request& request, const keyspace::Usage& growth,
            uint64_t traded_key = 0);
  void trade(size_t node);
  void create_schedule(uint64_t number);
  void give_back(size_t node, std::string_view path, const NodeCluster::Request& request);
  void run_flood();
  void run_quiet();
  void reach_for(LeaseId lease);
  void check_not_starved(size_t node, uint64_t floods_before);

  World& world_;
  NodeCluster& cluster_;
  const bool is_fault_free_;
  RunResult& result_;
  Random random_;
  const keyspace::Usage limits_;
  const uint64_t write_rate_;
  LimitsCheck limits_check_;
  std::vector<uint64_t> flood_writes_done_;  // by server
  int64_t last_greedy_lease_ = 0;
  std::set<size_t> servers_awaiting_liveness_;
};

}  // namespace conclave::sim
