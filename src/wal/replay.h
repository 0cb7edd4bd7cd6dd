// Rebuilds the state of every group from the scanned batches, and determines which entries are lost.
//
// After a gap of unreadable batches, the directory in the next head gives each group's state. By Log Matching
// (dissertation 3.5), the replayed entries are valid up to the last index at which their term equals the directory's.
// The entries after that index become holes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/entry.h"
#include "wal/entry_index.h"
#include "wal/group_state.h"
#include "wal/segment_scan.h"

namespace conclave::wal {

// Describes a lost entry, which can be fetched from a peer.
struct Hole {
  GroupId group;
  LogIndex index;
  Term term;  // zero if not known
  // The checksum and type of the lost payload, if the record's header was readable.
  std::optional<uint32_t> payload_checksum;
  EntryType type = EntryType::kHole;
  friend bool operator==(const Hole&, const Hole&) = default;
};

// A human-readable description of damage that recovery found.
struct DamageFinding {
  uint64_t sequence = 0;
  uint32_t slot = 0;
  uint32_t from_sector = 0;
  uint32_t to_sector = 0;
  std::string what;
};

// Records in the manifest that a group's state was uncertain when a segment was started.
struct UncertainGroup {
  GroupId group;
  StateCertainty certainty = StateCertainty::kCertain;
  Incarnation uncertain_incarnation;
  friend bool operator==(const UncertainGroup&, const UncertainGroup&) = default;
};

struct ReplayedGroup {
  GroupState state;
  EntryIndex index;
  // Consecutive entries, beginning at index `start`. If there are none, `start` is the next index.
  std::vector<Entry> entries;
  LogIndex start;
  std::map<LogIndex, Hole> holes;
  bool is_followed_by_gap = false;  // unreadable batches follow the group's last known state
};

class Replay final : public ScanVisitor {
 public:
  // Must be called before each segment is scanned. `uncertain_groups` and `all_groups_uncertain` come from the
  // manifest.
  void begin_segment(const SegmentScanPlan& plan, std::span<const UncertainGroup> uncertain_groups,
                     bool all_groups_uncertain);
  void on_batch(const BatchHead& head, BatchBody& body, BatchVerdict verdict) override;
  void on_gap(uint32_t from_sector, uint32_t to_sector) override;
  // Must be called after the last segment is scanned. `manifest_lost` means that the manifest is older than the
  // segments.
  void finish(const ScanResult& newest, bool manifest_lost);

  // Returns kMalformed if the log is inconsistent, for example if more entries are missing than the unreadable bytes
  // could hold. That check also keeps a corrupt head from causing a huge list of holes.
  [[nodiscard]] const Status& status() const { return status_; }
  [[nodiscard]] std::map<GroupId, ReplayedGroup>& groups() { return groups_; }
  [[nodiscard]] std::vector<DamageFinding>& findings() { return findings_; }
  // Returns true if whole groups may have been lost.
  [[nodiscard]] bool may_have_lost_groups() const { return may_have_lost_groups_; }
  [[nodiscard]] uint64_t batches() const { return batch_count_; }
  [[nodiscard]] uint64_t records() const { return record_count_; }
  // Returns the number of the last batch replayed, or zero.
  [[nodiscard]] uint64_t last_batch_number() const { return last_batch_number_; }
  [[nodiscard]] std::span<const GroupId> last_batch_groups() const { return last_batch_groups_; }

 private:
  ReplayedGroup& group(GroupId id);
  void reconcile_with_directory(const GroupState& reported, bool is_segment_base);
  void apply(const Change& change);
  void replay_records(const Change& change, BatchBody& body, uint32_t& ordinal, const BatchLocation& location);
  void drop_from(ReplayedGroup& group, LogIndex from);
  void store_entry(ReplayedGroup& group, Entry entry, const std::optional<Hole>& hole);
  void append_holes_if_plausible(ReplayedGroup& group, LogIndex from, LogIndex to);
  void append_holes(ReplayedGroup& group, LogIndex from, LogIndex to);
  [[nodiscard]] bool charge_holes_to_lost_bytes(LogIndex from, LogIndex to);
  void add_finding(uint32_t from_sector, uint32_t to_sector, std::string what);

  std::map<GroupId, ReplayedGroup> groups_;
  SegmentScanPlan plan_;
  std::vector<DamageFinding> findings_;
  std::string scratch_;
  std::vector<GroupId> last_batch_groups_;
  bool may_have_lost_groups_ = false;
  uint64_t batch_count_ = 0;
  uint64_t record_count_ = 0;
  uint64_t last_batch_number_ = 0;
  // The unreadable bytes that are not yet attributed to a hole, and the first segment with unreadable bytes.
  uint64_t unaccounted_lost_bytes_ = 0;
  uint64_t first_lossy_segment_sequence_ = 0;
  Status status_;
};

// Identifies an intact snapshot file.
struct IntactSnapshot {
  GroupId group;
  Position last;
};

// Moves the group's entries into the state that Raft starts from. If a snapshot is a prefix of this log and covers
// holes, the returned entries begin after those holes.
[[nodiscard]] RecoveredState to_recovered_state(ReplayedGroup& group, std::span<const IntactSnapshot> snapshots);

}  // namespace conclave::wal
