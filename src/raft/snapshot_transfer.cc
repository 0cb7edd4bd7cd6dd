// Sends and receives snapshots in chunks (dissertation 5.1). The driver reads and stores the bytes.
#include <algorithm>

#include "base/mark.h"
#include "raft/raft.h"

namespace conclave::raft {

// In election timeouts. It limits how long a lost chunk goes unnoticed after a stall.
constexpr int kChunkTimeMax = 8;

void Raft::send_chunk(Peer& peer) {
  if (peer.chunk_in_flight) return;
  const bool kept =
      peer.snapshot.last == state_.snapshot().last || peer.snapshot.last == state_.previous_snapshot().last;
  if (peer.snapshot.last.index.value() == 0 || !kept || peer.snapshot.last.index < log_.start().index) {
    peer.snapshot = state_.snapshot();
    peer.snapshot_offset = 0;
  }
  peer.chunk_in_flight = true;
  peer.chunk_sent_at = context_.now;
  // By then the questions about the previous chunk have been answered, so their answers are not taken for a loss.
  peer.offset_question_at = context_.now + options_.election_timeout + peer.last_chunk_time;
  peer.was_asked_for_offset = false;
  send(peer.id, SnapshotChunk{.metadata = peer.snapshot, .commit = state_.commit(), .offset = peer.snapshot_offset});
}

// The question is an empty chunk. It travels behind the real one, so an unchanged offset shows that one to be lost.
void Raft::ask_for_offset_if_due(Peer& peer) {
  if (!peer.chunk_in_flight || context_.now < peer.offset_question_at) return;
  if (peer.snapshot.last != state_.snapshot().last && peer.snapshot.last != state_.previous_snapshot().last) {
    peer.chunk_in_flight = false;  // the file is gone, so the transfer starts again
    return;
  }
  peer.offset_question_at = context_.now + options_.election_timeout;
  peer.was_asked_for_offset = true;
  send(peer.id, SnapshotChunk{.metadata = peer.snapshot, .commit = state_.commit(), .offset = SnapshotChunk::kEnd});
}

void Raft::send_requested_chunk(const Header& header, uint64_t fetch_id, const SnapshotMetadata& metadata,
                                uint64_t offset) {
  if (metadata.last.index.value() == 0) return;
  send(header.from,
       SnapshotChunk{.fetch_id = fetch_id, .metadata = metadata, .commit = state_.commit(), .offset = offset});
}

void Raft::handle(const Header& header, const SnapshotReply& reply) {
  if (reply.fetch_id != 0) {
    const bool older = reply.last == state_.previous_snapshot().last;
    const bool known = older || reply.last == state_.snapshot().last;
    send_requested_chunk(header, reply.fetch_id, older ? state_.previous_snapshot() : state_.snapshot(),
                         known ? reply.offset : 0);
    return;
  }
  Peer* peer = peers_.find_peer(header.from);
  if (header.term > vote_.term) {
    become_follower(header.term, NodeId());
    return;
  }
  peer->last_response_at = context_.now;
  peer->has_responded = true;
  if (reply.installed || reply.offset != peer->snapshot_offset) {
    peer->last_chunk_time = std::min(context_.now - peer->chunk_sent_at, kChunkTimeMax * options_.election_timeout);
  } else if (!peer->was_asked_for_offset) {
    return;  // answering a duplicate would double every later chunk
  }
  peer->chunk_in_flight = false;
  if (reply.installed) {
    peer->match = std::max(peer->match, reply.last.index);
    peer->next = peer->match.next();
    peer->mode = Peer::ReplicationMode::kProbe;
    peer->probe_sent = false;
    peer->snapshot = SnapshotMetadata();
    advance_commit();
    if (role_ != Role::kLeader) return;
    if (peer = peers_.find_peer(header.from); peer != nullptr) send_appends(*peer);
    return;
  }
  peer->snapshot_offset = reply.offset;
  send_chunk(*peer);
}

void Raft::on(const SnapshotUnreadable& input) {
  if (input.metadata.last != state_.previous_snapshot().last) return;
  REACHED(older_snapshot_given_up);
  state_.drop_previous_snapshot();
  if (role_ != Role::kLeader) return;
  for (Peer& peer : peers_) {
    if (peer.mode != Peer::ReplicationMode::kSnapshot || peer.snapshot.last != input.metadata.last) continue;
    peer.chunk_in_flight = false;
    send_chunk(peer);
  }
}

void Raft::handle(const Header& header, const SnapshotChunk& chunk) {
  if (chunk.fetch_id != 0) {
    // A server's term must be at least as high as every term in its log.
    if (header.term > vote_.term) become_follower(header.term, NodeId());
    fetch_.peer = header.from;
    // A leader goes on only with a transfer of its own.
    fetch_.receives_snapshot = header.from != leader_;
    fetch_.retry_at = std::max(fetch_.retry_at, context_.now + options_.election_timeout);
    context_.output->chunk = ChunkToStore{.from = header.from,
                                          .metadata = chunk.metadata,
                                          .offset = chunk.offset,
                                          .total = chunk.total,
                                          .bytes = chunk.bytes};
    return;
  }
  if (header.term < vote_.term) {
    send(header.from, AppendReply{.ok = false});
    return;
  }
  on_leader_message(header);
  if (chunk.metadata.last.index <= state_.commit()) {
    send(header.from, SnapshotReply{.last = chunk.metadata.last, .offset = chunk.total, .installed = true},
         state_.pending_log_write());
    return;
  }
  postpone_repair();
  context_.output->chunk = ChunkToStore{.from = header.from,
                                        .metadata = chunk.metadata,
                                        .offset = chunk.offset,
                                        .total = chunk.total,
                                        .bytes = chunk.bytes};
}

void Raft::on(const ChunkStored& input) {
  if (input.complete) install_snapshot(input.metadata);
  const bool installed = input.metadata.last.index <= state_.commit();
  const bool fetched = fetch_.peer == input.from && leader_ != input.from &&
                       (fetch_.kind == LogFetch::Kind::kRepair || fetch_.kind == LogFetch::Kind::kCatchUp);
  if (!fetched) {
    send(input.from, SnapshotReply{.last = input.metadata.last, .offset = input.offset, .installed = installed},
         installed ? state_.pending_log_write() : WriteSequence());
    return;
  }
  if (!installed) {
    request_chunk(input);
  } else if (fetch_.kind == LogFetch::Kind::kRepair) {
    REACHED(repaired_by_snapshot);
    start_repair();
  } else {
    REACHED(caught_up_by_snapshot);
    continue_catch_up();
  }
}

}  // namespace conclave::raft
