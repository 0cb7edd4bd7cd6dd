// Fetches entries from peers that need not be the leader, either to repair a hole in the log or to catch up before an
// election. It also serves such requests. docs/internals/raft.md gives the safety arguments.
#include <algorithm>
#include <utility>

#include "base/assert.h"
#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

// In election timeouts: how long a silent peer is waited for, and the longest pause before it is asked again.
constexpr int kFetchTimeouts = 4;

void Raft::tick_fetch() {
  if (fetch_.retry_at > context_.now) return;
  fetch_.chunk_request.reset();
  const bool repairs = fetch_.kind == LogFetch::Kind::kRepair;
  const Peer* const peer = peers_.find_peer(fetch_.peer);
  const bool may_still_answer = peer != nullptr && !peer->link_broken &&
                                context_.now < fetch_.asked_at + kFetchTimeouts * options_.election_timeout;
  if (repairs && (peer == nullptr || !log_.has_gap() || fetch_.prev != log_.position_at(log_.last_contiguous_index()) ||
                  fetch_.hole != log_.first_hole())) {
    start_repair();
  } else if (may_still_answer && (!repairs || fetch_.receives_snapshot)) {
    repeat_fetch_request();
  } else if (repairs) {
    fetch_.attempts = 0;
    ask_next_peer();
  } else {
    REACHED(catch_up_abandoned);
    stop_fetch();
    retry_election_soon();
  }
}

void Raft::finish_catch_up_if_durable() {
  if (fetch_.kind == LogFetch::Kind::kAwaitDurable && state_.durable_index() >= log_.last_index()) {
    stop_fetch();
    if (role_ == Role::kFollower && !has_live_leader() && can_campaign()) {
      start_pre_vote();
    }
  }
}

void Raft::handle(const Header& header, const FetchRequest& request) {
  FetchReply reply{.id = request.id,
                   .last = log_.position_at(std::max(log_.last_contiguous_index(), log_.start().index))};
  const bool repair = request.hole.index.value() != 0;
  if (request.prev.index <= log_.start().index && request.prev != log_.start()) {
    // The requester needs entries that are compacted, so send the snapshot. It is committed, so the logs need not be
    // compared.
    send_requested_chunk(header, request.id, state_.snapshot(), 0);
    return;
  }
  if (repair && !log_.matches(request.hole)) {
    // This log may differ from the requester's before that position, so it cannot be used to repair the hole.
    reply.prev = Position();
    send(header.from, reply);
    return;
  }
  if (!log_.matches(request.prev)) {
    reply.prev = log_.last_at_or_before(request.prev.index, request.prev.term);
    send(header.from, reply);
    return;
  }
  reply.ok = true;
  reply.prev = request.prev;
  size_t count = log_.count_entries_within_limits(request.prev.index.next(), options_.entries_per_message_max,
                                                  options_.bytes_per_message_max);
  if (repair && request.hole.index > request.prev.index) {
    count = std::min(count, static_cast<size_t>(request.hole.index - request.prev.index));
  }
  reply.entries = log_.slices(request.prev.index.next(), count);
  send(header.from, reply);
}

void Raft::handle(const Header& header, const FetchReply& reply) {
  if (!reply.entries.empty()) fetch_.last_answer_time = context_.now - fetch_.asked_at;
  if (fetch_.kind == LogFetch::Kind::kRepair) {
    if (!reply.ok || reply.entries.empty()) {
      // Try the next peer. After all peers have failed, wait for the retry timer.
      if (header.from == fetch_.peer && ++fetch_.attempts < peers_.size()) ask_next_peer();
      return;
    }
    if (!log_.matches(reply.prev)) {
      start_repair();  // the log changed after the request was sent
      return;
    }
    merge_entries(reply.entries);
    if (log_.has_gap()) {
      REACHED(repair_goes_on);
      // Fetch the rest from the same peer.
      next_repair_peer_ = static_cast<size_t>(std::ranges::find(peers_, header.from, &Peer::id) - peers_.begin());
      start_repair();
    } else {
      REACHED(repaired_by_peer);
      stop_fetch();
    }
    return;
  }
  if (header.term > vote_.term) become_follower(header.term, NodeId());
  if (!reply.ok) {
    const Position prev = log_.last_at_or_before(reply.prev.index, reply.prev.term);
    const bool progress =
        prev.index < fetch_.prev.index && prev.index >= state_.commit() && reply.prev.index >= log_.start().index;
    if (!progress || ++fetch_.attempts > kMembersMax * 16) {
      stop_fetch();
      reset_election_deadline();
      return;
    }
    fetch_.prev = prev;
    send_fetch_request();
    return;
  }
  if (!log_.matches(reply.prev) || !(log_.last() < reply.last) || reply.entries.empty()) {
    // The peer is no longer ahead, or its newer entries are in a hole.
    stop_fetch();
    retry_election_soon();
    return;
  }
  // The leader of the present term may be alive, and may count on an acknowledgement of the entries to be overwritten.
  if (log_.would_overwrite(reply.entries)) {
    REACHED(catch_up_overwrites);
    become_follower(vote_.term.next(), NodeId());
  }
  merge_entries(reply.entries);
  continue_catch_up();
}

void Raft::start_repair() {
  if (!log_.has_gap() || peers_.empty()) return stop_fetch();
  fetch_ = {.kind = LogFetch::Kind::kRepair, .last_answer_time = fetch_.last_answer_time};
  fetch_.prev = log_.position_at(log_.last_contiguous_index());
  fetch_.hole = log_.first_hole();
  fetch_.peer = peers_.all()[next_repair_peer_++ % peers_.size()].id;
  send_fetch_request();
}

void Raft::ask_next_peer() {
  fetch_.peer = peers_.all()[next_repair_peer_++ % peers_.size()].id;
  fetch_.receives_snapshot = false;
  repeat_fetch_request();
}

void Raft::postpone_repair() {
  if (fetch_.kind == LogFetch::Kind::kRepair) {
    // The leader's snapshot also covers the hole. Only one snapshot can be received at a time, and two transfers would
    // keep resetting each other. The repair resumes if the leader's chunks stop arriving.
    REACHED(repair_gives_way_to_leader);
    fetch_ = {.kind = LogFetch::Kind::kRepair, .retry_at = context_.now + options_.election_timeout};
  }
}

void Raft::consider_catch_up_source(const Peer& peer, Position last) {
  // Fetch from the peer that is furthest ahead, because its log is also recent enough to win the other peers' votes.
  // That peer may have a hole which it cannot repair, so it is asked again only after the others have had a turn.
  const Peer* const chosen = peers_.find_peer(fetch_.peer);
  if (chosen == nullptr || peer.catch_up_attempts < chosen->catch_up_attempts ||
      (peer.catch_up_attempts == chosen->catch_up_attempts && fetch_.target < last)) {
    fetch_.target = last;
    fetch_.peer = peer.id;
  }
}

void Raft::clear_catch_up_source() {
  fetch_.target = {};
  fetch_.peer = NodeId();
}

void Raft::start_catch_up() {
  REACHED(catch_up_started);
  ASSERT(fetch_.peer.is_set());
  ASSERT_CMP(fetch_.target.term, <=, vote_.term);
  abandon_campaign();
  if (Peer* const peer = peers_.find_peer(fetch_.peer)) ++peer->catch_up_attempts;
  fetch_.kind = LogFetch::Kind::kCatchUp;
  fetch_.prev = log_.last();
  fetch_.hole = Position();
  fetch_.attempts = 0;
  send_fetch_request();
}

void Raft::continue_catch_up() {
  if (log_.last() < fetch_.target) {
    fetch_.prev = log_.last();
    fetch_.attempts = 0;
    send_fetch_request();
    return;
  }
  REACHED(caught_up);
  // The fetched entries must be durable before this server campaigns.
  fetch_.kind = LogFetch::Kind::kAwaitDurable;
  fetch_.retry_at = kNever;
  if (state_.durable_index() >= log_.last_index()) {
    stop_fetch();
    if (can_campaign()) start_pre_vote();
  }
}

void Raft::request_chunk(const ChunkStored& stored) {
  const SnapshotReply request{.fetch_id = fetch_.id, .last = stored.metadata.last, .offset = stored.offset};
  // Answering a duplicate would double every later chunk.
  if (std::exchange(fetch_.chunk_request, request) == request) return;
  fetch_.last_answer_time = context_.now - std::exchange(fetch_.asked_at, context_.now);
  fetch_.retry_at = context_.now + std::min(options_.election_timeout + fetch_.last_answer_time,
                                            kFetchTimeouts * options_.election_timeout);
  send(stored.from, request);
}

void Raft::stop_fetch() {
  fetch_ = LogFetch();
}

void Raft::send_fetch_request() {
  fetch_.id = ++last_fetch_id_;
  fetch_.asked_at = context_.now;
  repeat_fetch_request();
}

// Each repeat may bring another copy of a large answer, so the pauses grow with the time that answers take.
void Raft::repeat_fetch_request() {
  const bool takes_turns = fetch_.kind == LogFetch::Kind::kRepair && !fetch_.receives_snapshot;
  const Duration longest = kFetchTimeouts * options_.election_timeout;
  const Duration waited = std::min(context_.now - fetch_.asked_at, longest) / (takes_turns ? std::ssize(peers_) : 1);
  fetch_.retry_at =
      context_.now + 2 * options_.heartbeat_interval + std::clamp(fetch_.last_answer_time, waited, longest);
  send(fetch_.peer, FetchRequest{.id = fetch_.id, .prev = fetch_.prev, .hole = fetch_.hole});
}

}  // namespace conclave::raft
