#include "text/rates.h"

#include <algorithm>
#include <charconv>
#include <cmath>
#include <string>

#include "base/ascii.h"
#include "text/durations.h"
#include "text/quantities.h"
#include "text/sizes.h"

namespace conclave {
namespace {

Result<double> parse_events(std::string_view amount) {
  double events = 0;
  const auto [end, error] = std::from_chars(amount.data(), amount.data() + amount.size(), events);
  if (error == std::errc::result_out_of_range) return refuse_quantity(amount, "is too large or too small");
  if (error != std::errc() || end != amount.data() + amount.size() || !std::isfinite(events) || std::signbit(events))
    return refuse_quantity(amount, "is not a number");
  return events;
}

Result<double> parse_bytes(std::string_view amount) {
  if (amount.ends_with("bps") || amount.ends_with("bit"))
    return refuse_quantity(amount, "may mean bits, and the rate is of bytes");
  ASSIGN_OR_RETURN(const uint64_t bytes, parse_size(amount));
  return static_cast<double>(bytes);
}

Result<Duration> parse_period(std::string_view period) {
  const bool is_only_unit = !period.empty() && period.front() >= 'a' && period.front() <= 'z';
  ASSIGN_OR_RETURN(const Duration length, parse_duration((is_only_unit ? "1" : "") + std::string(period)));
  if (length == Duration::zero()) return refuse_quantity(period, "is no time");
  return length;
}

}  // namespace

Result<double> parse_rate(std::string_view typed, RateOf what) {
  ASSIGN_OR_RETURN(const std::string text, normalise_quantity(typed));
  const size_t slash = text.find('/');
  const std::string_view before = trimmed(std::string_view(text).substr(0, slash));
  const Result<double> amount = what == RateOf::kBytes ? parse_bytes(before) : parse_events(before);
  const Result<Duration> period =
      parse_period(slash == std::string::npos ? "s" : trimmed(std::string_view(text).substr(slash + 1)));
  if (!amount || !period) {
    return refuse_quantity(typed,
                           fmt::format("is not a rate such as {}: {}", what == RateOf::kBytes ? "2MiB/s" : "30/min",
                                       amount ? period.error().message : amount.error().message));
  }
  const double rate = *amount / std::chrono::duration<double>(*period).count();
  if (rate > static_cast<double>(kExactSizeMax)) return refuse_quantity(typed, "is too large");
  if (what == RateOf::kEvents) {
    if (*amount > 0 && rate == 0) return refuse_quantity(typed, "is too small");
    return rate;
  }
  if (*amount > 0 && rate < 1) return refuse_quantity(typed, "is less than a byte per second");
  return std::ceil(rate);
}

}  // namespace conclave
