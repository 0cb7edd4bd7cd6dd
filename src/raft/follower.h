// The receiving side of log replication: merges entries and snapshots from other servers into the local log
// (dissertation 3.5).
#pragma once

#include "raft/peer_set.h"
#include "raft/persistent_state.h"
#include "raft/step_context.h"

namespace conclave::raft {

class Election;
class LogFetcher;
class MembershipChanger;

class Follower {
 public:
  Follower(const StepContext& context, PersistentState& state, PeerSet& peers, Election& election,
           MembershipChanger& changer, LogFetcher& fetcher);

  [[nodiscard]] LogIndex leader_match_index() const { return leader_match_index_; }

  // Forgets the progress made with the previous leader.
  void reset();
  void on_hole_found();
  void handle(const Header& header, const AppendRequest& request);
  // Merges entries that follow a matching position. MessageChecker has ruled out conflicts with committed entries.
  void merge(const EntrySlices& entries);
  void install_snapshot(const SnapshotMetadata& metadata);

 private:
  const StepContext& context_;
  PersistentState& state_;
  PeerSet& peers_;
  Election& election_;
  MembershipChanger& membership_changer_;
  LogFetcher& fetcher_;
  const Options& options_;
  const Log& log_;
  const Vote& vote_;

  LogIndex leader_match_index_;  // the log matches the current leader's up to this index
  ReadId last_acknowledged_round_;
};

}  // namespace conclave::raft
