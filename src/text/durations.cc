#include "text/durations.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <optional>
#include <ranges>

#include <fmt/format.h>

#include "base/ascii.h"
#include "text/quantities.h"

namespace conclave {
namespace {

struct TimeUnit {
  Duration length;
  std::string_view symbol;
  std::array<std::string_view, 2> words;  // each may have a plural s
};

// Months and years are missing because they have no fixed length.
constexpr TimeUnit kTimeUnits[] = {{std::chrono::weeks(1), "w", {"wk", "week"}},
                                   {std::chrono::days(1), "d", {"day", "day"}},
                                   {std::chrono::hours(1), "h", {"hr", "hour"}},
                                   {std::chrono::minutes(1), "m", {"min", "minute"}},
                                   {std::chrono::seconds(1), "s", {"sec", "second"}},
                                   {std::chrono::milliseconds(1), "ms", {"msec", "millisecond"}},
                                   {std::chrono::microseconds(1), "us", {"usec", "microsecond"}},
                                   {std::chrono::nanoseconds(1), "ns", {"nsec", "nanosecond"}}};

const TimeUnit* time_unit_named(std::string_view name) {
  const std::string_view singular = name.ends_with('s') ? name.substr(0, name.size() - 1) : name;
  for (const TimeUnit& unit : kTimeUnits) {
    if (name == unit.symbol || singular == unit.words[0] || singular == unit.words[1]) return &unit;
  }
  return nullptr;
}

// `digits` are those after the point. Returns nullopt unless they come to whole milliseconds.
std::optional<Duration> fraction_of(Duration unit, std::string_view digits) {
  Duration part{};
  for (const char digit : std::views::reverse(digits)) {
    part += (digit - '0') * unit;
    if (part.count() % 10 != 0) return std::nullopt;
    part /= 10;
  }
  if (part % std::chrono::milliseconds(1) != Duration::zero()) return std::nullopt;
  return part;
}

}  // namespace

Result<Duration> parse_duration(std::string_view typed) {
  constexpr std::string_view kMalformed = "is not a duration; write for example 250ms, 1.5s, 5min or 1h30m";
  constexpr std::string_view kTooLong = "is more than 400 days";
  ASSIGN_OR_RETURN(const std::string text, normalise_quantity(typed));
  std::string_view rest = text;
  Duration total{};
  do {
    const std::string_view number = take_decimal(rest);
    if (number.empty()) return refuse_quantity(typed, kMalformed);
    if (number == text && number.find_first_not_of("0.") == std::string_view::npos) return total;
    rest = trimmed(rest);
    if (rest.empty())
      return refuse_quantity(typed, fmt::format("is not a duration: {} needs a unit, such as s", number));
    const std::string_view name = rest.substr(0, rest.find_first_not_of("abcdefghijklmnopqrstuvwxyz"));
    if (name.empty()) return refuse_quantity(typed, kMalformed);
    const TimeUnit* const unit = time_unit_named(name);
    if (unit == nullptr) return refuse_quantity(typed, "is not a duration: the units are ms, s, min, h, d and w");
    rest = trimmed(rest.substr(name.size()));

    const size_t point = std::min(number.find('.'), number.size());
    int64_t whole = 0;
    const std::string_view digits = number.substr(0, point);
    const bool overflows =
        std::from_chars(digits.data(), digits.data() + digits.size(), whole).ec == std::errc::result_out_of_range;
    if (overflows || whole > kTypedDurationMax / unit->length) return refuse_quantity(typed, kTooLong);
    const auto fraction = fraction_of(unit->length, number.substr(std::min(point + 1, number.size())));
    if (!fraction) return refuse_quantity(typed, "is finer than a millisecond");
    total += whole * unit->length + *fraction;
    if (total > kTypedDurationMax) return refuse_quantity(typed, kTooLong);
  } while (!rest.empty());
  return total;
}

std::string format_duration_flag(Duration duration) {
  if (duration == Duration::zero()) return "0s";
  const auto* const unit = std::ranges::find_if(kTimeUnits, [duration](const TimeUnit& each) {
    return each.length <= std::chrono::days(1) && duration % each.length == Duration::zero();
  });
  return fmt::format("{}{}", duration / unit->length, unit->symbol);
}

}  // namespace conclave
