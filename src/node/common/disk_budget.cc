#include "node/common/disk_budget.h"

#include <algorithm>

#include "base/mark.h"
#include "wal/snapshot.h"

namespace conclave::node {
namespace {

constexpr Duration kMeasurementInterval = std::chrono::seconds(1);
// The thresholds, in margins beyond the room for one snapshot.
constexpr uint64_t kAmpleMargins = 16;
constexpr uint64_t kWarningMargins = 8;
constexpr uint64_t kShortMargins = 4;
constexpr uint64_t kTimelineMargins = 1;
// A margin is a segment, or this fraction of a large state, which should not be rewritten for each segment.
constexpr uint64_t kStateBytesPerMargin = 32;
// This leaves time for a second attempt at a snapshot.
constexpr Duration kTimelineGrace = std::chrono::seconds(10);
// One chunk on a slow link, or the verification of a large snapshot, can take this long.
constexpr Duration kFollowerPauseMax = std::chrono::minutes(2);
constexpr Duration kHangingAfterMin = std::chrono::seconds(2);

}  // namespace

DiskBudget::DiskBudget(ReplicaContext& context, RaftDriver& driver, const AppliedState& state)
    : context_(context),
      driver_(driver),
      state_(state),
      raft_(driver.raft()),
      snapshot_at_start_(raft_.snapshot().last.index) {}

// ---- Thresholds ----

void DiskBudget::measure_if_due(Instant now) {
  if (now < next_measurement_at_) return;
  next_measurement_at_ = kNever;
  context_.host.store(MeasureSpaceJob{});
}

void DiskBudget::on(Instant now, const SpaceMeasured& result) {
  const bool is_freeing =
      is_verifying_ || snapshot_due_at_ || result.unfinished_snapshot_bytes > space_.unfinished_snapshot_bytes;
  space_ = result;
  if (next_measurement_at_ == kNever) next_measurement_at_ = now + kMeasurementInterval;
  const bool is_stuck = is_very_short() && (!is_freeing || space_.has_snapshot_failed);
  stuck_since_ = is_stuck ? std::min(stuck_since_, now) : kNever;
  note_followers(now);
}

uint64_t DiskBudget::state_bytes() const {
  return state_.keyspace().store().used_bytes() + state_.keyspace().table_bytes();
}

// The state that a follower is receiving can be far larger than its own.
uint64_t DiskBudget::snapshot_bytes() const {
  return std::max(state_bytes(), space_.incoming_snapshot_bytes);
}

uint64_t DiskBudget::margin_bytes() const {
  return std::max(space_.segment_bytes, state_bytes() / kStateBytesPerMargin);
}

uint64_t DiskBudget::shortfall(uint64_t more_bytes) const {
  const uint64_t snapshot = snapshot_bytes() - std::min(snapshot_bytes(), space_.unfinished_snapshot_bytes);
  const uint64_t needed = snapshot + space_.missing_spare_bytes + more_bytes;
  return needed - std::min(needed, space_.free_bytes);
}

// Under a quota of the file system, writes fail although space seems to be free.
bool DiskBudget::is_short() const {
  return log_state_ == StorageState::kLogFull || space_.has_snapshot_failed ||
         shortfall(kShortMargins * margin_bytes()) > 0;
}

bool DiskBudget::is_very_short() const {
  return shortfall(kTimelineMargins * margin_bytes()) > 0;
}

// A shortfall alone proves little, because a snapshot is compressed. But a restart forgets a failed snapshot, so the
// shortfall counts until the one that is then due has been written.
bool DiskBudget::lacks_snapshot_space() const {
  if (space_.has_snapshot_failed) return true;
  const bool awaits_first_snapshot =
      raft_.snapshot().last.index == snapshot_at_start_ && snapshot_at_start_ < space_.log.end_of_segment;
  return (awaits_first_snapshot || space_.free_bytes < space_.segment_bytes) && shortfall(0) > 0;
}

bool DiskBudget::has_lost_snapshot() const {
  return space_.has_snapshot_failed && space_.newest_snapshot && *space_.newest_snapshot < space_.log.snapshot;
}

// Clusters on slow disks have a longer election timeout.
bool DiskBudget::is_hanging(Instant now) const {
  return driver_.disk_silent_since() <= now - std::max(kHangingAfterMin, 2 * raft_.options().election_timeout);
}

// Writes also wait while the log is full or lost, which is then the cause to name.
StorageState DiskBudget::storage_state(Instant now) const {
  const StorageState files = state_of_files();
  return files < StorageState::kLogFull && is_hanging(now) ? StorageState::kHanging : files;
}

StorageState DiskBudget::state_of_files() const {
  if (has_lost_snapshot()) return StorageState::kFilesLost;
  if (log_state_ != StorageState::kOk) return log_state_;
  if (lacks_snapshot_space()) return StorageState::kNoSnapshotRoom;
  return missing_bytes() > 0 ? StorageState::kLow : StorageState::kOk;
}

std::optional<uint64_t> DiskBudget::free_bytes() const {
  return space_.free_bytes != env::kFreeBytesUnknown ? std::optional(space_.free_bytes) : std::nullopt;
}

// Giving up the second snapshot must not end the warning.
uint64_t DiskBudget::missing_bytes() const {
  const bool lacks_fallback = space_.snapshot_count < wal::kSnapshotsKept;
  const uint64_t missing = shortfall((kWarningMargins * margin_bytes()) + (lacks_fallback ? snapshot_bytes() : 0));
  return missing == 0 ? 0 : missing + space_.used_reserve_bytes;
}

bool DiskBudget::has_ample_space() const {
  return !is_short() && shortfall(kAmpleMargins * margin_bytes()) == 0;
}

uint64_t DiskBudget::free_bytes_asked_of_timeline(Instant now) const {
  if (stuck_since_ > now - kTimelineGrace) return 0;
  return space_.free_bytes + shortfall(kTimelineMargins * margin_bytes());
}

// ---- The older snapshot, and the log back to it ----

void DiskBudget::drop_fallback_if_due() {
  if (is_verifying_ || raft_.snapshot().last.index == verified_snapshot_ || !is_short()) return;
  is_verifying_ = true;
  verified_snapshot_ = raft_.snapshot().last.index;
  context_.host.store(KeepOnlySnapshotJob{.metadata = raft_.snapshot()});
}

void DiskBudget::on(Instant now, const SnapshotVerified& result) {
  is_verifying_ = false;
  if (!result.is_intact || result.metadata.last != raft_.snapshot().last) return;
  REACHED(log_released_for_space);
  driver_.step(now, raft::Compact{.metadata = result.metadata, .keep_from = result.metadata.last.index.next()});
}

// ---- Snapshots ----

// A snapshot frees only what has been applied, so a server that replays a long log first gets to the end of it.
bool DiskBudget::is_snapshot_due(Instant now, uint64_t threshold_bytes) {
  if (!is_log_too_large(now, threshold_bytes)) {
    snapshot_due_at_.reset();
    return false;
  }
  if (!snapshot_due_at_ || *snapshot_due_at_ <= raft_.snapshot().last.index) snapshot_due_at_ = raft_.commit();
  return state_.applied() >= *snapshot_due_at_;
}

bool DiskBudget::is_log_too_large(Instant now, uint64_t threshold_bytes) const {
  const wal::LogExtent& log = space_.log;
  const LogIndex snapshot = raft_.snapshot().last.index;
  if (is_verifying_ || state_.applied() <= snapshot) return false;
  const bool frees_segment = snapshot < log.end_of_segment && log.end_of_segment <= state_.applied();
  if (frees_segment && (log_state_ == StorageState::kLogFull || is_very_short())) return true;
  if (log.snapshot < snapshot && snapshot != snapshot_at_start_) return false;  // the measurement is out of date
  if (frees_segment && is_short() && log.committed_bytes >= margin_bytes()) return true;
  if (log.committed_bytes < std::max(threshold_bytes, kLogBytesPerSnapshotMin)) return false;
  return now >= follower_needs_log_until_ || is_short();
}

// The next snapshot discards what a follower needs that is still before the newest one. If that happened each time, a
// follower on a slow link would start again for ever.
void DiskBudget::note_followers(Instant now) {
  bool is_any_behind = false;
  for (const raft::Peer& peer : raft_.peers()) {
    const std::pair progress(peer.match, peer.snapshot_offset);
    const bool has_advanced = std::exchange(follower_progress_[peer.id], progress) < progress;
    if (!driver_.is_leader() || peer.link_broken || peer.match >= raft_.snapshot().last.index) continue;
    is_any_behind = true;
    if (has_advanced) follower_needs_log_until_ = now + kFollowerPauseMax;
  }
  if (!is_any_behind) follower_needs_log_until_ = Instant::min();
}

}  // namespace conclave::node
