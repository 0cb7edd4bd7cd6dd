#include "server/formation/first_revision.h"

#include <algorithm>

namespace conclave::server {

Result<int64_t> first_revision(const FirstRevisionInputs& inputs) {
  const int64_t known = std::max(inputs.saved_revision, inputs.above);
  const bool is_clock_set = inputs.wall_microseconds >= kWallMicrosecondsMin;
  // No gap is added to the clock, because the next restore would then land below this one.
  if (is_clock_set && inputs.wall_microseconds > known) return inputs.wall_microseconds;
  if (known >= kFirstRevisionMax - 2 * kRevisionGap) {
    return fail(ErrorCode::kInvalidArgument, "revision {} leaves no room for a new cluster above it", known);
  }
  if (inputs.above > 0) return known + kRevisionGap;
  return fail(ErrorCode::kInvalidArgument,
              "revisions continue at this machine's clock in microseconds, {}, but that is {}, so fencing tokens could "
              "repeat. Set the clock, or pass --above with the highest revision or token that was ever given",
              inputs.wall_microseconds,
              is_clock_set ? fmt::format("not above the saved revision, {}", inputs.saved_revision) : "before 2026");
}

}  // namespace conclave::server
