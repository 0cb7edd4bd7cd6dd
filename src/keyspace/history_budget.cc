#include "keyspace/history_budget.h"

namespace conclave::keyspace {

std::optional<Revision> HistoryBudget::due(Instant now, const Keyspace& keyspace) {
  if (samples_.empty() || now - samples_.back().at >= options_.age_max / kSampleCount) {
    samples_.push_back({now, keyspace.revision()});
  }
  Revision floor(keyspace.compacted());
  std::optional<Revision> due;
  while (!samples_.empty() && now - samples_.front().at >= options_.age_max) {
    if (samples_.front().revision > floor) due = samples_.front().revision;
    samples_.pop_front();
  }
  // Wait until the last compaction has freed its memory, because history_bytes() still includes it.
  if (!due && keyspace.store().history_bytes() > options_.bytes_max && !keyspace.store().has_garbage()) {
    Revision middle(keyspace.store().middle_revision());
    if (middle > floor) due = middle;
  }
  return due;
}

}  // namespace conclave::keyspace
