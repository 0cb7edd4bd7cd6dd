// Adds the machines outside the first configuration as spares, and runs a script on every machine that reboots it with
// a permit. Once the cluster is healed, each machine reboots once more, and the cluster must regain its full strength.
#pragma once

#include <string>
#include <vector>

#include "sim/node/node_cluster.h"
#include "sim/spares/check.h"

namespace conclave::sim {

class SparesOperator final : public Workload {
 public:
  SparesOperator(World& world, NodeCluster& cluster, const SparesCheck::Rules& rules, RunResult& result);

  void start() override;
  void begin_liveness_phase() override;
  [[nodiscard]] std::string describe_pending_work() const override;

  // Stops the machine, and starts it after `downtime` unless something else has.
  void stop(size_t node, CrashMode mode, Duration downtime);
  [[nodiscard]] bool is_set_up() const { return is_set_up_; }
  [[nodiscard]] SparesCheck& check() { return check_; }

 private:
  struct Script {
    bool waits_for_healing = false;
    bool has_rebooted_since_healing = false;
  };

  void after(Duration delay, Callback step);
  void poll();
  // Calls `done` once, with an unknown outcome if no answer comes in time.
  void call(std::string_view path, const NodeCluster::Request& request, Duration timeout, NodeCluster::Done done);
  void set_replace_after();
  void add_member(size_t node);
  void ask(size_t node);
  void cancel_permit(size_t node);
  void use_permit(size_t node);
  [[nodiscard]] const char* what_is_wrong_with(const Member& member, const node::Replica& leader) const;

  World& world_;
  NodeCluster& cluster_;
  const SparesCheck::Rules rules_;
  RunResult& result_;
  Random random_;
  SparesCheck check_;
  std::vector<Script> scripts_;
  bool is_set_up_ = false;
  bool is_healed_ = false;
};

}  // namespace conclave::sim
