#pragma once

#include <cstdint>
#include <string>

namespace conclave {

// Formats a duration with at most two units, such as "8s", "3m20s" or "2d4h".
[[nodiscard]] std::string format_short_duration(int64_t milliseconds);

}  // namespace conclave
