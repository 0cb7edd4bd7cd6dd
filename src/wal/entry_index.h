// Maps a group's log indexes to the batches that hold the entries. Consecutive entries in a batch share one element.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <optional>

#include "base/types.h"

namespace conclave::wal {

struct BatchLocation {
  uint64_t sequence = 0;  // the segment's sequence number
  uint32_t start_sector = 0;
  uint32_t sectors = 0;  // zero if the batch was lost; it was then in segment `sequence` or a later one
  friend bool operator==(const BatchLocation&, const BatchLocation&) = default;
};

class EntryIndex {
 public:
  // Records the location of `count` entries starting at `first`, and forgets any later entries.
  void append(LogIndex first, uint64_t count, const BatchLocation& location);
  // Records a new location for one entry.
  void fill(LogIndex index, const BatchLocation& location);
  void truncate(LogIndex from);
  // Forgets the entries up to and including `through`.
  void release(LogIndex through);
  void clear();
  // Appends another index, whose entries must all come after the entries in this one.
  void join(EntryIndex&& behind);
  [[nodiscard]] std::optional<BatchLocation> find(LogIndex index) const;
  // Returns the sequence number of the oldest segment that holds an entry, or nullopt if the index is empty.
  [[nodiscard]] std::optional<uint64_t> oldest_segment_sequence() const;
  // Returns the last entry that was appended to this segment or an earlier one, or zero.
  [[nodiscard]] LogIndex last_through_segment(uint64_t sequence) const;

 private:
  struct Run {
    LogIndex first;
    uint64_t count = 0;
    BatchLocation location;
  };
  std::deque<Run> runs_;  // sorted and non-overlapping
  std::map<LogIndex, BatchLocation> repaired_entries_;
};

}  // namespace conclave::wal
