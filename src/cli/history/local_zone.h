// The zone in which the command line reads and prints times: that of TZ, or else the machine's. A zone of the IANA
// database has the compiled rules, as for schedules. Only a POSIX rule or a file without such a name is left to the C
// library.
#pragma once

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string>

#include "calendar/time_zone.h"

namespace conclave::cli {

struct ZoneReading {
  int64_t offset_ms = 0;  // ahead of UTC
  std::string abbreviation;
};
// Without `zone`, the C library's local zone is read.
[[nodiscard]] ZoneReading read_zone(const std::optional<calendar::TimeZone>& zone, int64_t ms);
// Returns nullopt if the local zone is left to the C library.
[[nodiscard]] std::optional<calendar::TimeZone> compiled_local_zone();

[[nodiscard]] std::filesystem::path machine_zones_folder();

}  // namespace conclave::cli
