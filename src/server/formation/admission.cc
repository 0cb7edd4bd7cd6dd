#include "server/formation/admission.h"

#include <utility>

namespace conclave::server {

bool admits(const Callee& callee, const Caller& caller) {
  if (caller.is_recorded_as_removed) return false;
  if (caller.is_member) return true;
  if (callee.is_member_with_leader) return false;
  if (caller.is_vouched_for) return true;
  return !callee.knows_members && (caller.is_in_join || callee.may_miss_members);
}

bool was_added_meanwhile(const DurableWatermark& watermark, Position configured_at,
                         std::optional<LogIndex> no_member_since) {
  return std::pair(watermark.term, watermark.last) >= std::pair(configured_at.term, configured_at) ||
         (no_member_since && watermark.last.index >= *no_member_since);
}

bool knows_members(const Membership& membership, NodeId self, Incarnation incarnation) {
  return membership.is_voter(self, incarnation) || membership.has_role(self, MemberRole::kLearner);
}

bool is_id_for_address(NodeId id, NodeId first_id) {
  constexpr uint64_t kMembersPerAddressMax = uint64_t{1} << 24;
  return id.value() - first_id.value() < kMembersPerAddressMax;
}

}  // namespace conclave::server
