#include "raft/membership_changer.h"

#include <string>

#include "base/mark.h"
#include "raft/election.h"
#include "raft/identity_verifier.h"
#include "raft/leadership_transfer.h"
#include "raft/read_index.h"
#include "raft/replicator.h"

namespace conclave::raft {

MembershipChanger::MembershipChanger(const StepContext& context, PersistentState& state, PeerSet& peers,
                                     IdentityVerifier& identity, Election& election, Replicator& replicator,
                                     ReadIndex& read_index, const LeadershipTransfer& transfer)
    : context_(context),
      state_(state),
      peers_(peers),
      identity_(identity),
      election_(election),
      replicator_(replicator),
      read_index_(read_index),
      transfer_(transfer),
      options_(context.options),
      log_(state.log()),
      vote_(state.vote()) {}

void MembershipChanger::propose_change(const Membership& wanted) {
  ProposalResult& result = context_.output->proposal.emplace();
  if (election_.role() != Role::kLeader) {
    result.refusal = Refusal::kNotLeader;
    return;
  }
  if (transfer_.in_progress()) {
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
  result.first = replicator_.append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
  replicator_.broadcast_appends();
}

void MembershipChanger::admit_caught_up_member() {
  if (election_.role() != Role::kLeader || transfer_.in_progress() || !may_change_membership()) return;
  const Membership& current = state_.membership();
  for (const Member& member : current.members()) {
    if (member.id == options_.self) continue;
    const Peer* peer = peers_.find_peer(member.id);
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
    current.joint_with_target(target).encode(payload);
    replicator_.append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
    replicator_.broadcast_appends();
    return;
  }
}

void MembershipChanger::adopt_configuration(const Entry& entry) {
  state_.add_configuration(entry);
  sync_peers();
}

void MembershipChanger::on_configuration_committed() {
  const Configuration& newest = state_.configurations().back();
  if (newest.index > state_.commit()) return;
  if (election_.role() != Role::kLeader) {
    sync_peers();
    return;
  }
  if (newest.membership.is_joint()) {
    // The joint configuration is committed, so the current leader completes the change.
    std::string payload;
    newest.membership.leave_joint().encode(payload);
    replicator_.append_as_leader(EntryType::kConfiguration, SharedBytes::copy_of(payload));
    replicator_.broadcast_appends();
    // The new quorum may already confirm pending reads. Check now, because a leader without peers gets no replies.
    read_index_.finish_reads();
    return;
  }
  bool removed_peer = false;
  for (Peer& peer : peers_) {
    if (newest.membership.contains(peer.id)) continue;
    removed_peer = true;
    // Notify the peer of its removal. If this message is lost, the peer campaigns harmlessly (dissertation 4.2.3).
    if (peer.mode == Peer::ReplicationMode::kReplicate) {
      replicator_.send_appends(peer);
      // send_appends() may have switched the peer to receiving a snapshot.
      if (peer.mode == Peer::ReplicationMode::kReplicate) replicator_.send_append(peer, 0);
    }
  }
  if (removed_peer) sync_peers();
  if (!state_.is_voter()) {
    // The leader committed its own removal. It transfers leadership and steps down (dissertation 4.2.2).
    REACHED(leader_removed_itself);
    for (Peer& peer : peers_) {
      replicator_.send_appends(peer);
      if (peer.mode == Peer::ReplicationMode::kReplicate && peer.last_sent_commit_index < state_.commit()) {
        replicator_.send_append(peer, 0);
      }
    }
    read_index_.forfeit_clock_lease();
    if (const Peer* next = transfer_.best_transferee()) peers_.send(next->id, TimeoutNow{});
    election_.become_follower(vote_.term, NodeId());
  }
}

void MembershipChanger::sync_peers() {
  peers_.sync_with_membership();
  identity_.on_peers_changed();
}

bool MembershipChanger::may_change_membership() const {
  const Configuration& newest = state_.configurations().back();
  return state_.commit() >= replicator_.first_index_of_term() && newest.index <= state_.commit() &&
         !newest.membership.is_joint();
}

bool MembershipChanger::is_caught_up(const Peer& peer) const {
  return peer.mode == Peer::ReplicationMode::kReplicate && peer.has_responded &&
         peer.last_response_at + options_.election_timeout > context_.now && peer.match >= state_.commit().prev() &&
         log_.last_index() - peer.match <= options_.entries_per_message_max;
}

}  // namespace conclave::raft
