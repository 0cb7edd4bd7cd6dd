#include "server/formation/removal.h"

#include <chrono>

namespace conclave::server {
namespace {

// A leader calls, and a refused link is dialled again, at least once a second.
constexpr Duration kRemovalWindow = std::chrono::seconds(3);

}  // namespace

bool RemovalVerdict::is_removed(Instant now, NodeId self, NodeId leader, const Membership& membership) {
  if (leader_heard_at_ == kNever || leader == self || (leader.is_set() && leader != leader_)) {
    leader_ = leader;
    leader_heard_at_ = now;
  }
  // Removed servers still talk to each other, which must not pass for a leader's call.
  if (!leader.is_set() && !membership.contains(leader_)) leader_ = NodeId();
  was_member_ = was_member_ || membership.contains(self);
  std::erase_if(refusals_, [now](const auto& refusal) { return now - refusal.second.at > kRemovalWindow; });
  for (const auto& [peer, refusal] : refusals_) {
    if (refusal.by == Refuser::kWithRecord && membership.contains(peer)) return true;
  }
  if (now - leader_heard_at_ < kRemovalWindow) return false;
  const bool is_removed_in_log = was_member_ && !membership.contains(self);
  bool is_accepted = false;
  size_t others = 0;
  size_t witnesses = 0;
  for (const Member& member : membership.members()) {
    if (member.role != MemberRole::kVoter || member.id == self) continue;
    ++others;
    is_accepted = is_accepted || linked_.contains(member.id);
    const auto refusal = refusals_.find(member.id);
    if (refusal != refusals_.end() && refusal->second.by == Refuser::kMemberWithLeader) ++witnesses;
  }
  // The other voters may have been removed since, and can then no longer refuse.
  return witnesses > others / 2 || (witnesses > 0 && is_removed_in_log && !is_accepted);
}

}  // namespace conclave::server
