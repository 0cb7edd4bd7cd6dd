// Judges swaps and permits by what really happened to the machines, which the servers can only infer:
//   - The number of voters never changes, and no zone has two.
//   - Only a voter that has been in trouble for long is replaced, and not while it may stop as planned.
//   - Only a spare becomes a voter, and not while it may stop.
//   - Only a replaced voter is removed, after its long silence.
//   - A voter may stop only if a majority is left without it, without those that may stop too, and without the dead.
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
  };

  SparesCheck(World& world, NodeCluster& cluster, const NodeKnobs& knobs, const Rules& rules, RunResult& result);

  // Looks at the machines, and at the configurations that are new since the last call.
  void poll();
  // Reports that the machine is slow, which poll() cannot see.
  void note_trouble(size_t node, Instant until);
  // A script was told that the machine may stop. It had asked at `asked_at`, for a stop of `duration`.
  void note_permit(size_t node, Instant asked_at, Duration duration);
  // The script has given its permit back.
  void note_permit_returned(size_t node) { machines_[node].permit_until.reset(); }
  // Call these for every stop and start. `is_planned` means that a script stops the machine.
  void note_stop(size_t node, bool is_planned);
  void note_start(size_t node);

  [[nodiscard]] bool was_removed(size_t node) const { return machines_[node].was_removed; }

 private:
  struct CheckedLog {
    LogIndex index;
    Membership target;  // the configuration there, or its new half
  };
  struct MachineState {
    Instant troubled_until{};
    Instant last_healthy_at{};  // it had then been free of trouble for long enough to have caught up
    Instant down_since = kNever;
    Instant failed_at{};  // its latest stop without a plan
    Instant started_at{};
    // Set from a permit until the machine is back. It is the earliest time at which the permit can be overdue.
    std::optional<Instant> permit_until;
    bool was_replaced = false;
    bool was_removed = false;
  };
  [[nodiscard]] bool is_connected(size_t node) const;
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
