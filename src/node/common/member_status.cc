#include "node/common/member_status.h"

#include <fmt/format.h>

#include "raft/raft.h"

namespace conclave::node {
namespace {

Reachability reachability_of(Instant now, const raft::Raft& raft, const raft::Peer& peer) {
  if (peer.link_broken) return Reachability::kSilent;
  if (raft.role() != raft::Role::kLeader)
    return peer.boot == BootNumber() ? Reachability::kSilent : Reachability::kConnected;
  if (now >= peer.last_response_at + raft.options().election_timeout) return Reachability::kSilent;
  return peer.has_responded ? Reachability::kResponding : Reachability::kConnected;
}

Replication replication_of(const raft::Raft& raft, const raft::Peer& peer, bool is_voter) {
  if (peer.boot == BootNumber()) return Replication::kBehind;  // it has not been heard since this server started
  if (is_voter && !raft.membership().is_voter(peer.id, peer.incarnation)) return Replication::kDataLost;
  if (!peer.identity_proven) return Replication::kStarting;
  // Only the leader knows what the others have stored.
  if (raft.role() != raft::Role::kLeader) return Replication::kCurrent;
  if (peer.denies_match) return Replication::kForgetful;
  return peer.keeping_up_since != kNever || peer.match >= raft.commit() ? Replication::kCurrent : Replication::kBehind;
}

}  // namespace

std::string describe_storage_problem(StorageState state, std::string_view name) {
  if (state == StorageState::kFilesLost) return fmt::format("{} has lost its files", name);
  if (state == StorageState::kHanging) return fmt::format("the disk of {} hangs", name);
  return fmt::format("the disk of {} {}", name,
                     state == StorageState::kNoSnapshotRoom ? "has no room for a snapshot" : "is full");
}

MemberStatus member_status(Instant now, const raft::Raft& raft, NodeId id, MemberCondition condition) {
  const bool is_voter = raft.membership().has_role(id, MemberRole::kVoter);
  if (id == raft.options().self) {
    return {.replication = is_voter && !raft.status().voter ? Replication::kDataLost : Replication::kCurrent,
            .condition = condition};
  }
  const raft::Peer* const peer = raft.peer(id);
  if (peer == nullptr) return {.reachability = Reachability::kSilent};
  return {.reachability = reachability_of(now, raft, *peer),
          .replication = replication_of(raft, *peer, is_voter),
          .condition = condition};
}

}  // namespace conclave::node
