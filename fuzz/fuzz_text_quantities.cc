// Fuzzes the parsers of sizes, durations and rates. What they accept is in range, is zero only if zero was typed, and
// does not depend on case or on blanks around it. Sizes and durations also survive formatting.
#include <cmath>
#include <cstdint>
#include <string>
#include <string_view>

#include "base/assert.h"
#include "text/durations.h"
#include "text/rates.h"
#include "text/sizes.h"

namespace {

using namespace conclave;  // NOLINT(google-build-using-namespace)

bool has_amount(std::string_view typed) {
  return typed.find_first_of("123456789") != std::string_view::npos;
}

// Returns the result for `typed`, after checking that another spelling gives the same.
template <class Parse>
auto parse_both_ways(std::string_view typed, const Parse& parse) {
  std::string other = " " + std::string(typed) + "\t";
  for (char& letter : other) {
    if (letter >= 'a' && letter <= 'z') letter = static_cast<char>(letter - 'a' + 'A');
  }
  auto parsed = parse(typed);
  const auto again = parse(other);
  ASSERT(parsed ? again && *again == *parsed : !again);
  ASSERT(!parsed || !typed.contains(','));
  return parsed;
}

void check_duration(std::string_view typed) {
  const Result<Duration> duration = parse_both_ways(typed, parse_duration);
  if (!duration) return;
  ASSERT(*duration >= Duration::zero() && *duration <= kTypedDurationMax);
  ASSERT((*duration > Duration::zero()) == has_amount(typed));
  ASSERT(parse_duration(format_duration_flag(*duration)).value() == *duration);
}

void check_size(std::string_view typed, const SizeRules& rules) {
  const Result<uint64_t> bytes = parse_both_ways(typed, [&](std::string_view text) { return parse_size(text, rules); });
  if (!bytes) return;
  ASSERT(*bytes >= rules.min && *bytes <= rules.max && *bytes % rules.unit == 0);
  ASSERT(*bytes > 0 || !has_amount(typed));
  ASSERT(parse_size(format_size_flag(*bytes), rules).value() == *bytes);
}

void check_rate(std::string_view typed, RateOf what) {
  const Result<double> rate = parse_both_ways(typed, [what](std::string_view text) { return parse_rate(text, what); });
  if (!rate) return;
  ASSERT(*rate >= 0 && *rate <= static_cast<double>(kExactSizeMax));
  ASSERT((*rate > 0) == has_amount(typed.substr(0, typed.find_first_of("/eE"))));
  ASSERT(what == RateOf::kEvents || *rate == std::floor(*rate));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string_view typed(reinterpret_cast<const char*>(data), size);
  check_duration(typed);
  check_size(typed, {});
  check_size(typed, {.max = UINT64_MAX});
  check_size(typed, {.unit = 1 << 20, .min = 1 << 20, .max = uint64_t{1} << 40});
  check_rate(typed, RateOf::kBytes);
  check_rate(typed, RateOf::kEvents);
  return 0;
}
