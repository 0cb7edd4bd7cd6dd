#include "node/common/snapshotter.h"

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
// A write during a snapshot is in memory up to three times: as history, as log, and as the log of the snapshot before.
// At this pace, all of that is as large as the state, which is what the sizing formula allows.
constexpr uint64_t kSnapshotBytesPerBulkByte = 3;
constexpr uint64_t kRelaxedLogBytesPerStateByte = 2;
// With the defaults, a start then replays no more log than it does with a state of half the quota.
constexpr uint64_t kRelaxedThresholdFactorMax = 4;

}  // namespace

Snapshotter::Snapshotter(ReplicaContext& context, RaftDriver& driver, AppliedState& state, DiskBudget& disk_budget)
    : context_(context),
      driver_(driver),
      state_(state),
      disk_budget_(disk_budget),
      options_(context.options),
      host_(context.host),
      raft_(driver.raft()) {}

bool Snapshotter::is_late() const {
  return snapshot_in_progress_ &&
         bytes_applied_since_snapshot_ >= std::max(threshold_bytes(), options_.late_snapshot_log_bytes_min);
}

size_t Snapshotter::bulk_bytes_allowed() const {
  if (!is_late()) return SIZE_MAX;
  // Every member takes an equal share, so that the clients of one cannot starve those of another.
  const uint64_t members = std::max<uint64_t>(1, raft_.membership().members().size());
  const uint64_t share = snapshot_in_progress_->written_bytes / (kSnapshotBytesPerBulkByte * members);
  return share - std::min(share, snapshot_in_progress_->bulk_bytes_sent);
}

void Snapshotter::record_bulk_sent(size_t bytes) {
  if (is_late()) snapshot_in_progress_->bulk_bytes_sent += bytes;
}

void Snapshotter::start_if_due(Instant now) {
  if (pending_install_ || disk_budget_.has_lost_log()) return;
  disk_budget_.drop_fallback_if_due();
  if (snapshot_in_progress_ || state_.keyspace().is_busy() || now < snapshot_not_before_) return;
  // The commands' bytes are what the log takes in memory. On disk, one small write at a time takes far more.
  const uint64_t threshold = relaxed_threshold_bytes();
  if (!must_retake_snapshot_ && bytes_applied_since_snapshot_ < threshold &&
      !disk_budget_.is_snapshot_due(now, threshold)) {
    return;
  }
  // A restart can use only a snapshot that the log on disk reaches, and this one would delete the last such.
  if (raft_.status().durable < raft_.snapshot().last.index) return;
  // A snapshot must record the membership, so a newly joined server cannot take one until it knows the membership.
  const Membership& membership = raft_.membership_at(state_.applied());
  if (membership.empty()) return;
  const SnapshotMetadata metadata{.last = {.term = state_.applied_term(), .index = state_.applied()},
                                  .membership = membership};
  bytes_applied_since_snapshot_ = 0;
  state_bytes_at_snapshot_ = disk_budget_.state_bytes();
  must_retake_snapshot_ = false;
  snapshot_in_progress_.emplace(
      LocalSnapshot{.metadata = metadata, .reader = std::make_unique<keyspace::SnapshotReader>(state_.keyspace())});
  host_.store(SnapshotBeginJob{.metadata = metadata, .fallback = raft_.snapshot().last.index});
}

void Snapshotter::write_next_slice() {
  if (!has_work()) return;
  SnapshotContentJob job{};
  job.last = snapshot_in_progress_->reader->read(job.content);
  snapshot_in_progress_->queued_bytes += job.content.size();
  if (job.last) snapshot_in_progress_->reader.reset();
  host_.store(std::move(job));
}

void Snapshotter::on(Instant, const SnapshotContentWritten& result) {
  if (!snapshot_in_progress_) return;
  snapshot_in_progress_->queued_bytes -= std::min(snapshot_in_progress_->queued_bytes, result.bytes);
  snapshot_in_progress_->written_bytes += result.bytes;
}

void Snapshotter::on(Instant now, const SnapshotStored& result) {
  snapshot_in_progress_.reset();
  ++context_.counters.snapshots_taken;
  disk_budget_.on_snapshot_stored();
  // A newer snapshot from a peer may have been installed in the meantime.
  if (result.metadata.last.index <= raft_.snapshot().last.index) return;
  driver_.step(now, raft::Compact{.metadata = result.metadata, .keep_from = result.keep_from});
}

void Snapshotter::on(Instant now, const SnapshotNotStored&) {
  snapshot_in_progress_.reset();
  snapshot_not_before_ = now + kSnapshotRetryDelay;
  must_retake_snapshot_ = true;
}

void Snapshotter::on(Instant now, const SnapshotVerified& result) {
  disk_budget_.on(now, result);
  if (!result.is_intact && result.metadata.last == raft_.snapshot().last) must_retake_snapshot_ = true;
}

// Unlike the log, a snapshot that somebody has deleted or truncated can be written again from memory.
void Snapshotter::on(const SpaceMeasured& result) {
  if (!snapshot_in_progress_ && result.newest_snapshot && *result.newest_snapshot < raft_.snapshot().last.index)
    must_retake_snapshot_ = true;
}

void Snapshotter::send_chunk(const raft::Message& message) {
  if (pending_chunks_.size() >= kChunksPendingMax) return;  // Raft retries later
  const auto& chunk = std::get<raft::SnapshotChunk>(message.body);
  pending_chunks_.emplace(++last_chunk_id_, message);
  host_.store(ChunkReadJob{.metadata = chunk.metadata, .offset = chunk.offset, .message = last_chunk_id_});
}

void Snapshotter::on(Instant now, ChunkRead& result) {
  const auto node = pending_chunks_.extract(result.message);
  if (!result.found) {
    if (result.metadata.last == raft_.snapshot().last && now >= last_retake_at_ + kSnapshotRetryDelay) {
      // The newest snapshot file is damaged or missing, so take a new snapshot.
      REACHED(snapshot_taken_again);
      must_retake_snapshot_ = true;
      last_retake_at_ = now;
    }
    driver_.step(now, raft::SnapshotUnreadable{.metadata = result.metadata});
    return;
  }
  if (node.empty()) return;
  raft::Message message = node.mapped();
  auto& chunk = std::get<raft::SnapshotChunk>(message.body);
  chunk.bytes = result.bytes;
  chunk.total = result.total;
  chunk.offset = std::min(chunk.offset, chunk.total);
  std::string frame(1, static_cast<char>(FrameKind::kConsensus));
  raft::encode(message, frame);
  host_.send(message.header.to, env::Lane::kBulk, std::move(frame));
}

void Snapshotter::on_snapshot_data_received(const raft::Output& output) {
  if (output.install) pending_install_ = {.metadata = *output.install, .after = output.write->sequence};
  if (output.chunk) store_chunk(*output.chunk);
}

void Snapshotter::on(Instant now, const ChunkStored& result) {
  driver_.step(
      now, raft::ChunkStored{
               .from = result.from, .metadata = result.metadata, .offset = result.offset, .complete = result.complete});
}

void Snapshotter::on_persisted(const WritePersisted& result) {
  if (pending_install_ && !pending_install_->loading && pending_install_->after <= result.sequence) {
    pending_install_->loading = true;
    host_.store(LoadSnapshotJob{.metadata = pending_install_->metadata});
  }
}

bool Snapshotter::finish_install(const SnapshotMetadata& metadata) {
  if (!pending_install_ || pending_install_->metadata.last != metadata.last)
    return false;  // superseded by a newer snapshot
  REACHED(state_replaced);
  pending_install_.reset();
  ++context_.counters.snapshots_installed;
  if (snapshot_in_progress_) {
    host_.store(SnapshotAbandonJob{});
    snapshot_in_progress_.reset();
  }
  bytes_applied_since_snapshot_ = 0;
  must_retake_snapshot_ = false;
  return true;
}

uint64_t Snapshotter::threshold_bytes() const {
  const uint64_t due = std::max(options_.snapshot_threshold_bytes, disk_budget_.state_bytes() / 4);
  if (context_.counters.snapshots_taken > 0) return due;
  const auto members = raft_.membership().members();
  const auto self = std::ranges::find(members, options_.raft.self, &Member::id);
  if (self == members.end()) return due;
  return due - due * static_cast<uint64_t>(self - members.begin()) / members.size();
}

// A full history is several times the ordinary threshold, and rewriting it that often takes a quarter of a busy
// server's time. The present size would not do, because a compaction halves it on all servers at once.
uint64_t Snapshotter::relaxed_threshold_bytes() const {
  if (!is_memory_ample_ || !disk_budget_.has_ample_space()) return threshold_bytes();
  return std::max(threshold_bytes(), std::min(kRelaxedLogBytesPerStateByte * state_bytes_at_snapshot_,
                                              kRelaxedThresholdFactorMax * options_.snapshot_threshold_bytes));
}

void Snapshotter::store_chunk(const raft::ChunkToStore& chunk) {
  host_.store(ChunkStoreJob{.from = chunk.from,
                            .metadata = chunk.metadata,
                            .offset = chunk.offset,
                            .total = chunk.total,
                            .bytes = std::string(chunk.bytes)});
}

}  // namespace conclave::node
