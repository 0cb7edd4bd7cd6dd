#include "server/monitoring/reported_status.h"

#include <algorithm>
#include <string>

#include <fmt/format.h>

#include "raft/peer_set.h"

namespace conclave::server {

using node::StorageState;

void report_storage_state(StorageState state, v1::ServerCondition& condition) {
  condition.set_storage(std::string(to_string(state)));
  // A script may read only this field, so it also covers a server without room for a snapshot.
  condition.set_disk_full(state == StorageState::kNoSnapshotRoom || state == StorageState::kLogFull);
}

StorageState storage_state_of(const v1::ServerCondition& condition) {
  if (!condition.lost_file().empty()) return StorageState::kFilesLost;
  if (condition.storage() == to_string(StorageState::kNoSnapshotRoom)) return StorageState::kNoSnapshotRoom;
  if (condition.storage() == to_string(StorageState::kHanging)) return StorageState::kHanging;
  if (condition.disk_full()) return StorageState::kLogFull;
  return condition.disk_missing_bytes() > 0 ? StorageState::kLow : StorageState::kOk;
}

node::MemberStatus status_of(const v1::ServerStatus& server) {
  return {.reachability = server.is_down() ? node::Reachability::kSilent : node::Reachability::kResponding,
          .condition = {.storage = storage_state_of(server.condition())}};
}

int quorum_margin(const v1::StatusResponse& view, const ServerPredicate& counts) {
  // A server that is only planned has no id yet, so the positions in the view serve as ids.
  Membership voters;
  for (int at = 0; at < view.servers_size(); ++at) {
    if (view.servers(at).role() != "learner") voters.set({.id = NodeId(at + 1), .role = MemberRole::kVoter});
  }
  return raft::quorum_margin(
      voters, [&](NodeId id, Incarnation) { return counts(view.servers(static_cast<int>(id.value()) - 1)); });
}

int quorum_margin(const Membership& membership, const v1::StatusResponse& view, const ServerPredicate& counts) {
  return raft::quorum_margin(membership, [&](NodeId id, Incarnation incarnation) {
    const auto server = std::ranges::find(view.servers(), fmt::format("{:x}", id.value()), &v1::ServerStatus::id);
    // While a voter is re-admitted, the old half of the configuration still names the disk that it has lost.
    return server != view.servers().end() && incarnation == membership.incarnation_of(id) && counts(*server);
  });
}

}  // namespace conclave::server
