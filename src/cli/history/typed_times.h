// Reads points in time as people type them, and prints them. Both use the local zone, which TZ can choose.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"

namespace conclave::cli {

// "03:00" stands for a whole minute, and "yesterday" for a whole day. Both ends are included, in Unix milliseconds.
struct TypedTime {
  int64_t first_ms = 0;
  int64_t last_ms = 0;
  friend bool operator==(const TypedTime&, const TypedTime&) = default;
};

// Accepts now, 90m, 2h ago, 03:00, 3:04:05.250, 3am, yesterday 23:00, 2027-01-31, 2027-01-31T03:00, @1801364400, and
// the output of `date` in English, of browsers and of Go, and every time that Conclave prints. A time of day may end
// with Z, an offset, a zone such as Europe/Berlin, or an abbreviation that is the local zone's or has only one meaning.
// Without a day, it means the most recent such time.
[[nodiscard]] Result<TypedTime> parse_time(std::string_view typed, int64_t now_ms);

// Fails if TZ is neither a known zone nor a POSIX rule. The C library would silently use UTC.
[[nodiscard]] Result<void> check_local_zone();

// Includes the date unless it is today's, and the zone if it differs from the present one.
[[nodiscard]] std::string format_local_time(int64_t ms, int64_t now_ms);
// Returns the local zone's name at that time, such as "CET".
[[nodiscard]] std::string local_zone_at(int64_t ms);
// Returns RFC 3339 with milliseconds, in UTC.
[[nodiscard]] std::string format_utc_time(int64_t ms);

}  // namespace conclave::cli
