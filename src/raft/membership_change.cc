#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

bool Raft::may_change_membership() const {
  const Configuration& newest = configurations_.back();
  return commit_ >= term_first_ && newest.index <= commit_ && !newest.membership.is_joint();
}

bool Raft::is_caught_up(const Peer& peer) const {
  return peer.flow == Peer::Flow::kReplicate && peer.heard && peer.heard_at + options_.election_timeout > now_ &&
         peer.match >= commit_.prev() && log_.last_index() - peer.match <= options_.entries_per_message_max;
}

void Raft::propose_change(const Membership& wanted) {
  ProposalResult& result = output_->proposal.emplace();
  if (role_ != Role::kLeader) {
    result.refusal = Refusal::kNotLeader;
    return;
  }
  if (transfer_to_.is_set()) {
    result.refusal = Refusal::kTransferring;
    return;
  }
  if (!may_change_membership()) {
    result.refusal = Refusal::kChangePending;
    return;
  }
  const Membership& current = membership();
  if (wanted.is_joint()) {
    result.refusal = Refusal::kBadMembership;
    return;
  }
  Membership target;
  for (Member member : wanted.members()) {
    const Member* known = current.find(member.id);
    member.incarnation = known == nullptr ? Incarnation() : known->incarnation;
    if (member.role == MemberRole::kVoter && (known == nullptr || known->role != MemberRole::kVoter)) {
      // Promoting a learner that has not caught up could make the quorum unavailable (dissertation 4.2.1).
      const Peer* peer = find_peer(member.id);
      if (known == nullptr || peer == nullptr || !is_caught_up(*peer)) {
        result.refusal = Refusal::kNotCaughtUp;
        return;
      }
      member.incarnation = peer->incarnation;
    }
    target.set(member);
  }
  // The joint configuration must have room for both the old and the new members.
  size_t united = target.members().size();
  for (const Member& member : current.members()) united += target.contains(member.id) ? 0 : 1;
  if (!target.invalid_reason().empty() || united > kMembersMax) {
    result.refusal = Refusal::kBadMembership;
    return;
  }
  const Membership joint = current.joint_to(target);
  std::string payload;
  joint.encode(payload);
  result.term = vote_.term;
  result.first = append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
  broadcast_appends();
}

// Promotes one caught-up promotable learner, or readmits one caught-up voter that has a new incarnation.
void Raft::admit_caught_up() {
  if (role_ != Role::kLeader || transfer_to_.is_set() || !may_change_membership()) return;
  const Membership& current = membership();
  for (const Member& member : current.members()) {
    if (member.id == options_.self) continue;
    const Peer* peer = find_peer(member.id);
    const bool promotable = member.role == MemberRole::kPromotable;
    const bool lost =
        member.role == MemberRole::kVoter && peer->boot.value() != 0 && peer->incarnation != member.incarnation;
    if ((!promotable && !lost) || !is_caught_up(*peer)) continue;
    if (lost) REACHED(voter_readmitted);
    if (promotable) REACHED(learner_promoted);
    Membership target = current;
    Member voter = member;
    voter.role = MemberRole::kVoter;
    voter.incarnation = peer->incarnation;
    target.set(voter);
    std::string payload;
    current.joint_to(target).encode(payload);
    append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
    broadcast_appends();
    return;
  }
}

// Puts a configuration entry into effect as soon as it is in the log, even if uncommitted (dissertation 4.1).
void Raft::note_configuration(const Entry& entry) {
  Result<Membership> decoded = Membership::decode(entry.payload.view());
  // The payload was validated earlier, by MessageChecker or by the checksum on disk.
  ASSERT_MSG(decoded.has_value(), "configuration at index {}: {}", entry.index, decoded.error().message);
  auto at = std::ranges::lower_bound(configurations_, entry.index, {}, &Configuration::index);
  if (at != configurations_.end() && at->index == entry.index) {
    at->membership = *decoded;
  } else {
    configurations_.insert(at, {.index = entry.index, .membership = *decoded});
  }
  sync_peers();
}

void Raft::on_configuration_committed() {
  const Configuration& newest = configurations_.back();
  if (newest.index > commit_) return;
  if (role_ != Role::kLeader) {
    sync_peers();
    return;
  }
  if (newest.membership.is_joint()) {
    // The joint configuration is committed, so the current leader completes the change.
    std::string payload;
    newest.membership.leave_joint().encode(payload);
    append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
    broadcast_appends();
    // The new quorum may already confirm pending reads. If the leader is now alone, no reply would trigger this check.
    finish_reads();
    return;
  }
  bool removed_peer = false;
  for (Peer& peer : peers_) {
    if (newest.membership.contains(peer.id)) continue;
    removed_peer = true;
    // Notify the peer of its removal. If this message is lost, the peer campaigns harmlessly (dissertation 4.2.3).
    if (peer.flow == Peer::Flow::kReplicate) {
      send_appends(peer);
      // send_appends() may have switched the peer to receiving a snapshot.
      if (peer.flow == Peer::Flow::kReplicate) send_append(peer, 0);
    }
  }
  if (removed_peer) sync_peers();
  if (!is_voter()) {
    // The leader committed its own removal. It transfers leadership and steps down (dissertation 4.2.2).
    REACHED(leader_removed_itself);
    for (Peer& peer : peers_) {
      send_appends(peer);
      if (peer.flow == Peer::Flow::kReplicate && peer.commit_sent < commit_) send_append(peer, 0);
    }
    lease_forfeited_ = true;
    if (const Peer* next = best_transferee()) send(next->id, TimeoutNow{});
    become_follower(vote_.term, NodeId());
  }
}

}  // namespace conclave::raft
