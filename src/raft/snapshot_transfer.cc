#include "raft/snapshot_transfer.h"

#include <algorithm>

#include "base/mark.h"
#include "raft/election.h"
#include "raft/follower.h"
#include "raft/log_fetcher.h"
#include "raft/replicator.h"

namespace conclave::raft {

SnapshotTransfer::SnapshotTransfer(const StepContext& context, PersistentState& state, PeerSet& peers,
                                   Election& election, Replicator& replicator, Follower& follower, LogFetcher& fetcher)
    : context_(context),
      state_(state),
      peers_(peers),
      election_(election),
      replicator_(replicator),
      follower_(follower),
      fetcher_(fetcher),
      log_(state.log()),
      vote_(state.vote()) {}

void SnapshotTransfer::send_chunk(Peer& peer) {
  if (peer.chunk_in_flight) return;
  const bool kept =
      peer.snapshot.last == state_.snapshot().last || peer.snapshot.last == state_.previous_snapshot().last;
  if (peer.snapshot.last.index.value() == 0 || !kept || peer.snapshot.last.index < log_.start().index) {
    peer.snapshot = state_.snapshot();
    peer.snapshot_offset = 0;
  }
  peer.chunk_in_flight = true;
  peer.snapshot_sent_at = context_.now;
  peers_.send(peer.id,
              SnapshotChunk{.metadata = peer.snapshot, .commit = state_.commit(), .offset = peer.snapshot_offset});
}

void SnapshotTransfer::send_requested_chunk(const Header& header, uint64_t fetch_id, const SnapshotMetadata& metadata,
                                            uint64_t offset) {
  if (metadata.last.index.value() == 0) return;
  peers_.send(header.from,
              SnapshotChunk{.fetch_id = fetch_id, .metadata = metadata, .commit = state_.commit(), .offset = offset});
}

void SnapshotTransfer::handle(const Header& header, const SnapshotReply& reply) {
  if (reply.fetch_id != 0) {
    const bool older = reply.last == state_.previous_snapshot().last;
    const bool known = older || reply.last == state_.snapshot().last;
    send_requested_chunk(header, reply.fetch_id, older ? state_.previous_snapshot() : state_.snapshot(),
                         known ? reply.offset : 0);
    return;
  }
  Peer* peer = peers_.find_peer(header.from);
  if (header.term > vote_.term) {
    election_.become_follower(header.term, NodeId());
    return;
  }
  peer->last_response_at = context_.now;
  peer->has_responded = true;
  peer->chunk_in_flight = false;
  if (reply.installed) {
    peer->match = std::max(peer->match, reply.last.index);
    peer->next = peer->match.next();
    peer->mode = Peer::ReplicationMode::kProbe;
    peer->probe_sent = false;
    peer->snapshot = SnapshotMetadata();
    replicator_.advance_commit();
    if (election_.role() != Role::kLeader) return;
    if (peer = peers_.find_peer(header.from); peer != nullptr) replicator_.send_appends(*peer);
    return;
  }
  peer->snapshot_offset = reply.offset;
  send_chunk(*peer);
}

void SnapshotTransfer::on(const SnapshotUnreadable& input) {
  if (input.metadata.last != state_.previous_snapshot().last) return;
  REACHED(older_snapshot_given_up);
  state_.drop_previous_snapshot();
  if (election_.role() != Role::kLeader) return;
  for (Peer& peer : peers_) {
    if (peer.mode != Peer::ReplicationMode::kSnapshot || peer.snapshot.last != input.metadata.last) continue;
    peer.chunk_in_flight = false;
    send_chunk(peer);
  }
}

void SnapshotTransfer::handle(const Header& header, const SnapshotChunk& chunk) {
  if (chunk.fetch_id != 0) {
    // A server's term must be at least as high as every term in its log.
    if (header.term > vote_.term) election_.become_follower(header.term, NodeId());
    fetcher_.extend_deadline();
    context_.output->chunk = ChunkToStore{.from = header.from,
                                          .metadata = chunk.metadata,
                                          .offset = chunk.offset,
                                          .total = chunk.total,
                                          .bytes = chunk.bytes};
    return;
  }
  if (header.term < vote_.term) {
    peers_.send(header.from, AppendReply{.ok = false});
    return;
  }
  election_.on_leader_message(header);
  if (chunk.metadata.last.index <= state_.commit()) {
    peers_.send(header.from, SnapshotReply{.last = chunk.metadata.last, .offset = chunk.total, .installed = true},
                state_.pending_log_write());
    return;
  }
  fetcher_.postpone_repair();
  context_.output->chunk = ChunkToStore{.from = header.from,
                                        .metadata = chunk.metadata,
                                        .offset = chunk.offset,
                                        .total = chunk.total,
                                        .bytes = chunk.bytes};
}

void SnapshotTransfer::on(const ChunkStored& input) {
  if (input.complete) follower_.install_snapshot(input.metadata);
  const bool installed = input.metadata.last.index <= state_.commit();
  const bool fetched =
      fetcher_.fetch().peer == input.from && election_.leader() != input.from &&
      (fetcher_.fetch().kind == LogFetch::Kind::kRepair || fetcher_.fetch().kind == LogFetch::Kind::kCatchUp);
  if (!fetched) {
    peers_.send(input.from, SnapshotReply{.last = input.metadata.last, .offset = input.offset, .installed = installed},
                installed ? state_.pending_log_write() : WriteSequence());
    return;
  }
  if (!installed) {
    fetcher_.extend_deadline();
    peers_.send(input.from,
                SnapshotReply{.fetch_id = fetcher_.fetch().id, .last = input.metadata.last, .offset = input.offset});
  } else if (fetcher_.fetch().kind == LogFetch::Kind::kRepair) {
    REACHED(repaired_by_snapshot);
    fetcher_.start_repair();
  } else {
    REACHED(caught_up_by_snapshot);
    fetcher_.continue_catch_up();
  }
}

}  // namespace conclave::raft
