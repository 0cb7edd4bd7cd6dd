// Remembers the leader, role and term that the replica reported last, and notifies listeners of changes.
#pragma once

#include "api/call/listeners.h"
#include "api/common/metrics.h"
#include "base/time.h"
#include "node/common/replica_types.h"

namespace conclave::api {

class RoleTracker {
 public:
  RoleTracker(Instant now, NodeId self, const raft::Status& status, Metrics& metrics)
      : self_(self),
        metrics_(metrics),
        status_(status),
        leaderless_since_(has_leader() ? kNever : now),
        leader_since_(now) {}

  void update(Instant now, const raft::Status& status);
  [[nodiscard]] Listeners<RoleListener>& listeners() { return listeners_; }

  [[nodiscard]] const raft::Status& status() const { return status_; }
  [[nodiscard]] bool has_leader() const { return status_.leader.is_set(); }
  [[nodiscard]] bool is_leader() const { return status_.leader == self_ && has_leader(); }
  // Returns kNever while there is a leader.
  [[nodiscard]] Instant leaderless_since() const { return leaderless_since_; }
  // Returns when this server learned of the current leader.
  [[nodiscard]] Instant leader_since() const { return leader_since_; }

 private:
  const NodeId self_;
  Metrics& metrics_;
  raft::Status status_;
  Instant leaderless_since_;
  Instant leader_since_;
  NodeId last_leader_;
  Listeners<RoleListener> listeners_;
};

}  // namespace conclave::api
