#include "keyspace/history_budget.h"

#include <algorithm>

namespace conclave::keyspace {

std::optional<Revision> HistoryBudget::revision_to_compact(Instant now, const Keyspace& keyspace) {
  if (samples_.empty() || now - samples_.back().at >= options_.age_max / kSampleCount) {
    samples_.push_back({now, keyspace.revision()});
  }
  Revision floor(keyspace.compacted_revision());
  std::optional<Revision> revision_to_compact;
  while (!samples_.empty() && now - samples_.front().at >= options_.age_max) {
    if (samples_.front().revision > floor) revision_to_compact = samples_.front().revision;
    samples_.pop_front();
  }
  // Wait until the last compaction has freed its memory, because history_bytes() still includes it.
  if (!revision_to_compact && keyspace.store().history_bytes() > options_.bytes_max &&
      !keyspace.store().has_garbage()) {
    // A compaction keeps the events of its own revision, and one large deletion can be more than half of all.
    const Revision middle(std::max(keyspace.store().median_event_revision(), floor.value() + 1));
    if (middle <= keyspace.revision()) revision_to_compact = middle;
  }
  return revision_to_compact;
}

}  // namespace conclave::keyspace
