// The streams into which the timeline is divided, and the gaps that they can have.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"

namespace conclave::timeline {

// Each namespace has a stream for its tasks and one for its other grants, so a flood of tasks pushes out only tasks.
using StreamId = uint64_t;
inline constexpr StreamId kAllStreams = 0;
inline constexpr StreamId kClusterStream = 1;
[[nodiscard]] constexpr StreamId stream_of(uint64_t namespace_id, bool has_tasks) {
  return 2 + 2 * namespace_id + (has_tasks ? 1 : 0);
}
// These two are only for the streams of namespaces.
[[nodiscard]] constexpr uint64_t namespace_of(StreamId stream) {
  return stream / 2 - 1;
}
[[nodiscard]] constexpr bool has_tasks(StreamId stream) {
  return stream % 2 == 1;
}

// A place in the log, with its time in Unix milliseconds.
struct Mark {
  uint64_t index = 0;
  int64_t ms = 0;
  friend bool operator==(const Mark&, const Mark&) = default;
};

// The numbers are part of the file format.
enum class GapCause : uint8_t { kNotRecorded, kAge, kSize, kDisk, kDamage, kBehind, kOff, kFlood };
[[nodiscard]] std::string_view to_string(GapCause cause);

// The records that ended in these entries may be missing. The times also include the start of each such record.
struct Gap {
  StreamId stream = kAllStreams;
  Mark after;
  Mark through;
  GapCause cause = GapCause::kNotRecorded;
  [[nodiscard]] bool overlaps(uint64_t after_index, uint64_t through_index) const {
    return after.index < through_index && after_index < through.index;
  }
  friend bool operator==(const Gap&, const Gap&) = default;
};

// Keeps `gaps` sorted and short. It may widen a gap, but never narrows one.
void add_gap(std::vector<Gap>& gaps, const Gap& gap);
// Returns the intersection of two lists of gaps.
[[nodiscard]] std::vector<Gap> common_gaps(const std::vector<Gap>& first, const std::vector<Gap>& second);

void encode(const Mark& mark, ByteWriter& writer);
[[nodiscard]] Mark decode_mark(ByteReader& reader);
void encode(const std::vector<Gap>& gaps, ByteWriter& writer);
[[nodiscard]] std::vector<Gap> decode_gaps(ByteReader& reader);

}  // namespace conclave::timeline
