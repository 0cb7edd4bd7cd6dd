#include "raft/identity_verifier.h"

#include "base/mark.h"
#include "raft/election.h"
#include "raft/replicator.h"

namespace conclave::raft {

IdentityVerifier::IdentityVerifier(const StepContext& context, PersistentState& state, PeerSet& peers,
                                   Election& election, Replicator& replicator, const RecoveredState& recovered)
    : context_(context),
      state_(state),
      peers_(peers),
      election_(election),
      replicator_(replicator),
      options_(context.options),
      log_(state.log()),
      vote_(state.vote()),
      certainty_(recovered.certainty),
      recovered_incarnation_(recovered.vote.incarnation),
      recovered_term_(recovered.vote.term),
      recovered_last_position_(recovered.last) {}

void IdentityVerifier::replace_identity_if_uncertain() {
  if (certainty_ != StateCertainty::kCertain || vote_.incarnation.value() == 0) {
    take_new_identity(certainty_ == StateCertainty::kCertain ? StateCertainty::kEmpty : certainty_);
  }
}

void IdentityVerifier::send_hellos() {
  hello_deadline_ = kNever;
  for (const Peer& peer : peers_) {
    if (!peer.hello_answered) peers_.send(peer.id, Hello{.last = log_.last()});
  }
  if (!identity_proven_ && !peers_.empty()) {
    hello_deadline_ = context_.now + options_.heartbeat_interval;
  }
}

void IdentityVerifier::handle(const Header& header, const Hello& hello) {
  Peer* peer = peers_.find_peer(header.from);
  if (!hello.answer) {
    Hello answer{.last = log_.last(), .answer = true};
    // Tell the sender how much it is known to have stored durably before its current boot.
    if (peer != nullptr)
      answer.watermark = peer->watermark.boot < header.boot ? peer->watermark : peer->earlier_boot_watermark;
    peers_.send(header.from, answer);
    if (election_.role() == Role::kLeader && peer != nullptr) replicator_.send_appends(*peer);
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
      return;
    }
  }
  peer->hello_answered = true;
  check_identity_proven();
}

void IdentityVerifier::check_identity_proven() {
  if (identity_proven_) return;
  // An identity created in this boot cannot have lost anything.
  identity_proven_ = vote_.incarnation.value() == options_.boot.value() ||
                     has_quorum(state_.membership(), [&](NodeId id, Incarnation) {
                       return id == options_.self || peers_.find_peer(id)->hello_answered;
                     });
  if (!identity_proven_) return;
  hello_deadline_ = kNever;
  election_.on_identity_proven();
}

void IdentityVerifier::on_peers_changed() {
  // After a membership change, the Hello replies so far may form a quorum, or there may be new peers that need a Hello.
  if (identity_proven_) return;
  check_identity_proven();
  if (!identity_proven_ && hello_deadline_ == kNever && !peers_.empty()) hello_deadline_ = context_.now;
}

void IdentityVerifier::take_new_identity(StateCertainty certainty) {
  REACHED(new_identity);
  certainty_ = certainty;
  state_.set_incarnation(Incarnation(options_.boot.value()));
  if (election_.role() != Role::kFollower) election_.become_follower(vote_.term, NodeId());
  check_identity_proven();
}

}  // namespace conclave::raft
