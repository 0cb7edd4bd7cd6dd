#include "cli/history/local_zone.h"

#include <algorithm>
#include <cstdlib>
#include <ctime>
#include <string_view>

#include "calendar/zone_files.h"

namespace conclave::cli {
namespace {

constexpr std::string_view kMachineZoneLink = "/etc/localtime";

std::string name_of_machine_zone() {
  constexpr std::string_view kFolder = "zoneinfo/";
  std::error_code ignored;
  const std::string target = std::filesystem::read_symlink(kMachineZoneLink, ignored);
  const size_t at = target.find(kFolder);
  return at == std::string::npos ? "" : target.substr(at + kFolder.size());
}

}  // namespace

ZoneReading read_zone(const std::optional<calendar::TimeZone>& zone, int64_t ms) {
  const std::time_t seconds = std::clamp<int64_t>(ms / 1000, 0, calendar::kEndOfTime);
  if (zone)
    return {.offset_ms = 1000 * (zone->local_time_at(seconds) - seconds),
            .abbreviation = zone->abbreviation_at(seconds)};
  ::tzset();
  std::tm fields{};
  ::localtime_r(&seconds, &fields);
  return {.offset_ms = int64_t{1000} * fields.tm_gmtoff, .abbreviation = fields.tm_zone};
}

std::optional<calendar::TimeZone> compiled_local_zone() {
  static const std::string kMachineZone = name_of_machine_zone();
  const char* const variable = std::getenv("TZ");  // NOLINT(concurrency-mt-unsafe): nothing changes the environment
  std::string_view name = variable == nullptr ? kMachineZoneLink : variable;
  if (name.starts_with(':')) name.remove_prefix(1);
  if (name == kMachineZoneLink) name = kMachineZone;
  // This runs for each time that is printed, and named() would search for a hint.
  if (!std::ranges::binary_search(calendar::zone_files(), name, {}, &calendar::ZoneFile::name)) return std::nullopt;
  const Result<calendar::TimeZone> zone = calendar::TimeZone::named(name);
  return zone ? std::optional(*zone) : std::nullopt;
}

std::filesystem::path machine_zones_folder() {
  const char* const folder = std::getenv("TZDIR");  // NOLINT(concurrency-mt-unsafe): nothing changes the environment
  return folder != nullptr && *folder != '\0' ? folder : "/usr/share/zoneinfo";
}

}  // namespace conclave::cli
