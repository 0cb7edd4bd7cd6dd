// Keeps a server within its disk, without a quorum or an operator. It says when the log's size on disk calls for a
// snapshot, and what to give up as the free space falls (docs/internals/replica.md, "Disk space").
//
// The next snapshot is what frees the log, so each threshold is the state's size plus a margin. From the highest down,
// the server warns, keeps one snapshot and little log, and lets the timeline go.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>

#include "node/common/applied_state.h"
#include "node/common/raft_driver.h"
#include "node/common/replica_context.h"

namespace conclave::node {

// Padding alone makes no snapshot due before this much log, which may be as few as 64 entries.
inline constexpr uint64_t kLogBytesPerSnapshotMin = uint64_t{1} << 20;

// Returns the state of a server's storage as far as its log knows it.
[[nodiscard]] inline StorageState storage_state_of(const LogStateChanged& log) {
  if (!log.lost_file.empty()) return StorageState::kFilesLost;
  return log.is_full ? StorageState::kLogFull : StorageState::kOk;
}

class DiskBudget {
 public:
  DiskBudget(ReplicaContext& context, RaftDriver& driver, const AppliedState& state);

  // This needs no deadline, because every replica has a turn at least every two seconds.
  void measure_if_due(Instant now);
  void on(Instant now, const SpaceMeasured& result);
  void on(const LogStateChanged& result) { log_state_ = storage_state_of(result); }
  [[nodiscard]] StorageState storage_state(Instant now) const;
  // The same, without regard to a disk that hangs.
  [[nodiscard]] StorageState state_of_files() const;
  // Returns whether the log is full, is lost or hangs.
  [[nodiscard]] bool cannot_store(Instant now) const { return log_state_ != StorageState::kOk || is_hanging(now); }
  [[nodiscard]] bool is_log_full() const { return log_state_ == StorageState::kLogFull; }
  [[nodiscard]] bool has_lost_log() const { return log_state_ == StorageState::kFilesLost; }
  // Returns whether the snapshot that a restart needs is gone, and there is no room to write it again.
  [[nodiscard]] bool has_lost_snapshot() const;
  // If space is short, has the newest snapshot read back, in order to drop everything before it.
  void drop_fallback_if_due();
  void on(Instant now, const SnapshotVerified& result);
  void on_snapshot_stored() { verified_snapshot_ = LogIndex(); }

  // Returns whether the log on disk calls for a snapshot. `threshold_bytes` applies while there is enough space.
  [[nodiscard]] bool is_snapshot_due(Instant now, uint64_t threshold_bytes);
  // Returns the memory of the state with its history, which a snapshot does not exceed.
  [[nodiscard]] uint64_t state_bytes() const;

  // Returns nullopt until the disk has been measured, or if it reports no size.
  [[nodiscard]] std::optional<uint64_t> free_bytes() const;
  // Returns how much space must be added to end the warning, or zero.
  [[nodiscard]] uint64_t missing_bytes() const;
  // Returns whether a longer log would leave the server far from that warning.
  [[nodiscard]] bool has_ample_space() const;
  // Returns the free space for which the timeline must delete its records. It is zero until nothing else has helped.
  [[nodiscard]] uint64_t free_bytes_asked_of_timeline(Instant now) const;

 private:
  [[nodiscard]] bool is_hanging(Instant now) const;
  [[nodiscard]] uint64_t snapshot_bytes() const;
  [[nodiscard]] uint64_t margin_bytes() const;
  // Returns what is missing for one snapshot, the log's spare segments and `more_bytes`.
  [[nodiscard]] uint64_t shortfall(uint64_t more_bytes) const;
  // Returns whether the last snapshot did not fit, or the next one is unlikely to.
  [[nodiscard]] bool lacks_snapshot_space() const;
  [[nodiscard]] bool is_short() const;
  [[nodiscard]] bool is_very_short() const;
  [[nodiscard]] bool is_log_too_large(Instant now, uint64_t threshold_bytes) const;
  void note_followers(Instant now);

  ReplicaContext& context_;
  RaftDriver& driver_;
  const AppliedState& state_;
  const raft::Raft& raft_;
  const LogIndex snapshot_at_start_;  // a crash may have kept the log from recording it

  StorageState log_state_ = StorageState::kOk;
  SpaceMeasured space_{.free_bytes = env::kFreeBytesUnknown};
  Instant next_measurement_at_ = Instant::min();  // kNever while one is under way
  Instant stuck_since_ = kNever;                  // very short, with nothing else left to free

  std::optional<LogIndex> snapshot_due_at_;
  LogIndex verified_snapshot_;  // the last one that was sent to be read back
  bool is_verifying_ = false;

  std::map<NodeId, std::pair<LogIndex, uint64_t>> follower_progress_;  // its entries, and its bytes of a snapshot
  Instant follower_needs_log_until_ = Instant::min();
};

}  // namespace conclave::node
