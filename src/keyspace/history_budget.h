// The automatic compaction policy, enabled by default. The leader consults it and proposes the compactions. It reads no
// clock and holds no replicated state.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "base/time.h"
#include "base/types.h"
#include "keyspace/keyspace.h"

namespace conclave::keyspace {

class HistoryBudget {
 public:
  struct Options {
    // An hour lets a watcher resume after a long disconnection, and is a common setting for etcd.
    Duration age_max = std::chrono::minutes(60);
    // The default holds about a million replaced values of 200 bytes each.
    uint64_t bytes_max = uint64_t{256} << 20;
  };
  HistoryBudget() : HistoryBudget(Options{}) {}
  explicit HistoryBudget(Options options) : options_(options) {}

  // Returns the revision to compact at, if a compaction is due. The leader calls this about once a second.
  [[nodiscard]] std::optional<Revision> revision_to_compact(Instant now, const Keyspace& keyspace);

 private:
  struct RevisionSample {
    Instant at;
    Revision revision;
  };
  static constexpr int kSampleCount = 32;  // with 32 samples, age_max is enforced to within 1/32 of its value

  Options options_;
  std::deque<RevisionSample> samples_;
};

}  // namespace conclave::keyspace
