// Takes snapshots of the keyspace, one slice per turn, and moves snapshot chunks between Raft and the disk.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>

#include "keyspace/snapshot.h"
#include "node/common/applied_state.h"
#include "node/common/disk_budget.h"
#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"

namespace conclave::node {

class Snapshotter {
 public:
  Snapshotter(ReplicaContext& context, RaftDriver& driver, AppliedState& state, DiskBudget& disk_budget);

  // Returns true if another slice of a snapshot can be written now.
  [[nodiscard]] bool has_work() const {
    return snapshot_in_progress_ && snapshot_in_progress_->reader != nullptr &&
           snapshot_in_progress_->queued_bytes < options_.snapshot_bytes_pending_max;
  }
  [[nodiscard]] bool is_installing() const { return pending_install_.has_value(); }

  void set_memory_ample(bool is_ample) { is_memory_ample_ = is_ample; }
  void record_applied(size_t bytes) { bytes_applied_since_snapshot_ += bytes; }
  // Returns how many more bytes of bulk writes this server may send. The log and the history stay in memory until
  // snapshots release them, so writes that outrun a snapshot would use it all. While one is late, they follow its pace.
  [[nodiscard]] size_t bulk_bytes_allowed() const;
  void record_bulk_sent(size_t bytes);
  void start_if_due(Instant now);
  // Passes the next slice of the snapshot to the disk, unless the disk is behind.
  void write_next_slice();
  void on(Instant now, const SnapshotContentWritten& result);
  void on(Instant now, const SnapshotStored& result);
  void on(Instant now, const SnapshotNotStored&);
  void on(Instant now, const SnapshotVerified& result);
  void on(const SpaceMeasured& result);

  // Reads the chunk that `message` describes from disk, and then sends the message.
  void send_chunk(const raft::Message& message);
  void on(Instant now, ChunkRead& result);

  void on_snapshot_data_received(const raft::Output& output);
  void on(Instant now, const ChunkStored& result);
  // Starts loading a received snapshot once the log has durably recorded it.
  void on_persisted(const WritePersisted& result);
  // Called when a snapshot has been loaded. Returns true if it should replace the keyspace.
  bool finish_install(const SnapshotMetadata& metadata);

 private:
  // A snapshot of the local state that is being written.
  struct LocalSnapshot {
    SnapshotMetadata metadata;
    std::unique_ptr<keyspace::SnapshotReader> reader;  // null once everything has been read
    size_t queued_bytes = 0;                           // bytes queued for the disk
    uint64_t written_bytes = 0;
    uint64_t bulk_bytes_sent = 0;  // since this snapshot became late
  };
  // A snapshot from a peer, which is loaded once write `after` is durable.
  struct PendingInstall {
    SnapshotMetadata metadata;
    WriteSequence after;
    bool loading = false;
  };

  // Returns the size of the log that triggers a snapshot. The first threshold depends on the server's position
  // in the member list, which staggers the members' snapshots from then on.
  [[nodiscard]] uint64_t threshold_bytes() const;
  // The same, raised as far as memory and disk allow if the last snapshot was costly.
  [[nodiscard]] uint64_t relaxed_threshold_bytes() const;
  [[nodiscard]] bool is_late() const;
  void store_chunk(const raft::ChunkToStore& chunk);

  ReplicaContext& context_;
  RaftDriver& driver_;
  AppliedState& state_;
  DiskBudget& disk_budget_;
  const ReplicaOptions& options_;
  ReplicaHost& host_;
  const raft::Raft& raft_;

  std::optional<LocalSnapshot> snapshot_in_progress_;
  uint64_t bytes_applied_since_snapshot_ = 0;  // since the last snapshot was started
  uint64_t state_bytes_at_snapshot_ = 0;
  bool is_memory_ample_ = false;
  Instant snapshot_not_before_{};
  bool must_retake_snapshot_ = false;  // the last attempt failed, or the newest snapshot file is unreadable
  Instant last_retake_at_{};

  std::optional<PendingInstall> pending_install_;
  std::map<uint64_t, raft::Message> pending_chunks_;  // messages whose bytes are being read from disk
  uint64_t last_chunk_id_ = 0;
};

}  // namespace conclave::node
