#include "text/sizes.h"

#include <cctype>
#include <charconv>
#include <cmath>

#include <fmt/format.h>

namespace conclave {
namespace {

constexpr std::string_view kSizeUnits[] = {"B", "KiB", "MiB", "GiB", "TiB"};
// A double holds all whole numbers up to here.
constexpr double kSizeMax = 0x1p53;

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

}  // namespace

Result<uint64_t> parse_size(std::string_view text) {
  const auto wrong = [&] {
    return fail(ErrorCode::kInvalidArgument, "'{}' is not a size; write for example 500k, 256MiB or 1.5G", text);
  };
  if (text.empty() || std::isdigit(static_cast<unsigned char>(text.front())) == 0) return wrong();
  double number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, std::chars_format::fixed);
  if (error != std::errc()) return wrong();
  std::string unit;
  for (const char letter : text.substr(static_cast<size_t>(end - text.data()))) {
    if (letter != ' ') unit += static_cast<char>(std::tolower(static_cast<unsigned char>(letter)));
  }
  if (unit.ends_with('b')) unit.pop_back();
  if (unit.size() == 2 && unit.ends_with('i')) unit.pop_back();
  const size_t power = unit.empty() ? 0 : std::string_view(" kmgt").find(unit.front());
  if (unit.size() > 1 || power == std::string_view::npos) return wrong();
  // Rounding down could turn a tiny limit into zero, which means none.
  const double bytes = std::ceil(std::ldexp(number, 10 * static_cast<int>(power)));
  if (bytes > kSizeMax) return fail(ErrorCode::kInvalidArgument, "'{}' is too large", text);
  return static_cast<uint64_t>(bytes);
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
