// Parses and formats durations: 250ms, 0.5s, 5 min, 1h30m, 2 hours. A number other than zero needs a unit.
#pragma once

#include <chrono>
#include <string>
#include <string_view>

#include "base/error.h"
#include "base/time.h"

namespace conclave {

inline constexpr Duration kTypedDurationMax = std::chrono::days(400);

// A number with a fraction must come to whole milliseconds, which is the unit that the servers are told.
[[nodiscard]] Result<Duration> parse_duration(std::string_view typed);
// Formats a duration exactly, in the largest unit up to days that divides it evenly.
[[nodiscard]] std::string format_duration_flag(Duration duration);

}  // namespace conclave
