// Judges swaps and permits by what really happened to the machines, which the servers can only infer:
//   - The number of voters never changes, and no zone has two.
//   - Only a voter that has been in trouble for long is replaced, and not while it may stop as planned.
//   - Only a spare becomes a voter, and not while it may stop.
//   - Only a replaced voter is removed, after its long silence.
//   - A voter may stop only if a majority is left without it, without those that may stop too, and without those that
//     are down or whose disks hang.
// If an administrator changes the members too, only the last rule is checked.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "sim/node/node_cluster.h"

namespace conclave::sim {

class SparesCheck {
 public:
  struct Rules {
    size_t voters = 3;
    size_t replica = SIZE_MAX;  // the machine that was added as a plain replica
    Duration replace_after{};
    Duration planned_stop{};  // what the scripts ask for
    // The nemesis has faults that poll() cannot see, so beside it any voter may have been in trouble.
    bool knows_every_fault = false;
  };

  SparesCheck(World& world, NodeCluster& cluster, const Rules& rules, RunResult& result);

  // Looks at the machines, and at the configurations that are new since the last call.
  void poll();
  // Reports that the machine is slow, which poll() cannot see.
  void note_trouble(size_t node, Instant until);
  // A script was told that the machine may stop.
  void note_permit(size_t node, Instant asked_at);
  // The script has given its permit back.
  void note_permit_returned(size_t node) { machines_[node].permit_until.reset(); }

  [[nodiscard]] bool was_removed(size_t node) const { return machines_[node].was_removed; }
  [[nodiscard]] bool has_fixed_members() const { return knobs_.membership_per_thousand == 0; }

 private:
  struct CheckedLog {
    LogIndex index;
    Membership target;  // the configuration there, or its new half
  };
  struct MachineState {
    Instant troubled_until{};
    Instant last_healthy_at{};  // it had then been free of trouble for long enough to have caught up
    uint64_t incarnation = 0;
    Instant started_at{};
    Instant down_since = kNever;
    Instant hangs_since = kNever;  // its disk has completed no new call since then
    Instant hangs_until{};
    // Set from a permit until the machine is back. It is the earliest time at which the permit can be overdue.
    std::optional<Instant> permit_until;
    bool was_replaced = false;
    bool was_removed = false;
  };
  [[nodiscard]] bool is_connected(size_t node) const;
  void look_at(size_t node);
  void check_new_entries(const raft::Raft& leader);
  void check_change(const Membership& joint);
  void check_member(const Member& member);

  World& world_;
  NodeCluster& cluster_;
  const NodeKnobs& knobs_;
  const Rules rules_;
  RunResult& result_;
  std::vector<MachineState> machines_;
  std::map<Term, CheckedLog> checked_;
  Membership leaders_membership_;
  Instant membership_changed_at_{};
};

}  // namespace conclave::sim
