// Tracks the cluster's settings (settings.h) and feature level (features.h). On the leader, it raises the feature
// level to the floor at once, and further once all members support a higher one.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>

#include "node/common/applied_state.h"
#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"

namespace conclave::node {

class ClusterSettings {
 public:
  ClusterSettings(const ReplicaContext& context, RaftDriver& driver, AppliedState& state);

  // Returns the level of an earlier release's data, if this server has proposed to raise that to the floor.
  [[nodiscard]] std::optional<uint64_t> raised_from() const { return raised_from_; }
  [[nodiscard]] bool clock_lease_reads() const { return clock_lease_reads_; }
  [[nodiscard]] Instant next_deadline() const;

  // Reloads the feature level and the settings from the keyspace.
  void reload(Instant now);
  // Makes the leader query the members' feature levels and propose the highest level that all support. Replies are
  // discarded when the term changes, because a member may restart with an older build.
  void raise_feature_level(Instant now);
  void on(Instant now, NodeId from, const FeatureQuery& frame);
  void on(Instant now, NodeId from, const FeatureReply& frame);

 private:
  [[nodiscard]] bool may_raise() const;
  // Returns nullopt while a member's reply is missing.
  [[nodiscard]] std::optional<uint64_t> level_of_all_members();
  void propose_level(Instant now, uint64_t level);

  RaftDriver& driver_;
  AppliedState& state_;
  const ReplicaOptions& options_;
  ReplicaHost& host_;
  const raft::Raft& raft_;

  std::optional<uint64_t> raised_from_;
  bool clock_lease_reads_ = false;
  Duration election_timeout_{};

  std::map<NodeId, uint64_t> peer_feature_levels_;  // the replies received in query_term_
  Term query_term_;
  Instant queried_at_ = Instant::min();
  Instant first_queried_at_ = Instant::min();  // in query_term_
  ptrdiff_t responding_peers_ = 0;
};

}  // namespace conclave::node
