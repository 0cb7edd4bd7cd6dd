// Where the revisions, and so the fencing tokens, of a restored cluster continue (docs/internals/safety.md, rule 8).
//
// A snapshot knows nothing of the tokens that were given after it was saved, neither by its own cluster nor by earlier
// restores. The wall clock knows: a cluster that continues at the time in microseconds, and makes fewer than a million
// revisions a second, never overtakes the clock. So the next restore lands above it without anybody remembering a
// number. Such revisions stay below 2^53, which JavaScript can hold, until the year 2255.
#pragma once

#include <cstdint>

#include "base/error.h"

namespace conclave::server {

// If the clock cannot be used, the revision jumps by more than the number of writes that can have been lost: eleven
// days at a million writes per second.
inline constexpr int64_t kRevisionGap = 1'000'000'000'000;
// The highest revision that an operator may ask a new cluster to start above. It leaves room for all later revisions.
inline constexpr int64_t kBaseRevisionMax = int64_t{1} << 60;
inline constexpr int64_t kFirstRevisionMax = 2 * kBaseRevisionMax;
// 2026-01-01, which is before this code was written. A clock that shows an earlier time was never set.
inline constexpr int64_t kWallMicrosecondsMin = 1'767'225'600'000'000;

struct FirstRevisionInputs {
  int64_t saved_revision = 0;  // of the state that the cluster starts with
  int64_t above = 0;           // the operator's --above, or zero
  int64_t wall_microseconds = 0;
};
// Returns the lowest revision at which the new cluster may continue. Fails with kInvalidArgument if the clock is
// plainly wrong and there is no --above.
[[nodiscard]] Result<int64_t> first_revision(const FirstRevisionInputs& inputs);

}  // namespace conclave::server
