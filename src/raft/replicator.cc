// The leader's side of log replication: proposals, heartbeats, flow control and commitment (dissertation 3.5, 3.6,
// 10.2). The leader writes to its own disk in parallel with replicating (10.2.1).
#include <algorithm>
#include <functional>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

// In election timeouts. After a stall, a longer time would excuse a stuck disk for too long.
constexpr int kCommitTimeMax = 3;

void Raft::start_replication() {
  for (Peer& peer : peers_) {
    peer.mode = Peer::ReplicationMode::kProbe;
    peer.probe_sent = false;
    peer.match = LogIndex();
    peer.next = log_.last_index().next();
    peer.inflight_last_indexes.clear();
    peer.window = 0;
    peer.last_response_at = context_.now;
    peer.has_responded = false;
    peer.keeping_up_since = kNever;
    peer.denies_match = false;
    peer.round = ReadId();
    peer.promised_not_to_vote = false;
    peer.last_sent_commit_index = LogIndex();
    peer.chunk_in_flight = false;
  }
  heartbeat_deadline_ = context_.now + options_.heartbeat_interval;
  pace_checked_at_ = context_.now;
  commit_at_pace_check_ = state_.commit();
  heartbeat_round_ = ReadId();
  first_promise_round_ = ReadId();
  uncommitted_bytes_ = 0;
  timed_index_ = LogIndex();
  commit_time_ = {};
  // Entries from earlier terms can only be committed together with an entry of this term (dissertation 3.6.2).
  first_index_of_term_ = append_as_leader(EntryType::kNoop, {});
  broadcast_heartbeat();
}

void Raft::tick_heartbeat() {
  if (heartbeat_deadline_ > context_.now) return;
  const bool reached = has_quorum(state_.membership(), [&](NodeId id, Incarnation incarnation) {
    if (id == options_.self) return true;
    const Peer* peer = peers_.find_peer(id);
    // A reply may be queued behind a large frame. But that frame does not prove that the peer hears this server.
    const Duration longest_frame = 6 * default_election_timeout_;
    const Instant heard_at =
        std::clamp(peer->frame_arriving_at, peer->last_response_at, peer->last_response_at + longest_frame);
    return counts_as_voter(*peer, incarnation) && heard_at + options_.election_timeout > context_.now;
  });
  if (!reached && context_.now >= quorum_due_at_) {
    // A leader that cannot reach a quorum steps down so that clients can find a working leader (dissertation 6.2).
    REACHED(leader_lost_quorum);
    become_follower(vote_.term, NodeId());
    return;
  }
  heartbeat_deadline_ = context_.now + options_.heartbeat_interval;
  check_pace();
  transfer_if_disk_stalled();
  admit_caught_up_member();
  broadcast_heartbeat();
  add_reads_to_round();
}

void Raft::check_pace() {
  if (context_.now < pace_checked_at_ + options_.election_timeout / 2 + commit_time_) return;
  for (Peer& peer : peers_) {
    const bool keeps_up = peer.has_responded && context_.now < peer.last_response_at + options_.election_timeout &&
                          peer.match >= commit_at_pace_check_ && !peer.denies_match;
    peer.keeping_up_since = keeps_up ? std::min(peer.keeping_up_since, context_.now) : kNever;
  }
  pace_checked_at_ = context_.now;
  commit_at_pace_check_ = state_.commit();
}

void Raft::on(const Propose& input) {
  ProposalResult& result = context_.output->proposal.emplace();
  if (role_ != Role::kLeader) {
    result.refusal = Refusal::kNotLeader;
    return;
  }
  if (is_transferring()) {
    result.refusal = Refusal::kTransferring;
    return;
  }
  size_t bytes = 0;
  for (const SharedBytes& command : input.commands) {
    if (command.size() > kEntryBytesMax) {
      result.refusal = Refusal::kTooLarge;
      return;
    }
    bytes += command.size();
  }
  if (uncommitted_bytes_ > 0 && uncommitted_bytes_ + bytes > options_.uncommitted_bytes_max) {
    REACHED(proposal_overload);
    result.refusal = Refusal::kOverloaded;
    return;
  }
  result.term = vote_.term;
  result.first = log_.last_index().next();
  for (const SharedBytes& command : input.commands) append_as_leader(EntryType::kCommand, command);
  if (!input.commands.empty()) broadcast_appends();
}

void Raft::on_peer_link_broken(const LinkBroken& input) {
  if (Peer* peer = peers_.find_peer(input.peer)) {
    peer->link_broken = true;
    if (role_ == Role::kLeader && peer->mode == Peer::ReplicationMode::kReplicate) {
      // The in-flight messages are lost, so probe for the position at which to resume.
      peer->mode = Peer::ReplicationMode::kProbe;
      peer->probe_sent = false;
      peer->next = peer->match.next();
      peer->inflight_last_indexes.clear();
    }
  }
}

void Raft::handle(const Header& header, const AppendReply& reply) {
  if (header.term > vote_.term) {
    become_follower(header.term, NodeId());
    return;
  }
  if (header.term < vote_.term || role_ != Role::kLeader) return;  // stale reply
  Peer* peer = peers_.find_peer(header.from);
  peer->last_response_at = context_.now;
  peer->has_responded = true;
  // A refusal that names no entry is only a sign of life, which a follower gives while a large frame arrives.
  if (reply.ok || reply.rejected_prev_index != LogIndex())
    peer->denies_match = !reply.ok && reply.rejected_prev_index <= peer->match;
  if (reply.round > peer->round) peer->round = reply.round;
  if (reply.promised_not_to_vote && reply.round >= first_promise_round_ &&
      heartbeat_round_ - reply.round < round_start_times_.size()) {
    const Instant started_at = round_start_times_[reply.round.value() % round_start_times_.size()];
    if (!peer->promised_not_to_vote || started_at > peer->promise_round_started_at)
      peer->promise_round_started_at = started_at;
    peer->promised_not_to_vote = true;
  }
  if (reply.ok) {
    if (reply.match > peer->match) {
      peer->match = reply.match;
      // The watermark gets a position only from this term's first entry on, because nothing is committed before. The
      // term of a compacted entry is unknown.
      const bool has_position = reply.match >= std::max(first_index_of_term_, log_.start().index);
      const Position last = has_position ? log_.position_at(reply.match) : Position();
      merge_watermark(
          *peer,
          {.node = peer->id, .boot = peer->boot, .incarnation = peer->incarnation, .term = vote_.term, .last = last});
    }
    // The probe's entries may still await the peer's disk. If they were lost, it rejects the next heartbeat.
    if (peer->mode == Peer::ReplicationMode::kProbe && peer->probe_sent) peer->next = peer->probe_last.next();
    if (peer->mode != Peer::ReplicationMode::kReplicate &&
        (peer->mode != Peer::ReplicationMode::kSnapshot || peer->match >= log_.start().index)) {
      peer->mode = Peer::ReplicationMode::kReplicate;
      peer->inflight_last_indexes.clear();
      peer->next = std::max(peer->next, log_.first_index());
    }
    peer->next = std::max(peer->next, peer->match.next());
    while (!peer->inflight_last_indexes.empty() && peer->inflight_last_indexes.front() <= peer->match) {
      peer->inflight_last_indexes.pop_front();
      ++peer->acks_in_window;
    }
    grow_window(*peer);
    // Committing a configuration can remove the peer or make this server step down.
    advance_commit();
    if (role_ != Role::kLeader) return;
    finish_reads();
    if (peer = peers_.find_peer(header.from); peer == nullptr) return;
    send_appends(*peer);
    if (peer->mode == Peer::ReplicationMode::kReplicate && peer->last_sent_commit_index < state_.commit())
      send_append(*peer, 0);
    finish_transfer_if_caught_up();
    admit_caught_up_member();
    return;
  }
  finish_reads();
  if (peer->mode == Peer::ReplicationMode::kSnapshot) return;
  if (peer->mode == Peer::ReplicationMode::kReplicate) {
    // A rejection at or below the acknowledged index is stale.
    if (reply.rejected_prev_index <= peer->match) return;
    // A message was lost, perhaps because a queue overflowed. Each loss delays the peer by a heartbeat or two, so halve
    // the window. It grows again as messages are acknowledged.
    REACHED(window_narrowed);
    peer->window = std::max<size_t>(window_size(*peer) / 2, 1);
    peer->acks_in_window = 0;
    peer->mode = Peer::ReplicationMode::kProbe;
    peer->inflight_last_indexes.clear();
  } else if (reply.rejected_prev_index != peer->next.prev() || reply.rejected_prev_index <= peer->match) {
    return;  // a reply to an earlier probe, or one that leaves nothing to back up to
  }
  // Back up to the follower's hint, but never past the entries that are known to match.
  const Position agree =
      log_.last_at_or_before(std::min(reply.match_hint.index, log_.last_index()), reply.match_hint.term);
  LogIndex next = std::max(agree.index.next(), peer->match.next());
  if (reply.match_hint.index < log_.start().index) next = std::max(reply.match_hint.index.next(), peer->match.next());
  peer->next = std::min(next, std::max(peer->next.prev(), peer->match.next()));
  peer->probe_sent = false;
  send_appends(*peer);
}

LogIndex Raft::append_as_leader(EntryType type, SharedBytes payload) {
  ASSERT(role_ == Role::kLeader);
  const LogIndex index = log_.last_index().next();
  uncommitted_bytes_ += payload.size();
  if (timed_index_ == LogIndex()) {
    timed_index_ = index;
    timed_since_ = context_.now;
  }
  state_.append({.index = index, .term = vote_.term, .type = type, .payload = std::move(payload)});
  if (type == EntryType::kConfiguration) adopt_configuration(log_.entry(index));
  return index;
}

void Raft::send_append(Peer& peer, size_t count) {
  AppendRequest request{
      .prev = log_.position_at(peer.next.prev()),
      .commit = state_.commit(),
      .round = heartbeat_round_,
      .promise_duration = uses_clock_lease() ? promise_duration() : Duration::zero(),
      // Only the number of entries matters here. They are attached again at the end of the step, when the log is final.
      .entries = log_.slices(peer.next, count),
  };
  // Watermarks are piggybacked on heartbeats and on commit index updates.
  if (peer.last_sent_commit_index < state_.commit() || count == 0)
    request.durable_watermarks = peers_.watermarks_to_send();
  peer.last_sent_commit_index = state_.commit();
  send(peer.id, request);
}

void Raft::send_appends(Peer& peer) {
  if (peer.mode != Peer::ReplicationMode::kSnapshot && peer.next <= log_.start().index) {
    REACHED(peer_needs_snapshot);
    peer.mode = Peer::ReplicationMode::kSnapshot;
    peer.snapshot = SnapshotMetadata();
    peer.chunk_in_flight = false;
  }
  switch (peer.mode) {
    case Peer::ReplicationMode::kSnapshot:
      send_chunk(peer);
      break;
    case Peer::ReplicationMode::kProbe: {
      if (peer.probe_sent) return;
      peer.probe_sent = true;
      const size_t count =
          log_.count_entries_within_limits(peer.next, options_.entries_per_message_max, options_.bytes_per_message_max);
      peer.probe_last = peer.next.prev() + count;
      send_append(peer, count);
      break;
    }
    case Peer::ReplicationMode::kReplicate:
      while (peer.next <= log_.last_index() && peer.inflight_last_indexes.size() < window_size(peer)) {
        const size_t count = log_.count_entries_within_limits(peer.next, options_.entries_per_message_max,
                                                              options_.bytes_per_message_max);
        send_append(peer, count);
        peer.next = peer.next + count;
        peer.inflight_last_indexes.push_back(peer.next.prev());
      }
      break;
  }
}

void Raft::broadcast_appends() {
  for (Peer& peer : peers_) send_appends(peer);
}

void Raft::broadcast_heartbeat() {
  ++heartbeat_round_;
  round_start_times_[heartbeat_round_.value() % round_start_times_.size()] = context_.now;
  for (Peer& peer : peers_) {
    const size_t before = context_.output->messages.size();
    if (peer.mode == Peer::ReplicationMode::kSnapshot) {
      ask_for_offset_if_due(peer);
      send_chunk(peer);
      // The peer's next entry is compacted, so the heartbeat refers to the start of the log.
      const LogIndex next = peer.next;
      peer.next = log_.first_index();
      send_append(peer, 0);
      peer.next = next;
      continue;
    }
    send_appends(peer);
    if (context_.output->messages.size() != before) continue;
    if (peer.mode == Peer::ReplicationMode::kProbe && !peer.has_responded &&
        peer.last_sent_commit_index < state_.commit()) {
      // A peer that cannot store the term does not answer, but still serves watches. It gets what the probe has room
      // for.
      const LogIndex next = peer.next;
      const LogIndex last = next.prev() + log_.count_entries_within_limits(next, options_.entries_per_message_max,
                                                                           options_.bytes_per_message_max);
      peer.next = peer.probe_last.next();
      send_append(peer, last - peer.probe_last);
      peer.next = next;
      peer.probe_last = last;
    }
    // A probe is repeated without its entries, so that the reply need not wait for a disk.
    send_append(peer, 0);
  }
}

void Raft::advance_commit() {
  ASSERT(role_ == Role::kLeader);
  // Find the highest index that is durable on a majority of each configuration. The leader's own disk need not be part
  // of that majority.
  const Membership& members = state_.membership();
  auto majority_of = [&](bool before) {
    std::array<LogIndex, kMembersMax> matches{};
    size_t voters = 0;
    for (const Member& member : members.members()) {
      const MemberRole role = before ? member.old_role : member.role;
      if (role != MemberRole::kVoter) continue;
      const Incarnation incarnation = before ? member.old_incarnation : member.incarnation;
      if (member.id == options_.self) {
        matches[voters++] = incarnation == vote_.incarnation ? state_.durable_index() : LogIndex();
      } else {
        const Peer* peer = peers_.find_peer(member.id);
        matches[voters++] = counts_as_voter(*peer, incarnation) ? peer->match : LogIndex();
      }
    }
    if (voters == 0) return LogIndex();
    std::sort(matches.begin(), matches.begin() + static_cast<ptrdiff_t>(voters), std::greater<>());
    return matches[voters / 2];
  };
  LogIndex index = majority_of(false);
  if (members.is_joint()) index = std::min(index, majority_of(true));
  // Only entries of the current term are committed by counting replicas (dissertation 3.6.2).
  if (index <= state_.commit() || log_.term_at(index) != vote_.term) return;
  for (LogIndex at = std::max(state_.commit().next(), first_index_of_term_); at <= index; ++at) {
    uncommitted_bytes_ -= log_.entry(at).payload.size();
  }
  state_.set_commit(index);
  measure_commit_time();
  on_configuration_committed();
  if (role_ != Role::kLeader) return;
  for (Peer& peer : peers_) {
    send_appends(peer);
    // Followers serve clients too, so send them the commit index now instead of with the next entry.
    if (peer.mode == Peer::ReplicationMode::kReplicate && peer.last_sent_commit_index < state_.commit())
      send_append(peer, 0);
  }
  start_reads_awaiting_commit();
  finish_transfer_if_caught_up();
}

void Raft::measure_commit_time() {
  if (timed_index_ == LogIndex()) return;
  // An entry that is still waiting counts too, so that sudden slowness shows at once.
  const Duration took = std::min(context_.now - timed_since_, kCommitTimeMax * default_election_timeout_);
  if (timed_index_ <= state_.commit()) {
    timed_index_ = LogIndex();
    // A far quicker commit shows that the slowness has passed.
    commit_time_ = std::min(commit_time_ * 3 / 4, 16 * took);
  }
  commit_time_ = std::max(commit_time_, took);
}

size_t Raft::window_size(const Peer& peer) const {
  return peer.window == 0 ? options_.inflight_messages_max : peer.window;
}

void Raft::grow_window(Peer& peer) const {
  if (peer.window == 0 || peer.acks_in_window < peer.window) return;
  peer.acks_in_window = 0;
  if (++peer.window >= options_.inflight_messages_max) peer.window = 0;
}

}  // namespace conclave::raft
