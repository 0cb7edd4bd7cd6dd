#include "wal/entry_index.h"

#include <algorithm>

namespace conclave::wal {

void EntryIndex::append(LogIndex first, uint64_t count, const BatchLocation& location) {
  truncate(first);
  if (count > 0) runs_.push_back({.first = first, .count = count, .location = location});
}

void EntryIndex::fill(LogIndex index, const BatchLocation& location) {
  repaired_entries_[index] = location;
}

void EntryIndex::truncate(LogIndex from) {
  while (!runs_.empty() && runs_.back().first >= from) runs_.pop_back();
  if (!runs_.empty()) runs_.back().count = std::min(runs_.back().count, from - runs_.back().first);
  repaired_entries_.erase(repaired_entries_.lower_bound(from), repaired_entries_.end());
}

void EntryIndex::release(LogIndex through) {
  while (!runs_.empty() && runs_.front().first + runs_.front().count <= through.next()) runs_.pop_front();
  repaired_entries_.erase(repaired_entries_.begin(), repaired_entries_.upper_bound(through));
}

void EntryIndex::clear() {
  runs_.clear();
  repaired_entries_.clear();
}

void EntryIndex::join(EntryIndex&& behind) {
  runs_.insert(runs_.end(), behind.runs_.begin(), behind.runs_.end());
  repaired_entries_.merge(behind.repaired_entries_);
  behind.clear();
}

std::optional<BatchLocation> EntryIndex::find(LogIndex index) const {
  if (const auto filled = repaired_entries_.find(index); filled != repaired_entries_.end()) return filled->second;
  const auto after = std::ranges::upper_bound(runs_, index, {}, &Run::first);
  if (after == runs_.begin()) return std::nullopt;
  const Run& run = *std::prev(after);
  if (index - run.first >= run.count) return std::nullopt;
  return run.location;
}

std::optional<uint64_t> EntryIndex::oldest_segment_sequence() const {
  std::optional<uint64_t> oldest;
  if (!runs_.empty()) oldest = runs_.front().location.sequence;
  for (const auto& [index, location] : repaired_entries_)
    oldest = oldest ? std::min(*oldest, location.sequence) : location.sequence;
  return oldest;
}

LogIndex EntryIndex::last_through_segment(uint64_t sequence) const {
  const auto after =
      std::ranges::partition_point(runs_, [&](const Run& run) { return run.location.sequence <= sequence; });
  return after == runs_.begin() ? LogIndex() : std::prev(after)->first + (std::prev(after)->count - 1);
}

}  // namespace conclave::wal
