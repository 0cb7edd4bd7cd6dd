#include "text/sizes.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <optional>

#include <fmt/format.h>

#include "base/ascii.h"
#include "text/quantities.h"

namespace conclave {
namespace {

constexpr std::string_view kSizeUnits[] = {"B", "KiB", "MiB", "GiB", "TiB"};

size_t unit_for(uint64_t bytes) {
  size_t unit = 0;
  while (unit + 1 < std::size(kSizeUnits) && bytes >> (10 * (unit + 1)) > 0) ++unit;
  return unit;
}

std::string number_in(size_t unit, uint64_t bytes) {
  const double number = std::ldexp(static_cast<double>(bytes), -10 * static_cast<int>(unit));
  std::string text = fmt::format("{:.{}f}", number, number < 10 ? 1 : 0);
  if (text.ends_with(".0")) text.resize(text.size() - 2);
  return text;
}

std::optional<uint64_t> bytes_in_unit(std::string_view name) {
  constexpr std::string_view kPrefixes[] = {"kilo", "mega", "giga", "tera", "peta", "exa"};
  std::string unit(name);
  std::erase(unit, ' ');
  if (unit.ends_with("bytes")) unit.pop_back();
  if (unit == "b" || unit == "byte") return 1;
  uint64_t bytes = 1;
  for (const std::string_view prefix : kPrefixes) {
    bytes *= 1024;
    if (!unit.starts_with(prefix.front())) continue;
    const std::string_view end = std::string_view(unit).substr(1);
    if (end.empty() || end == "b" || end == "i" || end == "ib" || end == "byte") return bytes;
    if (unit == fmt::format("{}byte", prefix) || unit == fmt::format("{}bibyte", prefix.substr(0, 2))) return bytes;
  }
  return std::nullopt;
}

}  // namespace

Result<uint64_t> parse_size(std::string_view typed, const SizeRules& rules) {
  constexpr std::string_view kMalformed = "is not a size; write for example 500k, 256MiB or 1.5G";
  const auto too_large = [&](uint64_t max) {
    return refuse_quantity(typed, fmt::format("is too large: the most is {}", format_size_flag(max)));
  };
  ASSIGN_OR_RETURN(const std::string text, normalise_quantity(typed));
  RETURN_IF_ERROR(check_no_leading_zero(typed));
  std::string_view rest = text;
  const std::string_view digits = take_decimal(rest);
  const std::optional<uint64_t> unit = rest.empty() ? rules.unit : bytes_in_unit(trimmed(rest));
  if (digits.empty() || !unit) return refuse_quantity(typed, kMalformed);

  uint64_t bytes = 0;
  if (digits.contains('.')) {
    double number = 0;
    if (std::from_chars(digits.data(), digits.data() + digits.size(), number).ec != std::errc())
      return refuse_quantity(typed, "has too many digits");
    const double exact = number * static_cast<double>(*unit);
    if (exact > static_cast<double>(kExactSizeMax)) return too_large(std::min(rules.max, kExactSizeMax));
    // Rounding down could turn a tiny limit into zero, which means none.
    bytes = static_cast<uint64_t>(std::ceil(exact));
    const bool splits_a_byte = std::ceil(exact) != exact && (*unit == 1 || exact < 1);
    if (splits_a_byte) return refuse_quantity(typed, "is finer than a byte");
  } else {
    const std::errc error = std::from_chars(digits.data(), digits.data() + digits.size(), bytes).ec;
    if (error != std::errc() || bytes > rules.max / *unit) return too_large(rules.max);
    bytes *= *unit;
  }
  if (bytes > rules.max) return too_large(rules.max);
  if (bytes % rules.unit != 0)
    return refuse_quantity(typed, fmt::format("is not a multiple of {}", format_size_flag(rules.unit)));
  if (bytes < rules.min)
    return refuse_quantity(typed, fmt::format("is too small: the least is {}", format_size_flag(rules.min)));
  return bytes;
}

std::string format_size_flag(uint64_t bytes) {
  size_t unit = 0;
  while (unit + 1 < std::size(kSizeUnits) && bytes % 1024 == 0 && bytes > 0) {
    bytes /= 1024;
    ++unit;
  }
  return fmt::format("{}{}", bytes, kSizeUnits[unit]);
}

std::string describe_size(uint64_t bytes) {
  return fmt::format("{} {}", number_in(unit_for(bytes), bytes), kSizeUnits[unit_for(bytes)]);
}

std::string describe_size_of(uint64_t bytes, uint64_t limit) {
  return fmt::format("{} / {}", number_in(unit_for(limit), bytes), describe_size(limit));
}

}  // namespace conclave
