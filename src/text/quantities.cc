#include "text/quantities.h"

#include <algorithm>
#include <charconv>

#include "base/ascii.h"

namespace conclave {

bool means_no_limit(std::string_view typed) {
  const Result<std::string> word = normalise_quantity(typed);
  return word && !typed.contains('+') && (*word == "none" || *word == "off");
}

Result<std::string> normalise_quantity(std::string_view typed) {
  std::string text = in_lower_case(trimmed(typed));
  if (text.starts_with('-')) return refuse_quantity(typed, "is negative");
  if (text.contains(','))
    return refuse_quantity(typed, "is ambiguous: write a fraction with a point, and thousands without a comma");
  if (text.starts_with('+')) text.erase(0, 1);
  return text;
}

std::string_view take_decimal(std::string_view& rest) {
  const std::string_view number = rest.substr(0, rest.find_first_not_of("0123456789."));
  rest.remove_prefix(number.size());
  return number == "." || std::ranges::count(number, '.') > 1 ? std::string_view() : number;
}

Status check_no_leading_zero(std::string_view typed) {
  std::string_view number = trimmed(typed);
  if (number.starts_with('+') || number.starts_with('-')) number.remove_prefix(1);
  if (!number.starts_with('0') || number.find_first_of("0123456789xX", 1) != 1) return {};
  return refuse_quantity(typed, "is ambiguous: write a decimal number without a leading zero");
}

Result<uint64_t> parse_count(std::string_view typed) {
  ASSIGN_OR_RETURN(const std::string text, normalise_quantity(typed));
  uint64_t count = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), count);
  if (error == std::errc::result_out_of_range) return refuse_quantity(typed, "is too large");
  // A spreadsheet or a script may print 20 as 20.0.
  const std::string_view rest(end, text.data() + text.size());
  const bool is_whole = rest.empty() || rest == ".0" || rest == ".00";
  if (error != std::errc() || !is_whole) return refuse_quantity(typed, "is not a whole number");
  return count;
}

std::unexpected<Error> refuse_quantity(std::string_view typed, std::string_view cause) {
  return fail(ErrorCode::kInvalidArgument, "'{}' {}", typed, cause);
}

}  // namespace conclave
