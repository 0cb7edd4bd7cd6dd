#include "api/call/role_tracker.h"

namespace conclave::api {

void RoleTracker::update(Instant now, const raft::Status& status) {
  if (status.leader.is_set() && status.leader != last_leader_) {
    last_leader_ = status.leader;
    leader_since_ = now;
    ++metrics_.leader_changes;
  }
  status_ = status;
  if (has_leader()) {
    leaderless_since_ = kNever;
  } else if (leaderless_since_ == kNever) {
    leaderless_since_ = now;
  }
  listeners_.notify([](RoleListener& listener) { listener.on_role_changed(); });
}

}  // namespace conclave::api
