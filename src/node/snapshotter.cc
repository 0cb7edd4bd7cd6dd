#include "node/snapshotter.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/mark.h"
#include "raft/codec.h"

namespace conclave::node {

namespace {

// The delay before another snapshot is taken after one failed.
constexpr Duration kSnapshotRetryDelay = std::chrono::seconds(5);
// The limit on concurrent chunk reads. It allows one per peer, plus some retries.
constexpr size_t kChunksPendingMax = 16;

}  // namespace

Snapshotter::Snapshotter(ReplicaContext& context, RaftDriver& driver, AppliedState& state)
    : context_(context),
      driver_(driver),
      state_(state),
      options_(context.options),
      world_(context.world),
      raft_(driver.raft()) {}

void Snapshotter::start_if_due(Instant now) {
  if (writing_ || install_ || state_.keyspace().is_busy() || now < snapshot_not_before_) return;
  if (!retake_snapshot_ && applied_bytes_ < threshold_bytes()) return;
  // A snapshot must record the membership, which a newly joined server does not know yet.
  const Membership& membership = raft_.membership_at(state_.applied());
  if (membership.empty()) return;
  const SnapshotMark mark{.last = {.term = state_.applied_term(), .index = state_.applied()}, .membership = membership};
  applied_bytes_ = 0;
  retake_snapshot_ = false;
  writing_.emplace(
      LocalSnapshot{.mark = mark, .reader = std::make_unique<keyspace::SnapshotReader>(state_.keyspace())});
  world_.store(SnapshotBeginJob{.group = options_.raft.group, .mark = mark});
}

void Snapshotter::write_next_slice() {
  if (!has_work()) return;
  SnapshotContentJob job{.group = options_.raft.group};
  job.last = writing_->reader->read(job.content);
  writing_->pending += job.content.size();
  if (job.last) writing_->reader.reset();
  world_.store(std::move(job));
}

void Snapshotter::on(Instant, const SnapshotContentWritten& result) {
  if (writing_) writing_->pending -= std::min(writing_->pending, result.bytes);
}

void Snapshotter::on(Instant now, const SnapshotStored& result) {
  writing_.reset();
  ++context_.counters.snapshots_taken;
  // A newer snapshot from a peer may have been installed in the meantime.
  if (result.mark.last.index <= raft_.snapshot().last.index) return;
  driver_.step(now, raft::Compact{.mark = result.mark, .keep_from = result.keep_from});
}

void Snapshotter::on(Instant now, const SnapshotNotStored&) {
  writing_.reset();
  snapshot_not_before_ = now + kSnapshotRetryDelay;
  // Make the snapshot due as soon as the retry delay ends.
  applied_bytes_ = threshold_bytes();
}

void Snapshotter::send_chunk(const raft::Message& message) {
  if (pending_chunks_.size() >= kChunksPendingMax) return;  // Raft retries later
  const auto& chunk = std::get<raft::SnapshotChunk>(message.body);
  pending_chunks_.emplace(++last_chunk_id_, message);
  world_.store(ChunkReadJob{
      .group = options_.raft.group, .mark = chunk.mark, .offset = chunk.offset, .message = last_chunk_id_});
}

void Snapshotter::on(Instant now, ChunkRead& result) {
  const auto node = pending_chunks_.extract(result.message);
  if (!result.found) {
    if (result.mark.last == raft_.snapshot().last && now >= last_retake_at_ + kSnapshotRetryDelay) {
      // The newest snapshot file is damaged or missing, so take a new snapshot.
      REACHED(snapshot_taken_again);
      retake_snapshot_ = true;
      last_retake_at_ = now;
    }
    driver_.step(now, raft::SnapshotUnreadable{.mark = result.mark});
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

void Snapshotter::on_received(const raft::Output& output) {
  if (output.install) install_ = {.mark = *output.install, .after = output.write->sequence};
  if (output.chunk) store_chunk(*output.chunk);
}

void Snapshotter::on(Instant now, const ChunkStored& result) {
  driver_.step(now,
               raft::ChunkStored{
                   .from = result.from, .mark = result.mark, .offset = result.offset, .complete = result.complete});
}

void Snapshotter::on_persisted(const Persisted& result) {
  if (install_ && !install_->loading && install_->after <= result.sequence) {
    install_->loading = true;
    world_.store(LoadJob{.group = options_.raft.group, .mark = install_->mark});
  }
}

bool Snapshotter::finish_install(const SnapshotMark& mark) {
  if (!install_ || install_->mark.last != mark.last) return false;  // superseded by a newer snapshot
  REACHED(state_replaced);
  install_.reset();
  ++context_.counters.snapshots_installed;
  if (writing_) {
    world_.store(SnapshotAbandonJob{.group = options_.raft.group});
    writing_.reset();
  }
  applied_bytes_ = 0;
  return true;
}

uint64_t Snapshotter::threshold_bytes() const {
  const uint64_t due = std::max<uint64_t>(options_.snapshot_log_bytes, state_.keyspace().store().used_bytes() / 4);
  if (context_.counters.snapshots_taken > 0) return due;
  const auto members = raft_.membership().members();
  const auto self = std::ranges::find(members, options_.raft.self, &Member::id);
  if (self == members.end()) return due;
  return due - due * static_cast<uint64_t>(self - members.begin()) / members.size();
}

void Snapshotter::store_chunk(const raft::ChunkToStore& chunk) {
  world_.store(ChunkStoreJob{.group = options_.raft.group,
                             .from = chunk.from,
                             .mark = chunk.mark,
                             .offset = chunk.offset,
                             .total = chunk.total,
                             .bytes = std::string(chunk.bytes)});
}

}  // namespace conclave::node
