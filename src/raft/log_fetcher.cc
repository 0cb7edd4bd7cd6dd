// Fetches entries from peers that need not be the leader, either to repair a hole in the log or to catch up before an
// election. It also serves such requests. docs/internals/raft.md gives the safety arguments.
#include <algorithm>

#include "base/assert.h"
#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

void Raft::tick_fetch() {
  if (fetch_.retry_at <= context_.now) {
    if (fetch_.kind == LogFetch::Kind::kRepair) {
      start_repair();
    } else {
      // The peer did not respond in time.
      REACHED(catch_up_abandoned);
      stop_fetch();
      retry_election_soon();
    }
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
  const bool repair = request.position_after_gap.index.value() != 0;
  if (request.prev.index < log_.start().index) {
    // The requested entries are compacted, so send the snapshot. It is committed, so the logs need not be compared.
    send_requested_chunk(header, request.id, state_.snapshot(), 0);
    return;
  }
  if (repair && !log_.matches(request.position_after_gap)) {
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
  if (repair && request.position_after_gap.index > request.prev.index) {
    count = std::min(count, static_cast<size_t>(request.position_after_gap.index - request.prev.index));
  }
  reply.entries = log_.slices(request.prev.index.next(), count);
  send(header.from, reply);
}

void Raft::handle(const Header& header, const FetchReply& reply) {
  if (fetch_.kind == LogFetch::Kind::kRepair) {
    if (!reply.ok || reply.entries.empty()) {
      // Try the next peer. After all peers have failed, wait for the retry timer.
      const uint32_t asked = fetch_.attempts + 1;
      if (asked < peers_.size()) {
        start_repair();
        fetch_.attempts = asked;
      }
      return;
    }
    if (!log_.matches(reply.prev)) {
      start_repair();  // the log changed after the request was sent
      return;
    }
    merge_entries(reply.entries);
    if (log_.has_gap()) {
      REACHED(repair_goes_on);
      --next_repair_peer_;  // fetch the rest from the same peer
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
  merge_entries(reply.entries);
  continue_catch_up();
}

void Raft::start_repair() {
  stop_fetch();
  if (!log_.has_gap() || peers_.empty()) return;
  fetch_.kind = LogFetch::Kind::kRepair;
  fetch_.prev = log_.position_at(log_.last_contiguous_index());
  fetch_.position_after_gap = log_.known_position_after_gap();
  fetch_.peer = peers_.all()[next_repair_peer_++ % peers_.size()].id;
  send_fetch_request();
}

void Raft::postpone_repair() {
  if (fetch_.kind == LogFetch::Kind::kRepair) {
    // The leader's snapshot also covers the hole. Only one snapshot can be received at a time, and two transfers would
    // keep resetting each other. The repair resumes if the leader's chunks stop arriving.
    REACHED(repair_gives_way_to_leader);
    fetch_ = {.kind = LogFetch::Kind::kRepair, .retry_at = context_.now + options_.election_timeout};
  }
}

void Raft::consider_catch_up_source(NodeId peer, Position last) {
  // Fetch from the peer that is furthest ahead, because its log is also recent enough to win the other peers' votes.
  if (fetch_.target < last) {
    fetch_.target = last;
    fetch_.peer = peer;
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
  fetch_.kind = LogFetch::Kind::kCatchUp;
  fetch_.prev = log_.last();
  fetch_.position_after_gap = Position();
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

void Raft::extend_fetch_deadline() {
  fetch_.retry_at = context_.now + options_.election_timeout;
}

void Raft::stop_fetch() {
  fetch_ = LogFetch();
}

void Raft::send_fetch_request() {
  fetch_.id = ++last_fetch_id_;
  fetch_.retry_at = context_.now + 2 * options_.heartbeat_interval;
  send(fetch_.peer,
       FetchRequest{.id = fetch_.id, .prev = fetch_.prev, .position_after_gap = fetch_.position_after_gap});
}

}  // namespace conclave::raft
