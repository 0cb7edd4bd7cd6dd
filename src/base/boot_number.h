// How a server chooses its boot number. That must never repeat, because it can become an incarnation: if two lost disks
// got the same one, a server would vote with an empty log. It must also rise, because peers ignore a lower one.
//
// The wall clock is only a first guess, which is right even if the directory was lost or put back. If a peer knows a
// higher number, the server starts again above that (docs/internals/raft.md).
#pragma once

#include <algorithm>
#include <cstdint>

#include "base/limits.h"
#include "base/types.h"

namespace conclave {

// Adding one would lead two starts that know the same number to the same result.
[[nodiscard]] inline BootNumber far_above(BootNumber known, uint64_t random) {
  constexpr uint64_t kStepMax = uint64_t{1} << 26;
  return BootNumber(known.value() + 2 + (random % kStepMax));
}

// Returns whether a number that a peer reports is a reason to start again. No server has had one near the limit, and
// above such a number this one could never send a valid message again.
[[nodiscard]] inline bool outranks(BootNumber reported, BootNumber own) {
  return reported > own && reported.value() < kProtocolNumberMax / 2;
}

// `last` is the highest number that this server is known to have had.
[[nodiscard]] inline BootNumber next_boot(BootNumber last, int64_t wall_milliseconds, uint64_t random) {
  // A machine without a battery starts in 1970 each time. This is the beginning of 2026.
  constexpr int64_t kPlausibleMillisecondsMin = 1'767'225'600'000;
  // A directory may be opened several times in one millisecond.
  constexpr uint64_t kLeadMax = 10;
  const auto wall = static_cast<uint64_t>(std::max<int64_t>(wall_milliseconds, 0));
  if (wall_milliseconds >= kPlausibleMillisecondsMin && last.value() < wall + kLeadMax)
    return BootNumber(std::max(last.value() + 1, wall));
  return far_above(std::max(last, BootNumber(wall)), random);
}

}  // namespace conclave
