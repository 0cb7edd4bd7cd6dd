// Parses and formats the durations of all flags: 250ms, 10s, 1m30s, 2h. A number without a unit is rejected as
// ambiguous.
#pragma once

#include <string>
#include <string_view>

#include "base/error.h"
#include "base/time.h"

namespace conclave::cli {

// Accepts durations from zero to one year.
[[nodiscard]] Result<Duration> parse_duration(std::string_view text);
[[nodiscard]] std::string describe(Duration duration);
// Formats a duration so that parse_duration() accepts it.
[[nodiscard]] std::string format_duration_flag(Duration duration);

}  // namespace conclave::cli
