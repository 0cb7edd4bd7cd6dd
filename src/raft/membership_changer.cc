// Changes the membership by joint consensus (dissertation 4.3). Changes run one at a time, and only after the leader
// has committed an entry in its term (the 2015 correction to chapter 4). A voter is a pair of server and incarnation,
// so readmitting a server that lost its data works like promoting a learner.
#include <string>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

void Raft::propose_membership(const Membership& wanted) {
  ProposalResult& result = context_.output->proposal.emplace();
  if (role_ != Role::kLeader) {
    result.refusal = Refusal::kNotLeader;
    return;
  }
  if (is_transferring()) {
    result.refusal = Refusal::kTransferring;
    return;
  }
  if (!may_change_membership()) {
    result.refusal = Refusal::kChangePending;
    return;
  }
  const Membership& current = state_.membership();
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
      const Peer* peer = peers_.find_peer(member.id);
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
  const Membership joint = current.joint_with_target(target);
  std::string payload;
  joint.encode(payload);
  result.term = vote_.term;
  result.first = append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
  broadcast_appends();
}

void Raft::admit_caught_up_member() {
  if (role_ != Role::kLeader || is_transferring() || !may_change_membership()) return;
  const Membership& current = state_.membership();
  for (const Member& member : current.members()) {
    if (member.id == options_.self) continue;
    const Peer* peer = peers_.find_peer(member.id);
    // A server that is full or shutting down would make the quorum larger, and then not help to reach it.
    const bool promotable = member.role == MemberRole::kPromotable && peer->may_be_promoted;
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
    current.joint_with_target(target).encode(payload);
    append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
    broadcast_appends();
    return;
  }
}

void Raft::adopt_configuration(const Entry& entry) {
  state_.add_configuration(entry);
  sync_peers();
}

void Raft::on_configuration_committed() {
  const Configuration& newest = state_.configurations().back();
  if (newest.index > state_.commit()) return;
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
    // The new quorum may already confirm pending reads. Check now, because a leader without peers gets no replies.
    finish_reads();
    return;
  }
  bool removed_peer = false;
  for (Peer& peer : peers_) {
    if (newest.membership.contains(peer.id)) continue;
    removed_peer = true;
    // Notify the peer of its removal. If this message is lost, the peer campaigns harmlessly (dissertation 4.2.3).
    if (peer.mode == Peer::ReplicationMode::kReplicate) {
      send_appends(peer);
      // send_appends() may have switched the peer to receiving a snapshot.
      if (peer.mode == Peer::ReplicationMode::kReplicate) send_append(peer, 0);
    }
  }
  if (removed_peer) sync_peers();
  if (!state_.is_voter()) {
    // The leader committed its own removal. It transfers leadership and steps down (dissertation 4.2.2).
    REACHED(leader_removed_itself);
    for (Peer& peer : peers_) {
      send_appends(peer);
      if (peer.mode == Peer::ReplicationMode::kReplicate && peer.last_sent_commit_index < state_.commit()) {
        send_append(peer, 0);
      }
    }
    forfeit_clock_lease();
    if (const Peer* next = best_transferee()) send(next->id, TimeoutNow{});
    become_follower(vote_.term, NodeId());
  }
}

void Raft::sync_peers() {
  peers_.sync_with_membership();
  // The voters that have not replied to Hello may have left.
  check_identity_proven();
}

// Safety needs only that the newest configuration is committed and not joint. The first commit of the term is what
// single-server changes need, where two leaders could each begin a change whose quorums do not meet. Two joint
// configurations that follow the same one both need its majority. The wait is kept because until then the commit index
// may be far behind, and a learner would pass for caught up.
bool Raft::may_change_membership() const {
  const Configuration& newest = state_.configurations().back();
  return state_.commit() >= first_index_of_term_ && newest.index <= state_.commit() && !newest.membership.is_joint();
}

bool Raft::is_caught_up(const Peer& peer) const {
  if (peer.mode != Peer::ReplicationMode::kReplicate || !peer.has_responded ||
      peer.last_response_at + options_.election_timeout <= context_.now) {
    return false;
  }
  // Under steady load, a peer that is further away than the voters never has the newest committed entry.
  if (peer.keeping_up_since <= context_.now - 2 * options_.election_timeout) return true;
  return peer.match >= state_.commit().prev() && log_.last_index() - peer.match <= options_.entries_per_message_max;
}

}  // namespace conclave::raft
