#include "node/common/applied_state.h"

#include <utility>

#include "base/assert.h"

namespace conclave::node {

AppliedState::AppliedState(const ReplicaContext& context, const RaftDriver& driver,
                           std::unique_ptr<keyspace::Keyspace> keyspace)
    : driver_(driver),
      options_(context.options),
      raft_(driver.raft()),
      keyspace_(std::move(keyspace)),
      applied_(keyspace_->applied()),
      applied_term_(raft_.snapshot().last.term),
      was_member_(raft_.membership_at(applied_).contains(options_.raft.self)) {
  ASSERT_CMP(applied_, ==, raft_.snapshot().last.index);
  keyspace_->set_response_options({.origin = options_.raft.self, .boot = options_.raft.boot});
}

std::unique_ptr<keyspace::Keyspace> AppliedState::replace(std::unique_ptr<keyspace::Keyspace> keyspace,
                                                          LogIndex applied) {
  keyspace_.swap(keyspace);
  keyspace_->set_response_options({.origin = options_.raft.self, .boot = options_.raft.boot});
  applied_ = applied;
  return keyspace;
}

void AppliedState::check_if_removed() {
  const bool is_member = raft_.membership_at(applied_).contains(options_.raft.self);
  was_member_ |= is_member;
  is_removed_ = was_member_ && !is_member && !raft_.membership().contains(options_.raft.self);
}

}  // namespace conclave::node
