// Transfers leadership to a peer (dissertation 3.10). The leader stops accepting proposals, waits until the peer has
// the whole log, and then sends it TimeoutNow.
#include <algorithm>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

namespace {

// A disk that was recently given much to write is busy, not stalled: it may have a queue, or have to prepare space for
// the log first. It gets this much more time for each MiB of the last entries, up to a limit.
constexpr Duration kDiskTimePerMebibyte = std::chrono::milliseconds(100);
constexpr size_t kExcusedBytesMax = size_t{100} << 20;
constexpr uint64_t kRecentEntries = 8192;

Duration excused_disk_time(const Log& log, LogIndex first_of_term) {
  const LogIndex first = std::max(first_of_term, log.first_index());
  size_t bytes = 0;
  for (LogIndex at = log.last_index(); at >= first && log.last_index() - at < kRecentEntries; at = at.prev()) {
    bytes += log.entry(at).payload.size();
  }
  return static_cast<int64_t>(std::min(bytes, kExcusedBytesMax) >> 20) * kDiskTimePerMebibyte;
}

}  // namespace

const Peer* Raft::best_transferee() const {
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

void Raft::reset_transfer(bool elected_by_transfer) {
  cancel_transfer();
  stall_transfer_not_before_ =
      elected_by_transfer ? context_.now + options_.disk_stall_transfer_interval : context_.now;
}

void Raft::tick_transfer() {
  if (transfer_deadline_ <= context_.now) {
    // Abort a transfer that did not finish in time (dissertation 3.10).
    REACHED(transfer_abandoned);
    cancel_transfer();
  }
}

void Raft::on(const Transfer& input) {
  if (role_ != Role::kLeader) {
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
  start_transfer(target->id);
}

void Raft::transfer_if_disk_stalled() {
  if (state_.pending_writes().empty() || transfer_target_.is_set() || context_.now < stall_transfer_not_before_) return;
  const PendingWrite& oldest = state_.pending_writes().front();
  if (oldest.last < first_index_of_term_ || oldest.started_at + options_.disk_stall_threshold > context_.now) {
    return;
  }
  const bool others = has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
    if (id == options_.self) return false;
    const Peer* peer = peers_.find_peer(id);
    return counts_as_voter(*peer, incarnation) && peer->match >= oldest.last;
  });
  if (!others) return;
  const Duration overdue = context_.now - oldest.started_at - options_.disk_stall_threshold;
  // On equally slow disks, this write takes twice as long as the others' if it has just missed a sync.
  if (overdue < std::max(excused_disk_time(log_, first_index_of_term_), 2 * commit_time_)) return;
  const Peer* target = best_transferee();
  if (target == nullptr) return;
  REACHED(handover_from_stalled_disk);
  stall_transfer_not_before_ = context_.now + options_.disk_stall_transfer_interval;
  start_transfer(target->id);
}

void Raft::finish_transfer_if_caught_up() {
  if (!transfer_target_.is_set() || timeout_now_sent_) return;
  const Peer* target = peers_.find_peer(transfer_target_);
  if (target == nullptr) {
    transfer_target_ = NodeId();
    transfer_deadline_ = kNever;
    return;
  }
  if (target->match != log_.last_index()) return;
  // The target may become leader at any later time, so the clock lease is unsafe for the rest of this term.
  forfeit_clock_lease();
  timeout_now_sent_ = true;
  // The campaign gets its own time, however long catching up took. An entry that is appended meanwhile would make the
  // target lose an election that still deposes this leader.
  transfer_deadline_ = context_.now + transfer_timeout();
  send(target->id, TimeoutNow{});
}

void Raft::cancel_transfer() {
  transfer_target_ = NodeId();
  transfer_deadline_ = kNever;
  timeout_now_sent_ = false;
}

void Raft::start_transfer(NodeId target) {
  transfer_target_ = target;
  transfer_deadline_ = context_.now + transfer_timeout();
  timeout_now_sent_ = false;
  finish_transfer_if_caught_up();
}

}  // namespace conclave::raft
