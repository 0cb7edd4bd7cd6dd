// Transfers leadership to a peer (dissertation 3.10). The leader stops accepting proposals, waits until the peer has
// the whole log, and then sends it TimeoutNow.
#pragma once

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class ReadIndex;
class Replicator;

class LeadershipTransfer {
 public:
  LeadershipTransfer(const StepContext& context, const PersistentState& state, PeerSet& peers, const Election& election,
                     const Replicator& replicator, ReadIndex& read_index);

  [[nodiscard]] bool in_progress() const { return target_.is_set(); }
  [[nodiscard]] Instant deadline() const { return deadline_; }
  // Returns the reachable, willing voter with the longest matching log, or null.
  [[nodiscard]] const Peer* best_transferee() const;

  void start_term(bool elected_by_transfer);
  void tick();
  void on(const Transfer& input);
  // Transfers leadership if the local disk is stalled while a quorum of peers keeps up (docs/internals/faults.md, D11).
  void start_if_disk_stalled();
  void finish_if_caught_up();
  void cancel();

 private:
  void start(NodeId target);

  const StepContext& context_;
  const PersistentState& state_;
  PeerSet& peers_;
  const Election& election_;
  const Replicator& replicator_;
  ReadIndex& read_index_;
  const Options& options_;
  const Log& log_;

  NodeId target_;
  Instant deadline_ = kNever;
  bool timeout_now_sent_ = false;
  Instant stall_transfer_not_before_{};
};

}  // namespace conclave::raft
