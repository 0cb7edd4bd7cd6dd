// Moves leadership away from a server whose disk is full, that is shutting down or that has a permit to. Every server
// announces whether it is willing to lead. One that has announced nothing is treated as willing.
#pragma once

#include <string>

#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"

namespace conclave::node {

class LeadershipPolicy {
 public:
  LeadershipPolicy(ReplicaContext& context, RaftDriver& driver);

  [[nodiscard]] Instant next_deadline() const;

  void prepare_shutdown(Instant now);
  [[nodiscard]] bool is_shutting_down() const { return is_shutting_down_; }
  // Announces this server's condition if it has changed. A leader with a full disk transfers leadership
  // (docs/internals/faults.md, D9). Until that succeeds, it uses the reserved space for commands that free space.
  void set_condition(Instant now, StorageState storage, bool has_permit);
  void on(Instant now, NodeId from, const LeaderEligibility& frame);
  // Call it before a write is acknowledged. The leader may have missed the last announcement, and would take the
  // acknowledgement as proof of a healthy disk.
  void warn_leader_if_lacking_space();
  void on_link_up(NodeId peer) { announce_to(peer); }
  void on_role_changed(Instant now);
  void announce_if_due(Instant now);
  // Retries the transfer while this leader is unwilling to lead. It tries the voters in turn, because the last target
  // may be down, or its announcement of a full disk may have been lost. The backoff persists across terms: if all
  // disks are full, each new leader restarts the lease timers and so delays the expiries that free space.
  void transfer_if_due(Instant now);

 private:
  [[nodiscard]] MemberCondition condition() const { return driver_.condition_of(options_.raft.self); }
  [[nodiscard]] std::string announcement() const { return encode(LeaderEligibility{condition()}); }
  void announce_to(NodeId peer) { host_.send(peer, env::Lane::kConsensus, announcement()); }
  [[nodiscard]] Instant next_announcement() const;
  [[nodiscard]] bool has_willing_peer(Instant now) const;
  void schedule_transfer(Instant now);

  ReplicaContext& context_;
  RaftDriver& driver_;
  const ReplicaOptions& options_;
  ReplicaHost& host_;
  const raft::Raft& raft_;

  bool is_shutting_down_ = false;
  Instant announced_at_{};
  Instant transfer_at_ = kNever;
  int transfer_attempts_ = 0;  // attempts since the disk last had space; winning an election counts as one
  NodeId last_transfer_target_;
};

}  // namespace conclave::node
