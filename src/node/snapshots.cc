#include <algorithm>
#include <utility>

#include "base/mark.h"
#include "node/replica.h"
#include "raft/codec.h"

namespace conclave::node {
namespace {

// The delay before another snapshot is taken after one failed.
constexpr Duration kSnapshotRetry = std::chrono::seconds(5);
// The limit on concurrent chunk reads. It allows one per peer, plus some retries.
constexpr size_t kChunksPendingMax = 16;

}  // namespace

// Returns the number of applied bytes that triggers a snapshot. The first threshold depends on the server's position in
// the member list, which staggers the members' snapshots from then on.
uint64_t Replica::snapshot_due_bytes() const {
  const uint64_t due = std::max<uint64_t>(options_.snapshot_log_bytes, keyspace_->store().used_bytes() / 4);
  if (counters_.snapshots_taken > 0) return due;
  const auto members = raft_.membership().members();
  const auto self = std::ranges::find(members, options_.raft.self, &Member::id);
  if (self == members.end()) return due;
  return due - due * static_cast<uint64_t>(self - members.begin()) / members.size();
}

void Replica::begin_snapshot(Instant now) {
  if (taking_ || install_ || keyspace_->is_busy() || now < snapshot_not_before_) return;
  if (!retake_snapshot_ && applied_bytes_ < snapshot_due_bytes()) return;
  // A snapshot must record the membership, which a newly joined server does not know yet.
  const Membership& membership = raft_.membership_at(applied_);
  if (membership.empty()) return;
  const SnapshotMark mark{.last = {.term = applied_term_, .index = applied_}, .membership = membership};
  applied_bytes_ = 0;
  retake_snapshot_ = false;
  taking_.emplace(Taking{.mark = mark, .reader = std::make_unique<keyspace::SnapshotReader>(*keyspace_)});
  world_.store(SnapshotBeginJob{.group = options_.raft.group, .mark = mark});
}

// Passes the next slice of the snapshot to the disk, unless the disk is behind.
void Replica::read_snapshot() {
  if (!taking_ || taking_->reader == nullptr || taking_->pending >= options_.snapshot_bytes_pending_max) return;
  SnapshotContentJob job{.group = options_.raft.group};
  job.last = taking_->reader->read(job.content);
  taking_->pending += job.content.size();
  if (job.last) taking_->reader.reset();
  world_.store(std::move(job));
}

void Replica::on(Instant, const SnapshotContentTaken& result) {
  if (taking_) taking_->pending -= std::min(taking_->pending, result.bytes);
}

void Replica::on(Instant now, const SnapshotStored& result) {
  taking_.reset();
  ++counters_.snapshots_taken;
  // A newer snapshot from a peer may have been installed in the meantime.
  if (result.mark.last.index <= raft_.snapshot().last.index) return;
  step(now, raft::Compact{.mark = result.mark, .keep_from = result.keep_from});
}

void Replica::on(Instant now, const SnapshotNotStored&) {
  taking_.reset();
  snapshot_not_before_ = now + kSnapshotRetry;
  // Make the snapshot due as soon as the retry delay ends.
  applied_bytes_ = snapshot_due_bytes();
}

// Reads the chunk that `message` describes from disk, and then sends the message.
void Replica::send_chunk(const raft::Message& message) {
  if (chunks_.size() >= kChunksPendingMax) return;  // Raft retries later
  const auto& chunk = std::get<raft::SnapshotChunk>(message.body);
  chunks_.emplace(++last_chunk_, message);
  world_.store(
      ChunkReadJob{.group = options_.raft.group, .mark = chunk.mark, .offset = chunk.offset, .message = last_chunk_});
}

void Replica::on(Instant now, ChunkRead& result) {
  const auto node = chunks_.extract(result.message);
  if (!result.found) {
    if (result.mark.last == raft_.snapshot().last && now >= retaken_at_ + kSnapshotRetry) {
      // The newest snapshot file is damaged or missing, so take a new snapshot.
      REACHED(snapshot_taken_again);
      retake_snapshot_ = true;
      retaken_at_ = now;
    }
    step(now, raft::SnapshotUnreadable{.mark = result.mark});
    return;
  }
  if (node.empty()) return;
  raft::Message message = node.mapped();
  auto& chunk = std::get<raft::SnapshotChunk>(message.body);
  chunk.bytes = result.bytes;
  chunk.total = result.total;
  std::string frame(1, static_cast<char>(FrameKind::kConsensus));
  raft::encode(message, frame);
  world_.send(message.header.to, env::Lane::kBulk, std::move(frame));
}

void Replica::store_chunk(const raft::ChunkToStore& chunk) {
  world_.store(ChunkStoreJob{.group = options_.raft.group,
                             .from = chunk.from,
                             .mark = chunk.mark,
                             .offset = chunk.offset,
                             .total = chunk.total,
                             .bytes = std::string(chunk.bytes)});
}

void Replica::on(Instant now, const ChunkStored& result) {
  step(now, raft::ChunkStored{
                .from = result.from, .mark = result.mark, .offset = result.offset, .complete = result.complete});
}

// Replaces the state with a loaded snapshot. The snapshot may or may not include the in-flight writes, so their outcome
// is unknown.
void Replica::on(Instant now, StateLoaded& result) {
  if (!install_ || install_->mark.last != result.mark.last) return;  // superseded by a newer snapshot
  REACHED(state_replaced);
  install_.reset();
  ++counters_.snapshots_installed;
  if (taking_) {
    world_.store(SnapshotAbandonJob{.group = options_.raft.group});
    taking_.reset();
  }
  std::vector<Ticket> unknown;
  for (uint64_t at = writes_.next(0); at != Numbered<PendingWrite>::kNone; at = writes_.next(at + 1)) {
    PendingWrite& write = writes_.at(at);
    if (write.term.value() == 0 || write.ticket == 0) continue;
    unknown.push_back(std::exchange(write.ticket, 0));
  }
  clients_->on_state_replaced();
  keyspace_ = std::move(result.keyspace);
  keyspace_->set_answers({.origin = options_.raft.self, .boot = options_.raft.boot});
  applied_ = result.mark.last.index;
  // If this server was removed and added again, the snapshot may be the only evidence of that.
  look_at_membership();
  applied_bytes_ = 0;
  applying_ = false;
  clients_->on_state_loaded();
  take_settings(now);
  for (const Ticket ticket : unknown) clients_->on_write_unknown(ticket);
  abandon_changes();
  if (result.mark.last.term > applied_term_) {
    applied_term_ = result.mark.last.term;
    on_term_passed(applied_term_);
  }
  // This server may have become the leader while the snapshot was loading.
  if (leads() && applied_term_ == raft_.term() && !lease_clock_.is_leading()) lead_leases(now);
}

}  // namespace conclave::node
