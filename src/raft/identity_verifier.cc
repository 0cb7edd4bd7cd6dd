// Decides whether this server may keep voting under its stored identity. At startup it exchanges Hello messages with
// the voters to prove that its disk was not rolled back. A server that has lost data takes a new identity instead.
// docs/internals/raft.md gives the safety argument.
#include <algorithm>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

void Raft::replace_identity_if_uncertain() {
  if (certainty_ != StateCertainty::kCertain || vote_.incarnation.value() == 0) {
    take_new_identity(certainty_ == StateCertainty::kCertain ? StateCertainty::kEmpty : certainty_);
  }
}

void Raft::send_hellos() {
  hello_deadline_ = kNever;
  for (const Peer& peer : peers_) {
    if (!peer.hello_answered) send(peer.id, Hello{.last = log_.last()});
  }
  if (!identity_proven_ && !peers_.empty()) {
    hello_deadline_ = context_.now + options_.heartbeat_interval;
    if (late_hellos_due_at_ > context_.now) hello_deadline_ = std::min(hello_deadline_, late_hellos_due_at_);
  }
}

void Raft::answer_hello(NodeId to, BootNumber boot) {
  Hello answer{.last = log_.last(), .answer = true};
  // Tell the sender how much it is known to have stored durably before its current boot.
  if (const Peer* peer = peers_.find_peer(to))
    answer.watermark = peer->watermark.boot < boot ? peer->watermark : peer->earlier_boot_watermark;
  send(to, answer);
}

void Raft::handle(const Header& header, const Hello& hello) {
  Peer* peer = peers_.find_peer(header.from);
  if (!hello.answer) {
    answer_hello(header.from, header.boot);
    if (role_ == Role::kLeader && peer != nullptr) send_appends(*peer);
    return;
  }
  // A peer that lost all its data does not know this server's boot, and its reply proves nothing.
  if (header.receiver_boot != options_.boot) return;
  const DurableWatermark& watermark = hello.watermark;
  if (watermark.node == options_.self && vote_.incarnation == recovered_incarnation_) {
    const bool behind = watermark.incarnation > recovered_incarnation_ ||
                        (watermark.incarnation == recovered_incarnation_ &&
                         (watermark.term > recovered_term_ ||
                          (watermark.term == recovered_term_ && recovered_last_position_ < watermark.last)));
    if (behind) {
      // The data directory is older than data that this server has acknowledged (docs/internals/faults.md, D13).
      REACHED(rolled_back_detected);
      take_new_identity(StateCertainty::kRolledBack);
      // Without a leader it would send nothing more, and the others would go on counting it as a voter.
      for (const Peer& each : peers_) send(each.id, Hello{.last = log_.last()});
      return;
    }
  }
  peer->hello_answered = true;
  check_identity_proven();
}

void Raft::check_identity_proven() {
  if (identity_proven_) return;
  // An identity created in this boot cannot have lost anything.
  if (vote_.incarnation.value() != options_.boot.value()) {
    const auto has_answered = [&](NodeId id) { return id == options_.self || peers_.find_peer(id)->hello_answered; };
    const Membership& membership = state_.membership();
    if (!has_quorum(membership, [&](NodeId id, Incarnation) { return has_answered(id); })) return;
    // The slowest voter may be the only one that knows of a rollback. Its time counts from the quorum's answers,
    // because a pause or a network that comes up late would use up a time that counts from the start.
    late_hellos_due_at_ = std::min(late_hellos_due_at_, context_.now + leader_timeout_);
    const auto is_awaited = [&](const Member& member) {
      const bool votes =
          member.role == MemberRole::kVoter || (membership.is_joint() && member.old_role == MemberRole::kVoter);
      return votes && !has_answered(member.id);
    };
    if (context_.now < late_hellos_due_at_ && std::ranges::any_of(membership.members(), is_awaited)) return;
  }
  identity_proven_ = true;
  hello_deadline_ = kNever;
  on_identity_proven();
}

void Raft::on_peers_changed() {
  // After a membership change, the Hello replies so far may form a quorum, or there may be new peers that need a Hello.
  if (identity_proven_) return;
  check_identity_proven();
  if (!identity_proven_ && hello_deadline_ == kNever && !peers_.empty()) hello_deadline_ = context_.now;
}

void Raft::take_new_identity(StateCertainty certainty) {
  REACHED(new_identity);
  certainty_ = certainty;
  state_.set_incarnation(Incarnation(options_.boot.value()));
  if (role_ != Role::kFollower) become_follower(vote_.term, NodeId());
  check_identity_proven();
}

}  // namespace conclave::raft
