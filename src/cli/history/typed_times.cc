#include "cli/history/typed_times.h"

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <optional>
#include <set>
#include <sstream>
#include <vector>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/ascii.h"
#include "calendar/zone_files.h"
#include "cli/history/local_zone.h"
#include "text/durations.h"

namespace conclave::cli {
namespace {

constexpr int64_t kDayMs = 86'400'000;
constexpr int64_t kTimeMsMax = 253'402'214'400'000;  // the end of the year 9999

int64_t local_offset_ms(int64_t ms) {
  return read_zone(compiled_local_zone(), ms).offset_ms;
}

// Returns a text such as 2027-01-31T03:00:00.
std::string format_to_second(int64_t ms) {
  std::string text = calendar::format_utc(ms / 1000);
  text.pop_back();
  return text;
}

// Takes words and numbers from the start of a text. A call that finds no match takes nothing.
class TimeScanner {
 public:
  explicit TimeScanner(std::string_view text) : rest_(text) {}

  [[nodiscard]] std::string_view rest() const { return rest_; }
  void skip_spaces() { rest_.remove_prefix(std::min(rest_.find_first_not_of(' '), rest_.size())); }
  bool take(std::string_view word) {
    if (!rest_.starts_with(word)) return false;
    rest_.remove_prefix(word.size());
    return true;
  }
  std::optional<int64_t> number(size_t digits_min, size_t digits_max) {
    const size_t digits = std::min({rest_.find_first_not_of("0123456789"), rest_.size(), digits_max});
    if (digits < digits_min) return std::nullopt;
    int64_t value = 0;
    for (const char digit : rest_.substr(0, digits)) value = value * 10 + (digit - '0');
    rest_.remove_prefix(digits);
    return value;
  }

 private:
  std::string_view rest_;
};

bool is_zone_file(std::string_view name) {
  std::ifstream file(machine_zones_folder() / name);
  std::array<char, 4> magic{};
  return file.read(magic.data(), magic.size()) && std::string_view(magic.data(), magic.size()) == "TZif";
}

// Takes the name of a zone in a POSIX rule in lower case, such as "cet" or "<+03>".
bool take_zone_name(TimeScanner& text) {
  const std::string_view rest = text.rest();
  const std::string_view name = rest.starts_with('<')
                                    ? rest.substr(0, rest.find('>') + 1)
                                    : rest.substr(0, rest.find_first_not_of("abcdefghijklmnopqrstuvwxyz"));
  return name.size() >= 3 && text.take(name);
}

bool take_zone_offset(TimeScanner& text) {
  if (!text.take("-")) text.take("+");
  if (text.number(1, 2).value_or(INT64_MAX) > 24) return false;
  while (text.take(":")) {
    if (!text.number(1, 2)) return false;
  }
  return true;
}

// Accepts "utc0" and "cet-1cest,m3.5.0,m10.5.0/3". The dates after the comma are not checked.
bool is_posix_rule(std::string_view rule) {
  TimeScanner text(rule);
  if (!take_zone_name(text) || !take_zone_offset(text)) return false;
  if (take_zone_name(text)) take_zone_offset(text);
  return text.rest().empty() || text.take(",");
}

// Rewrites a date with a month's name, such as "tue, 29 dec 2026 20:35:16 +0000" or "tue dec 29 20:35:16 utc 2026", to
// begin with 2026-12-29, and likewise "tue 2026-12-29". Any other text is returned unchanged.
std::string with_numeric_date(const std::string& text) {
  constexpr std::array<std::string_view, 12> kMonths = {"jan", "feb", "mar", "apr", "may", "jun",
                                                        "jul", "aug", "sep", "oct", "nov", "dec"};
  constexpr std::array<std::string_view, 7> kWeekdays = {"mon", "tue", "wed", "thu", "fri", "sat", "sun"};
  std::string year;
  std::string day;
  std::string time;
  ptrdiff_t month = 0;
  std::istringstream words(text);
  for (std::string word; words >> word;) {
    if (word.ends_with(',')) word.pop_back();
    const bool is_number = word.find_first_not_of("0123456789") == std::string::npos;
    if (month == 0 && std::ranges::count(kMonths, word) > 0) {
      month = std::ranges::find(kMonths, word) - kMonths.begin() + 1;
    } else if (is_number && word.size() == 4 && year.empty()) {
      year = word;
    } else if (is_number && word.size() <= 2 && day.empty()) {
      day = word;
    } else if (std::ranges::count(kWeekdays, word) == 0) {
      time += " " + word;
    }
  }
  if (month != 0) return fmt::format("{}-{}-{}{}", year, month, day, time);
  // A weekday is dropped only before a date, since "mon 03:00" must not be taken for today.
  TimeScanner rest(time);
  return year.empty() && day.empty() && rest.take(" ") && rest.number(4, 4) && rest.take("-") ? time : text;
}

// Rewrites the times in the names of backups and of debug bundles, 20270131t030000z and 20270131-030000, which are in
// UTC.
std::string with_separators(const std::string& text) {
  TimeScanner rest(text);
  const std::optional<int64_t> date = rest.number(8, 8);
  const bool is_of_backup = rest.take("t");
  const std::optional<int64_t> time = is_of_backup || rest.take("-") ? rest.number(6, 6) : std::nullopt;
  if (!date || !time) return text;
  return fmt::format("{:04}-{}-{} {}:{:02}:{:02}{}{}", *date / 10'000, *date / 100 % 100, *date % 100, *time / 10'000,
                     *time / 100 % 100, *time % 100, is_of_backup ? "" : "z", rest.rest());
}

// Removes what says nothing more about the instant: the note of a schedule's run, as in "cest (02:30 does not exist)",
// a browser's or Go's name of the zone behind an offset, and Go's monotonic clock, as in "+0100 cet m=+0.5".
std::string without_remarks(std::string text) {
  for (const std::string_view space : {"\u00a0", "\u202f"}) {
    for (size_t at = text.find(space); at != std::string::npos; at = text.find(space))
      text.replace(at, space.size(), " ");
  }
  if (const size_t note = text.find(" (");
      note != std::string::npos && TimeScanner(std::string_view(text).substr(note + 2)).number(2, 2))
    text.erase(note);
  const size_t sign = text.find_first_of("+-", text.find(':'));
  if (sign == std::string::npos || text.contains("..")) return text;
  TimeScanner rest(std::string_view(text).substr(sign + 1));
  // A year may follow the offset too.
  if (rest.number(4, 4) && rest.take(" ") && !rest.number(1, 1)) text.erase(sign + 5);
  return text;
}

// Rewrites 2026/12/29 of Go's log, and a browser's 12/29/2026, 29/12/2026 or 29.12.2026, as 2026-12-29.
Result<std::string> with_year_first(std::string_view typed, const std::string& text) {
  TimeScanner rest(text);
  rest.skip_spaces();
  const std::optional<int64_t> first = rest.number(1, 4);
  const std::string_view mark = rest.rest().starts_with('.') ? "." : "/";
  const std::optional<int64_t> second = rest.take(mark) ? rest.number(1, 2) : std::nullopt;
  const std::optional<int64_t> third = rest.take(mark) ? rest.number(1, 4) : std::nullopt;
  if (!first || !second || !third) return text;
  rest.take(",");
  if (*first > 31) return fmt::format("{}-{}-{}{}", *first, *second, *third, rest.rest());
  if (mark == "." || *first > 12) return fmt::format("{}-{}-{}{}", *third, *second, *first, rest.rest());
  if (*second > 12 || first == second) return fmt::format("{}-{}-{}{}", *third, *first, *second, rest.rest());
  return fail(ErrorCode::kInvalidArgument,
              "the date of '{0}' is ambiguous: write {1}-{2:02}-{3:02} or {1}-{3:02}-{2:02}", typed, *third, *first,
              *second);
}

// Returns the days since 1970.
std::optional<int64_t> take_date(TimeScanner& text) {
  TimeScanner ahead = text;
  const auto year = ahead.number(4, 4);
  const auto month = ahead.take("-") ? ahead.number(1, 2) : std::nullopt;
  const auto day = ahead.take("-") ? ahead.number(1, 2) : std::nullopt;
  if (!year || !month || !day) return std::nullopt;
  const std::chrono::year_month_day date(std::chrono::year(static_cast<int>(*year)),
                                         std::chrono::month(static_cast<unsigned>(*month)),
                                         std::chrono::day(static_cast<unsigned>(*day)));
  if (!date.ok()) return std::nullopt;
  text = ahead;
  return std::chrono::sys_days(date).time_since_epoch().count();
}

// Returns the milliseconds since midnight.
std::optional<TypedTime> take_time_of_day(TimeScanner& text) {
  std::optional<int64_t> hour = text.number(1, 2);
  const bool has_minute = text.take(":");
  const std::optional<int64_t> minute = has_minute ? text.number(2, 2) : 0;
  const bool has_second = text.take(":");
  const std::optional<int64_t> second = has_second ? text.number(2, 2) : 0;
  if (!hour || !minute || !second || *minute > 59 || *second > 59) return std::nullopt;
  int64_t length_ms = has_second ? 1000 : 60'000;
  int64_t fraction_ms = 0;
  if (has_second && (text.take(".") || text.take(","))) {
    while (const std::optional<int64_t> digit = text.number(1, 1)) {
      if (length_ms == 1) continue;
      length_ms /= 10;
      fraction_ms += *digit * length_ms;
    }
  }
  text.skip_spaces();
  if (const bool is_afternoon = text.take("pm") || text.take("p.m") || text.take("p. m");
      is_afternoon || text.take("a.m") || text.take("a. m") ||
      (!text.rest().starts_with("america/") && text.take("am"))) {
    text.take(".");
    if (*hour == 0 || *hour > 12) return std::nullopt;
    hour = *hour % 12 + (is_afternoon ? 12 : 0);
  } else if (!has_minute || *hour > 23) {
    return std::nullopt;
  }
  const int64_t first_ms = ((*hour * 60 + *minute) * 60 + *second) * 1000 + fraction_ms;
  return TypedTime{first_ms, first_ms + length_ms - 1};
}

// Returns the milliseconds ahead of UTC, if `zone` is nothing but an offset.
std::optional<int64_t> parse_offset(std::string_view zone) {
  TimeScanner text(zone);
  const bool is_utc = text.take("z") || text.take("utc") || text.take("gmt");
  if (is_utc && text.rest().empty()) return 0;
  const bool is_west = text.take("-");
  const std::optional<int64_t> hours = is_west || text.take("+") ? text.number(1, 2) : std::nullopt;
  const std::optional<int64_t> minutes = text.take(":") || !text.rest().empty() ? text.number(2, 2) : 0;
  if (!hours || !minutes || *hours > 14 || *minutes > 59 || !text.rest().empty()) return std::nullopt;
  return (is_west ? -1 : 1) * (*hours * 60 + *minutes) * 60'000;
}

// Returns the instants at which the zone's clocks show `shown_ms`: one, or none or two around a change of the clocks.
std::set<int64_t> instants_showing(const std::optional<calendar::TimeZone>& zone, int64_t shown_ms,
                                   std::string_view abbreviation) {
  std::set<int64_t> instants;
  for (const int64_t near : {shown_ms - kDayMs, shown_ms + kDayMs}) {
    const int64_t instant = shown_ms - read_zone(zone, near).offset_ms;
    const ZoneReading reading = read_zone(zone, instant);
    if (instant + reading.offset_ms != shown_ms) continue;
    if (abbreviation.empty() || in_lower_case(reading.abbreviation) == abbreviation) instants.insert(instant);
  }
  return instants;
}

// Names without a slash, such as CET, are read as abbreviations.
std::optional<calendar::TimeZone> zone_named(std::string_view lower) {
  for (const calendar::ZoneFile& file : calendar::zone_files()) {
    if (!lower.contains('/') || in_lower_case(file.name) != lower) continue;
    if (const Result<calendar::TimeZone> zone = calendar::TimeZone::named(file.name)) return *zone;
  }
  return std::nullopt;
}

// Returns the offset of all zones that have the abbreviation around that time.
Result<int64_t> offset_of_abbreviation(std::string_view typed, std::string_view abbreviation, int64_t around_ms) {
  std::set<int64_t> offsets;
  for (const calendar::ZoneFile& file : calendar::zone_files()) {
    const Result<calendar::TimeZone> zone = calendar::TimeZone::named(file.name);
    // Both seasons count, or PST would mean Manila in summer.
    for (int64_t quarter = -2; zone && quarter <= 2; ++quarter) {
      const ZoneReading reading = read_zone(*zone, around_ms + quarter * 91 * kDayMs);
      if (in_lower_case(reading.abbreviation) == abbreviation) offsets.insert(reading.offset_ms);
    }
  }
  if (offsets.size() == 1) return *offsets.begin();
  if (offsets.empty()) {
    return fail(
        ErrorCode::kInvalidArgument,
        "'{}' does not end with a known zone: write UTC, an offset such as +02:00, or a name such as Europe/Berlin",
        typed);
  }
  std::vector<std::string> texts;
  texts.reserve(offsets.size());
  for (const int64_t ms : offsets)
    texts.push_back(
        fmt::format("{}{:02}:{:02}", ms < 0 ? '-' : '+', std::abs(ms) / 3'600'000, std::abs(ms) / 60'000 % 60));
  return fail(ErrorCode::kInvalidArgument, "the zone of '{}' is ambiguous: write {}, or a name such as Europe/Berlin",
              typed, fmt::join(texts, " or "));
}

int64_t start_of_local_day(int64_t day) {
  const std::set<int64_t> midnights = instants_showing(compiled_local_zone(), day * kDayMs, {});
  // Some zones skip midnight.
  return midnights.empty() ? day * kDayMs - local_offset_ms((day - 1) * kDayMs) : *midnights.begin();
}

std::unexpected<Error> not_a_time(std::string_view typed) {
  return fail(
      ErrorCode::kInvalidArgument,
      "'{}' is not a time: write 03:00, 3am, 'yesterday 23:30', '2027-01-31 03:00 UTC', or 2h for two hours ago",
      typed);
}

Result<TypedTime> parse_day_and_time(std::string_view typed, TimeScanner text, int64_t now_ms) {
  const bool is_yesterday = text.take("yesterday");
  const bool is_relative = is_yesterday || text.take("today");
  const std::optional<int64_t> date = is_relative ? std::nullopt : take_date(text);
  if (date) text.take("t");
  text.skip_spaces();
  const auto day_at = [&](int64_t offset_ms) {
    return date.value_or((now_ms + offset_ms) / kDayMs - (is_yesterday ? 1 : 0));
  };
  if (text.rest().empty() && (date || is_relative)) {
    const int64_t day = day_at(local_offset_ms(now_ms));
    return TypedTime{start_of_local_day(day), start_of_local_day(day + 1) - 1};
  }
  const std::optional<TypedTime> time = take_time_of_day(text);
  if (!time) return not_a_time(typed);
  text.skip_spaces();
  const auto shown_at = [&, first_ms = time->first_ms](int64_t present_offset_ms) {
    const int64_t shown_ms = day_at(present_offset_ms) * kDayMs + first_ms;
    return !date && !is_relative && shown_ms > now_ms + present_offset_ms ? shown_ms - kDayMs : shown_ms;
  };
  const auto from = [length_ms = time->last_ms - time->first_ms](int64_t ms) { return TypedTime{ms, ms + length_ms}; };
  if (const std::optional<int64_t> offset_ms = parse_offset(text.rest()))
    return from(shown_at(*offset_ms) - *offset_ms);
  const std::optional<calendar::TimeZone> named = zone_named(text.rest());
  const std::optional<calendar::TimeZone> zone = named ? named : compiled_local_zone();
  const std::string_view abbreviation = named ? "" : text.rest();
  const int64_t shown_ms = shown_at(read_zone(zone, now_ms).offset_ms);
  const std::set<int64_t> instants = instants_showing(zone, shown_ms, abbreviation);
  if (instants.size() == 1) return from(*instants.begin());
  if (instants.size() == 2) {
    return fail(ErrorCode::kInvalidArgument, "'{}' came twice, because the clocks were changed: add {} or {}", typed,
                read_zone(zone, *instants.begin()).abbreviation, read_zone(zone, *instants.rbegin()).abbreviation);
  }
  if (abbreviation.empty()) return fail(ErrorCode::kInvalidArgument, "the clocks skipped '{}' in this zone", typed);
  ASSIGN_OR_RETURN(const int64_t offset_ms, offset_of_abbreviation(typed, abbreviation, shown_ms));
  return from(shown_at(offset_ms) - offset_ms);
}

// History prints an uncertain time as 03:00:01..03:00:09, and a zone after that is meant for both ends.
Result<TypedTime> parse_span(std::string_view typed, const std::string& first, const std::string& last,
                             int64_t now_ms) {
  const auto zone_in = [](const std::string& end) {
    std::string rest = end.substr(std::min(end.find(' ', end.find(':')), end.size()));
    for (const std::string_view half_day : {" am", " pm", " a.m.", " p.m."}) {
      if ((rest + ' ').starts_with(std::string(half_day) + ' ')) return rest.substr(half_day.size());
    }
    return rest;
  };
  const std::string with_zone = zone_in(first).empty() ? first + zone_in(last) : first;
  ASSIGN_OR_RETURN(const TypedTime from, parse_day_and_time(typed, TimeScanner(with_zone), now_ms));
  ASSIGN_OR_RETURN(const TypedTime to, parse_day_and_time(typed, TimeScanner(last), now_ms));
  if (to.last_ms < from.first_ms) return not_a_time(typed);
  return TypedTime{from.first_ms, to.last_ms};
}

}  // namespace

Result<void> check_local_zone() {
  const char* const variable = std::getenv("TZ");  // NOLINT(concurrency-mt-unsafe): nothing changes the environment
  std::string_view zone = variable == nullptr ? "" : variable;
  if (zone.starts_with(':')) zone.remove_prefix(1);
  const std::string lower = in_lower_case(zone);
  // For these, UTC is the right fallback on a machine without zone files.
  const std::set<std::string_view> always_known = {"", "utc", "gmt", "etc/utc", "/etc/localtime"};
  if (always_known.contains(lower) || compiled_local_zone() || is_zone_file(zone) || is_posix_rule(lower)) return {};
  return fail(ErrorCode::kInvalidArgument, "TZ names the zone '{}', which is not known: check the spelling", zone);
}

Result<TypedTime> parse_time(std::string_view typed, int64_t now_ms) {
  if (const Result<void> zone = check_local_zone(); !zone) return std::unexpected(zone.error());
  // History prints this if it knows only the later end of a time.
  if (typed.starts_with("before ")) typed.remove_prefix(typed.find(' ') + 1);
  ASSIGN_OR_RETURN(std::string lower, with_year_first(typed, without_remarks(in_lower_case(typed))));
  lower = with_separators(with_numeric_date(lower));
  lower.erase(lower.find_last_not_of(' ') + 1);
  TimeScanner text(lower);
  text.skip_spaces();
  if (text.rest() == "now") return TypedTime{now_ms, now_ms};
  if (size_t dots = text.rest().find(".."); dots != std::string_view::npos) {
    // The first of three dots may be that of "a.m.".
    if (text.rest().contains("m...")) ++dots;
    return parse_span(typed, std::string(text.rest().substr(0, dots)), std::string(text.rest().substr(dots + 2)),
                      now_ms);
  }
  // The fields of JSON that end with _ms have 13 digits.
  if (TimeScanner digits = text; digits.rest().size() == (digits.rest().starts_with('@') ? 14U : 13U)) {
    digits.take("@");
    if (const std::optional<int64_t> ms = digits.number(13, 13)) return TypedTime{*ms, *ms};
  }
  if (text.take("@")) {
    const std::optional<int64_t> seconds = text.number(1, 11);
    if (!seconds || !text.rest().empty()) return not_a_time(typed);
    return TypedTime{*seconds * 1000, *seconds * 1000 + 999};
  }
  std::string_view ago = text.rest();
  if (ago.starts_with('-')) ago.remove_prefix(1);
  if (ago.ends_with(" ago")) ago.remove_suffix(4);
  if (const Result<Duration> duration = parse_duration(ago)) {
    return TypedTime{now_ms - to_milliseconds(*duration), now_ms - to_milliseconds(*duration)};
  }
  return parse_day_and_time(typed, text, now_ms);
}

std::string format_local_time(int64_t ms, int64_t now_ms) {
  constexpr size_t kDateBytes = 10;
  ms = std::clamp<int64_t>(ms, 0, kTimeMsMax);
  const int64_t offset_ms = local_offset_ms(ms);
  const int64_t present_offset_ms = local_offset_ms(now_ms);
  const bool is_today = (ms + offset_ms) / kDayMs == (now_ms + present_offset_ms) / kDayMs;
  std::string text = format_to_second(ms + offset_ms);
  text.at(kDateBytes) = ' ';
  return text.substr(is_today ? kDateBytes + 1 : 0) + (offset_ms == present_offset_ms ? "" : " " + local_zone_at(ms));
}

std::string local_zone_at(int64_t ms) {
  return read_zone(compiled_local_zone(), ms).abbreviation;
}

std::string format_utc_time(int64_t ms) {
  ms = std::clamp<int64_t>(ms, 0, kTimeMsMax);
  return fmt::format("{}.{:03}Z", format_to_second(ms), ms % 1000);
}

}  // namespace conclave::cli
