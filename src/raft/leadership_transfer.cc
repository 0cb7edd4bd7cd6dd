#include "raft/leadership_transfer.h"

#include "base/mark.h"
#include "raft/election.h"
#include "raft/read_index.h"
#include "raft/replicator.h"

namespace conclave::raft {

LeadershipTransfer::LeadershipTransfer(const StepContext& context, const PersistentState& state, PeerSet& peers,
                                       const Election& election, const Replicator& replicator, ReadIndex& read_index)
    : context_(context),
      state_(state),
      peers_(peers),
      election_(election),
      replicator_(replicator),
      read_index_(read_index),
      options_(context.options),
      log_(state.log()) {}

const Peer* LeadershipTransfer::best_transferee() const {
  const Peer* best = nullptr;
  for (const Peer& peer : peers_) {
    if (!peer.willing_to_lead || !peer.identity_proven || !state_.membership().is_voter(peer.id, peer.incarnation) ||
        !peer.has_responded)
      continue;
    if (peer.last_response_at + options_.election_timeout <= context_.now) continue;
    if (best == nullptr || peer.match > best->match) best = &peer;
  }
  return best;
}

void LeadershipTransfer::start_term(bool elected_by_transfer) {
  cancel();
  stall_transfer_not_before_ =
      elected_by_transfer ? context_.now + options_.disk_stall_transfer_interval : context_.now;
}

void LeadershipTransfer::tick() {
  if (deadline_ <= context_.now) {
    // Abort a transfer that did not finish within an election timeout (dissertation 3.10).
    REACHED(transfer_abandoned);
    cancel();
  }
}

void LeadershipTransfer::on(const Transfer& input) {
  if (election_.role() != Role::kLeader) {
    context_.output->refused = Refusal::kNotLeader;
    return;
  }
  const Peer* target = input.to.is_set() ? peers_.find_peer(input.to) : best_transferee();
  if (target == nullptr || !target->willing_to_lead ||
      !(target->identity_proven && state_.membership().is_voter(target->id, target->incarnation)) ||
      target->last_response_at + options_.election_timeout <= context_.now || !target->has_responded) {
    context_.output->refused = Refusal::kBadTransferee;
    return;
  }
  start(target->id);
}

void LeadershipTransfer::start_if_disk_stalled() {
  if (state_.pending_writes().empty() || target_.is_set() || context_.now < stall_transfer_not_before_) return;
  const PendingWrite& oldest = state_.pending_writes().front();
  if (oldest.last < replicator_.first_index_of_term() ||
      oldest.started_at + options_.disk_stall_threshold > context_.now) {
    return;
  }
  const bool others = has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
    if (id == options_.self) return false;
    const Peer* peer = peers_.find_peer(id);
    return counts_as_voter(*peer, incarnation) && peer->match >= oldest.last;
  });
  if (!others) return;
  const Peer* target = best_transferee();
  if (target == nullptr) return;
  REACHED(handover_from_stalled_disk);
  stall_transfer_not_before_ = context_.now + options_.disk_stall_transfer_interval;
  start(target->id);
}

void LeadershipTransfer::finish_if_caught_up() {
  if (!target_.is_set() || timeout_now_sent_) return;
  const Peer* target = peers_.find_peer(target_);
  if (target == nullptr) {
    target_ = NodeId();
    deadline_ = kNever;
    return;
  }
  if (target->match != log_.last_index()) return;
  // The target may become leader at any later time, so the clock lease is unsafe for the rest of this term.
  read_index_.forfeit_clock_lease();
  timeout_now_sent_ = true;
  peers_.send(target->id, TimeoutNow{});
}

void LeadershipTransfer::cancel() {
  target_ = NodeId();
  deadline_ = kNever;
  timeout_now_sent_ = false;
}

void LeadershipTransfer::start(NodeId target) {
  target_ = target;
  deadline_ = context_.now + options_.election_timeout;
  timeout_now_sent_ = false;
  finish_if_caught_up();
}

}  // namespace conclave::raft
