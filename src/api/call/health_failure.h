// A rolling restart stops the next server as soon as the last one is healthy. So every kind of health check fails on
// a restarted voter until it counts towards the quorum, although it already serves other requests. The same holds for a
// server that has lost its files or is stalled, or whose cluster is below the floor of the feature level.
#pragma once

#include <string_view>

#include "api/call/context.h"
#include "node/replica.h"

namespace conclave::api {

inline constexpr std::string_view kFilesLostReason = "files of the data directory are lost";
inline constexpr std::string_view kBelowFloorReason =
    "the cluster has not reached the feature level of 0.8. If this lasts, run `conclave setting feature-level raise` "
    "on a server of 0.8, and upgrade or remove the members that are down or older";
inline constexpr std::string_view kClientsShutOutReason =
    "this server has just joined, or its cluster is in use without access control and relies on callers that it "
    "refuses. If this lasts, the event clients_shut_out in its log names the step to take";

[[nodiscard]] inline bool awaits_access_check(Context& context) {
  const AccessOptions& access = context.options().access;
  return access.is_check_pending && access.is_check_pending();
}

// It waits to hear from the other voters or, if it has lost its data, for the leader to admit it anew. An empty server
// does not know its role yet, so it may be a voter.
[[nodiscard]] inline bool is_starting_voter(Context& context) {
  const raft::Raft& raft = context.replica().raft();
  const Member* const self = raft.membership().find(context.options().self);
  if (self != nullptr && self->role != MemberRole::kVoter) return false;
  const raft::Status status = raft.status();
  return !status.voter || !status.identity_proven;
}

[[nodiscard]] inline std::string_view stall_reason(Context& context) {
  const node::DiskBudget& disk = context.replica().disk_budget();
  if (disk.is_log_full()) return "this server has fallen behind the others, because its disk is full";
  if (disk.has_lost_log()) return "this server has fallen behind the others, because it has lost its files";
  return "this server has fallen behind the others, because its disk hangs";
}

// Returns why this server must fail its health checks although it can read, or an empty text. Checks of liveness do not
// ask, because a restart could destroy the last copy of the data.
[[nodiscard]] inline std::string_view health_failure(Context& context) {
  if (context.replica().storage_state(context.now()) == node::StorageState::kFilesLost) return kFilesLostReason;
  if (context.is_stalled()) return stall_reason(context);
  if (awaits_access_check(context)) return kClientsShutOutReason;
  if (is_starting_voter(context)) return "this server has just started, and does not count towards the quorum yet";
  // Otherwise the rise is under way, and the check's read waits for it.
  return context.replica().is_stuck_below_floor(context.now()) ? kBelowFloorReason : "";
}

}  // namespace conclave::api
