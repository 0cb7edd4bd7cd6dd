// Linearizable reads without log entries (dissertation 6.4). The leader records its commit index and then confirms
// its leadership with a heartbeat round that starts after the read arrived. Followers forward reads to the leader.
#include <algorithm>
#include <ranges>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

void Raft::on(const Read& input) {
  if (role_ == Role::kLeader) {
    if (!input.require_heartbeat_round && context_.now < clock_lease_expiry() &&
        state_.commit() >= first_index_of_term_) {
      REACHED(read_on_clock_lease);
      context_.output->reads.push_back({.context = input.context, .index = state_.commit()});
      return;
    }
    add_read({.context = input.context});
    return;
  }
  if (!leader_.is_set()) {
    context_.output->reads.push_back({.context = input.context, .refusal = Refusal::kNotLeader});
    return;
  }
  if (forwarded_reads_.size() >= options_.reads_pending_max) {
    context_.output->reads.push_back({.context = input.context, .refusal = Refusal::kOverloaded});
    return;
  }
  if (forwarded_reads_.empty()) read_retry_at_ = context_.now + options_.election_timeout;
  // Every read gets a new id, so a late reply cannot satisfy a newer one (docs/internals/faults.md, N1).
  ++last_read_id_;
  forwarded_reads_.push_back({.context = input.context, .id = last_read_id_});
  send(leader_, ReadRequest{.id = last_read_id_});
}

void Raft::handle(const Header& header, const ReadRequest& request) {
  const Peer* peer = peers_.find_peer(header.from);
  if (role_ != Role::kLeader || peer == nullptr) {
    send(header.from, ReadReply{.id = request.id, .ok = false});
    return;
  }
  if (context_.now < clock_lease_expiry() && state_.commit() >= first_index_of_term_) {
    send(header.from, ReadReply{.id = request.id, .ok = true, .index = state_.commit()});
    return;
  }
  add_read({.peer = header.from, .context = request.id.value(), .boot = header.boot});
}

void Raft::handle(const Header&, const ReadReply& reply) {
  auto found = std::ranges::find(forwarded_reads_, reply.id, &ForwardedRead::id);
  if (found == forwarded_reads_.end()) return;  // its header showed that the leader has restarted
  // The earlier reads had arrived before this request was first sent, so its reply confirms them too.
  const auto answered = std::ranges::subrange(reply.ok ? forwarded_reads_.begin() : found, found + 1);
  for (const ForwardedRead& read : answered) {
    context_.output->reads.push_back({.context = read.context,
                                      .refusal = reply.ok ? Refusal::kNone : Refusal::kLeaderChanged,
                                      .index = reply.index});
  }
  forwarded_reads_.erase(answered.begin(), answered.end());
  if (reply.ok) read_retry_at_ = context_.now + options_.election_timeout;
}

void Raft::start_reads_awaiting_commit() {
  // Start the reads that were waiting for the first commit of this term (dissertation 6.4, step 1).
  if (!pending_reads_.empty() && pending_reads_.front().round.value() == 0) start_read_round();
}

void Raft::finish_reads() {
  while (!pending_reads_.empty()) {
    const PendingRead read = pending_reads_.front();
    if (read.round.value() == 0) {
      start_read_round();
      return;
    }
    const bool confirmed = has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
      if (id == options_.self) return vote_.incarnation == incarnation;
      const Peer* peer = peers_.find_peer(id);
      return counts_as_voter(*peer, incarnation) && peer->round >= read.round;
    });
    if (!confirmed) return;
    pending_reads_.pop_front();
    if (read.peer.is_set()) {
      const Peer* peer = peers_.find_peer(read.peer);
      if (peer != nullptr && peer->boot == read.boot) {
        send(read.peer, ReadReply{.id = ReadId(read.context), .ok = true, .index = read.index});
      }
    } else {
      context_.output->reads.push_back({.context = read.context, .index = read.index});
    }
  }
}

void Raft::fail_reads(Refusal refusal) {
  while (!pending_reads_.empty()) {
    const PendingRead& read = pending_reads_.front();
    if (read.peer.is_set()) {
      send(read.peer, ReadReply{.id = ReadId(read.context), .ok = false});
    } else {
      context_.output->reads.push_back({.context = read.context, .refusal = refusal});
    }
    pending_reads_.pop_front();
  }
}

void Raft::fail_forwarded_reads() {
  for (const ForwardedRead& read : forwarded_reads_) {
    context_.output->reads.push_back({.context = read.context, .refusal = Refusal::kLeaderChanged});
  }
  forwarded_reads_.clear();
}

void Raft::tick_forwarded_reads() {
  if (forwarded_reads_.empty() || context_.now < read_retry_at_) return;
  read_retry_at_ = context_.now + options_.election_timeout;
  send(leader_, ReadRequest{.id = forwarded_reads_.back().id});
}

void Raft::on(const ClockLeaseSetting& input) {
  clock_lease_enabled_ = input.enabled;
}

void Raft::forget_promises() {
  first_promise_round_ = heartbeat_round_.next();
  for (Peer& peer : peers_) peer.promised_not_to_vote = false;
}

Instant Raft::clock_lease_expiry() const {
  if (role_ != Role::kLeader || !clock_lease_enabled_ || clock_lease_forfeited_) return Instant::min();
  auto held_at = [&](Instant from) {
    return has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
      if (id == options_.self) return vote_.incarnation == incarnation;
      const Peer* peer = peers_.find_peer(id);
      return counts_as_voter(*peer, incarnation) && peer->promised_not_to_vote &&
             peer->promise_round_started_at >= from;
    });
  };
  Instant from = Instant::min();
  if (held_at(context_.now)) from = context_.now;  // this server is the only voter
  for (const Peer& peer : peers_) {
    if (peer.promised_not_to_vote && peer.promise_round_started_at > from && held_at(peer.promise_round_started_at))
      from = peer.promise_round_started_at;
  }
  if (from == Instant::min()) return from;
  const int64_t timeout = promise_duration().count();
  return from + Duration(timeout - timeout / 1'000'000 * 2 * options_.clock_drift_ppm_max);
}

void Raft::add_read(PendingRead read) {
  if (pending_reads_.size() >= options_.reads_pending_max) {
    REACHED(read_overload);
    if (read.peer.is_set()) {
      send(read.peer, ReadReply{.id = ReadId(read.context), .ok = false});
    } else {
      context_.output->reads.push_back({.context = read.context, .refusal = Refusal::kOverloaded});
    }
    return;
  }
  const bool running = !pending_reads_.empty() && pending_reads_.front().round.value() != 0;
  pending_reads_.push_back(read);
  if (!running) start_read_round();
}

void Raft::start_read_round() {
  // A leader does not know the true commit index until it has committed an entry in its term.
  if (state_.commit() < first_index_of_term_) return;
  broadcast_heartbeat();
  add_reads_to_round();
  finish_reads();
}

void Raft::add_reads_to_round() {
  if (state_.commit() < first_index_of_term_) return;
  for (size_t i = 0; i < pending_reads_.size(); ++i) {
    if (pending_reads_[i].round.value() != 0) continue;
    pending_reads_[i].round = heartbeat_round_;
    pending_reads_[i].index = state_.commit();
  }
}

}  // namespace conclave::raft
