// The keyspace and the log position up to which it has been applied. Only the Applier advances it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>

#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"

namespace conclave::node {

class AppliedState {
 public:
  AppliedState(const ReplicaContext& context, const RaftDriver& driver, std::unique_ptr<keyspace::Keyspace> keyspace);

  [[nodiscard]] keyspace::Keyspace& keyspace() { return *keyspace_; }
  [[nodiscard]] const keyspace::Keyspace& keyspace() const { return *keyspace_; }
  [[nodiscard]] LogIndex applied() const { return applied_; }
  [[nodiscard]] Term applied_term() const { return applied_term_; }
  // Returns true if this server was a member during this boot and has applied its own removal.
  [[nodiscard]] bool is_removed() const { return is_removed_; }
  [[nodiscard]] uint64_t feature_level() const { return feature_level_; }
  [[nodiscard]] uint64_t feature_level_min() const { return std::min(kFeatureLevelMin, options_.feature_level_max); }
  // Below the floor a server proposes nothing but the rise, because its commands assume the rules of today's levels.
  [[nodiscard]] bool is_below_floor() const { return feature_level_ < feature_level_min(); }
  // Returns true if this server is the leader and has applied the first entry of its term.
  [[nodiscard]] bool has_applied_own_term() const { return driver_.is_leader() && applied_term_ == raft_.term(); }
  [[nodiscard]] bool is_ready_to_lead() const { return has_applied_own_term() && !is_below_floor(); }

  void set_applied(LogIndex index) { applied_ = index; }
  void set_applied_term(Term term) { applied_term_ = term; }
  void set_feature_level(uint64_t level) { feature_level_ = level; }
  // Returns the old keyspace.
  std::unique_ptr<keyspace::Keyspace> replace(std::unique_ptr<keyspace::Keyspace> keyspace, LogIndex applied);
  void check_if_removed();

 private:
  const RaftDriver& driver_;
  const ReplicaOptions& options_;
  const raft::Raft& raft_;

  std::unique_ptr<keyspace::Keyspace> keyspace_;
  LogIndex applied_;
  Term applied_term_;
  uint64_t feature_level_ = 1;
  bool was_member_;
  bool is_removed_ = false;
};

}  // namespace conclave::node
