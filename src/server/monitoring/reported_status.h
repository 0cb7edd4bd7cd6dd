// The members' status as a report has it, so that findings ask the same questions as the leader's decisions.
#pragma once

#include <functional>

#include "base/membership.h"
#include "conclave/v1/cluster.pb.h"
#include "node/common/member_status.h"

namespace conclave::server {

void report_storage_state(node::StorageState state, v1::ServerCondition& condition);
[[nodiscard]] node::StorageState storage_state_of(const v1::ServerCondition& condition);
[[nodiscard]] node::MemberStatus status_of(const v1::ServerStatus& server);
[[nodiscard]] inline bool is_reliable(const v1::ServerStatus& server) {
  return status_of(server).can_be_relied_on();
}

using ServerPredicate = std::function<bool(const v1::ServerStatus&)>;
// Returns how many of the view's voters that count may fail. It is negative if they are no majority.
[[nodiscard]] int quorum_margin(const v1::StatusResponse& view, const ServerPredicate& counts);
// The same for the voters of a configuration, which may be joint.
[[nodiscard]] int quorum_margin(const Membership& membership, const v1::StatusResponse& view,
                                const ServerPredicate& counts);

}  // namespace conclave::server
