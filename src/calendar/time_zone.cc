#include "calendar/time_zone.h"

#include <algorithm>
#include <cctype>
#include <functional>
#include <memory>

#include <absl/time/civil_time.h>
#include <absl/time/internal/cctz/include/cctz/zone_info_source.h>
#include <fmt/format.h>

#include "calendar/zone_files.h"
#include "text/quoting.h"

namespace conclave::calendar {
namespace {

using ZoneSource = absl::time_internal::cctz::ZoneInfoSource;

constexpr absl::CivilSecond kLocalEpoch(1970, 1, 1, 0, 0, 0);
constexpr size_t kQuotedZoneBytesMax = 64;
// Abseil asks for a zone only by its name, so the bytes of a file follow this in place of one.
constexpr std::string_view kBytesMark = "bytes:";
constexpr std::string_view kFixedOffsetZones = "Etc/GMT";

const ZoneFile* find_zone_file(std::string_view name) {
  const std::span<const ZoneFile> files = zone_files();
  const auto found = std::ranges::lower_bound(files, name, {}, &ZoneFile::name);
  return found != files.end() && found->name == name ? &*found : nullptr;
}

class EmbeddedZoneSource final : public ZoneSource {
 public:
  explicit EmbeddedZoneSource(std::string_view bytes) : rest_(bytes) {}
  size_t Read(void* to, size_t size) override {
    const size_t count = rest_.copy(static_cast<char*>(to), size);
    rest_.remove_prefix(count);
    return count;
  }
  int Skip(size_t count) override {
    if (count > rest_.size()) return -1;
    rest_.remove_prefix(count);
    return 0;
  }

 private:
  std::string_view rest_;
};

// It never falls back to Abseil's own source, which would open any path that a client names.
std::unique_ptr<ZoneSource> open_embedded_zone(const std::string& name,
                                               const std::function<std::unique_ptr<ZoneSource>(const std::string&)>&) {
  if (name.starts_with(kBytesMark))
    return std::make_unique<EmbeddedZoneSource>(std::string_view(name).substr(kBytesMark.size()));
  const ZoneFile* const file = find_zone_file(name);
  return file == nullptr ? nullptr : std::make_unique<EmbeddedZoneSource>(file->bytes);
}

// These zones count as POSIX does, so Etc/GMT+2 is behind UTC.
bool has_opposite_sign(std::string_view name) {
  return name.starts_with(kFixedOffsetZones) && name.size() > kFixedOffsetZones.size() + 1 &&
         name[kFixedOffsetZones.size() + 1] != '0';
}

// Finds the zone whose name or city differs only in case, or in blanks for underscores.
std::string_view zone_meant_by(std::string_view typed) {
  const auto fold = [](unsigned char c) { return c == ' ' ? '_' : std::tolower(c); };
  const auto city_of = [](std::string_view name) { return name.substr(name.rfind('/') + 1); };
  std::string_view meant;
  for (const ZoneFile& file : zone_files()) {
    if (has_opposite_sign(file.name)) continue;
    if (std::ranges::equal(file.name, typed, {}, fold, fold)) return file.name;
    if (meant.empty() && std::ranges::equal(city_of(file.name), city_of(typed), {}, fold, fold)) meant = file.name;
  }
  return meant;
}

}  // namespace

Result<TimeZone> TimeZone::named(std::string_view name) {
  const ZoneFile* const file = find_zone_file(name);
  if (file == nullptr) {
    const std::string_view meant = zone_meant_by(name);
    return fail(ErrorCode::kInvalidArgument, "there is no time zone '{}': {}",
                escape_controls(name.substr(0, kQuotedZoneBytesMax)),
                meant.empty() ? fmt::format("use a name of the IANA database ({}), such as Europe/Berlin or UTC",
                                            zone_files_version())
                              : fmt::format("did you mean {}?", meant));
  }
  // Abseil keeps each zone that it has loaded, and hands out references.
  absl::TimeZone zone;
  if (!absl::LoadTimeZone(std::string(name), &zone))
    return fail(ErrorCode::kMalformed, "the data of the time zone {} cannot be read", name);
  return TimeZone(zone);
}

std::optional<TimeZone> TimeZone::from_file(std::string_view bytes) {
  absl::TimeZone zone;
  if (!absl::LoadTimeZone(std::string(kBytesMark).append(bytes), &zone)) return std::nullopt;
  return TimeZone(zone);
}

std::string TimeZone::abbreviation_at(UnixSeconds instant) const {
  return zone_.At(absl::FromUnixSeconds(instant)).zone_abbr;
}

LocalSeconds TimeZone::local_time_at(UnixSeconds instant) const {
  return instant + zone_.At(absl::FromUnixSeconds(instant)).offset;
}

std::optional<UnixSeconds> TimeZone::next_change_after(UnixSeconds instant) const {
  absl::TimeZone::CivilTransition change;
  if (!zone_.NextTransition(absl::FromUnixSeconds(instant), &change)) return std::nullopt;
  // `from` is what the clocks would have shown without the change.
  return (change.from - kLocalEpoch) - (local_time_at(instant) - instant);
}

TimeZone::Occurrence TimeZone::occurrence_of(LocalSeconds time) const {
  using enum Occurrence::Kind;
  const absl::TimeZone::TimeInfo info = zone_.At(kLocalEpoch + time);
  if (info.kind == absl::TimeZone::TimeInfo::SKIPPED)
    return {.kind = kSkipped, .first = absl::ToUnixSeconds(info.trans)};
  return {.kind = info.kind == absl::TimeZone::TimeInfo::REPEATED ? kRepeated : kOnce,
          .first = absl::ToUnixSeconds(info.pre)};
}

std::string TimeZone::describe(UnixSeconds instant) const {
  constexpr const char* kDays[] = {"Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"};
  const absl::TimeZone::CivilInfo info = zone_.At(absl::FromUnixSeconds(instant));
  const absl::CivilSecond& time = info.cs;
  return fmt::format("{} {}-{:02}-{:02} {:02}:{:02}{} {}", kDays[static_cast<size_t>(absl::GetWeekday(time))],
                     time.year(), time.month(), time.day(), time.hour(), time.minute(),
                     time.second() == 0 ? "" : fmt::format(":{:02}", time.second()), info.zone_abbr);
}

std::string warning_about_zone(std::string_view name) {
  if (name == "EST" || name == "MST") {
    return fmt::format("the zone {} has no daylight saving time; if you want that, use {}", name,
                       name == "EST" ? "America/New_York" : "America/Denver");
  }
  if (!has_opposite_sign(name)) return {};
  const std::string_view offset = name.substr(kFixedOffsetZones.size());
  return fmt::format("the zone {} is UTC{}{}, because such names have the opposite sign", name,
                     offset.starts_with('+') ? '-' : '+', offset.substr(1));
}

std::optional<UnixSeconds> parse_utc(std::string_view text) {
  const auto shape_of = [](unsigned char c) { return std::isdigit(c) != 0 ? '0' : static_cast<char>(c); };
  if (!std::ranges::equal(text, std::string_view("0000-00-00T00:00:00Z"), {}, shape_of)) return std::nullopt;
  const auto pair_at = [text](size_t at) { return 10 * (text[at] - '0') + (text[at + 1] - '0'); };
  const absl::CivilSecond time(100 * pair_at(0) + pair_at(2), pair_at(5), pair_at(8), pair_at(11), pair_at(14),
                               pair_at(17));
  const UnixSeconds instant = time - kLocalEpoch;
  // Abseil takes 30 February for a day in March.
  return instant >= 0 && instant <= kEndOfTime && format_utc(instant) == text ? std::optional(instant) : std::nullopt;
}

std::string format_utc(UnixSeconds instant) {
  const absl::CivilSecond time = kLocalEpoch + instant;
  return fmt::format("{}-{:02}-{:02}T{:02}:{:02}:{:02}Z", time.year(), time.month(), time.day(), time.hour(),
                     time.minute(), time.second());
}

}  // namespace conclave::calendar

// This is the way that Abseil documents for supplying the data.
absl::time_internal::cctz_extension::ZoneInfoSourceFactory
    absl::time_internal::cctz_extension::zone_info_source_factory = conclave::calendar::open_embedded_zone;
