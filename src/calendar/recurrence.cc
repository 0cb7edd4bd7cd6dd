#include "calendar/recurrence.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include <fmt/format.h>

#include "base/ascii.h"
#include "text/durations.h"
#include "text/quantities.h"

namespace conclave::calendar {
namespace {

constexpr std::string_view kEvery = "@every";
constexpr std::pair<std::string_view, std::string_view> kWords[] = {
    {"@yearly", "0 0 1 1 *"}, {"@annually", "0 0 1 1 *"}, {"@monthly", "0 0 1 * *"}, {"@weekly", "0 0 * * 0"},
    {"@daily", "0 0 * * *"},  {"@midnight", "0 0 * * *"}, {"@hourly", "0 * * * *"}};
// No zone has ever moved its clocks by this much.
constexpr int64_t kChangeSecondsMax = 2 * kSecondsPerDay;

Result<std::string> normalised(std::string_view expression) {
  if (expression.size() > kExpressionBytesMax)
    return fail(ErrorCode::kInvalidArgument, "an expression has at most {} bytes", kExpressionBytesMax);
  std::string text;
  for (const unsigned char c : expression) {
    const bool is_blank = c == '\t' || c == '\n' || c == '\r';
    if (!is_blank && (c < ' ' || c > '~'))
      return fail(ErrorCode::kInvalidArgument, "an expression has only printable ASCII characters");
    text += is_blank ? ' ' : in_lower_case(static_cast<char>(c));
  }
  return std::string(trimmed(text));
}

Result<int64_t> parse_period(std::string_view text) {
  ASSIGN_OR_RETURN(const Duration period, parse_duration(trimmed(text)));
  if (period == Duration::zero() || period % std::chrono::seconds(1) != Duration::zero())
    return fail(ErrorCode::kInvalidArgument, "the period of @every is a whole number of seconds, and at least one");
  return period / std::chrono::seconds(1);
}

std::string time_of_day(LocalSeconds time) {
  const int64_t minute = (time - divide_down(time, kSecondsPerDay) * kSecondsPerDay) / 60;
  return fmt::format("{:02}:{:02}", minute / 60, minute % 60);
}

}  // namespace

Result<Recurrence> Recurrence::parse(std::string_view expression, std::string_view zone) {
  ASSIGN_OR_RETURN(const TimeZone rules, TimeZone::named(zone));
  ASSIGN_OR_RETURN(const std::string text, normalised(expression));
  if (text.starts_with(kEvery)) {
    ASSIGN_OR_RETURN(const int64_t period, parse_period(std::string_view(text).substr(kEvery.size())));
    return Recurrence(rules, std::nullopt, period);
  }
  if (text.starts_with("tz=") || text.starts_with("cron_tz="))
    return fail(ErrorCode::kInvalidArgument, "the time zone is a setting of its own, and no part of the expression");
  std::string_view fields = text;
  if (text.starts_with('@')) {
    const auto* const word = std::ranges::find_if(kWords, [&text](const auto& each) { return each.first == text; });
    if (word == std::end(kWords)) {
      return fail(ErrorCode::kInvalidArgument,
                  "'{}' is not @yearly, @monthly, @weekly, @daily, @hourly or @every DURATION", text);
    }
    fields = word->second;
  }
  ASSIGN_OR_RETURN(const Cron cron, Cron::parse(fields));
  if (!cron.next_after(0))
    return fail(ErrorCode::kInvalidArgument, "'{}' never fires, because none of its months has such a day", text);
  return Recurrence(rules, cron, 0);
}

std::optional<UnixSeconds> Recurrence::next_after(UnixSeconds instant) const {
  if (instant >= kEndOfTime) return std::nullopt;
  std::optional<UnixSeconds> next;
  if (!cron_) {
    next = (divide_down(instant, period_) + 1) * period_;
  } else {
    next = cron_->is_fixed_time() ? next_fixed_time(*cron_, instant) : next_shown_time(*cron_, instant);
  }
  return next && *next < kEndOfTime ? next : std::nullopt;
}

// In the second pass of a repeated hour, the first matches have had their turn.
std::optional<UnixSeconds> Recurrence::next_fixed_time(const Cron& cron, UnixSeconds after) const {
  for (auto match = cron.next_after(zone_.local_time_at(after)); match; match = cron.next_after(*match)) {
    if (const UnixSeconds due = zone_.occurrence_of(*match).first; due > after) return due;
  }
  return std::nullopt;
}

// Each round assumes that the clocks do not change, and starts over at the change if they do.
std::optional<UnixSeconds> Recurrence::next_shown_time(const Cron& cron, UnixSeconds after) const {
  for (UnixSeconds from = after + 1; from - after < kSearchedSeconds;) {
    const LocalSeconds shown = zone_.local_time_at(from);
    const std::optional<LocalSeconds> match = cron.next_after(shown - 1);
    if (!match) break;
    const UnixSeconds due = from + (*match - shown);
    const std::optional<UnixSeconds> change = zone_.next_change_after(from);
    if (!change || *change > due) return due;
    // Changes that are far from both ends can neither reach the match nor lead back to an earlier one.
    from = *change - from > kChangeSecondsMax ? std::max(*change, due - kChangeSecondsMax) : *change;
  }
  return std::nullopt;
}

Recurrence::Tally Recurrence::tally(UnixSeconds after, UnixSeconds until) const {
  until = std::min(until, kEndOfTime - 1);
  if (until <= after) return {};
  if (!cron_) {
    const int64_t last = divide_down(until, period_);
    const auto count = static_cast<uint64_t>(last - divide_down(after, period_));
    return {
        .count = count, .last = count > 0 ? last * period_ : 0, .before_last = count > 1 ? (last - 1) * period_ : 0};
  }
  Tally tally;
  for (auto due = next_after(after); due && *due <= until; due = next_after(after)) {
    tally = {.count = tally.count + 1, .last = *due, .before_last = tally.last};
    // The rest of the day is counted at once, as far as the clocks do not change.
    const LocalSeconds shown = zone_.local_time_at(*due);
    const int64_t offset = shown - *due;
    const UnixSeconds midnight = (divide_down(shown, kSecondsPerDay) + 1) * kSecondsPerDay - offset;
    after = std::min({until, midnight - 1, zone_.next_change_after(*due).value_or(midnight) - 1});
    const Cron::Matches rest = cron_->matches_within_day(shown, after + offset);
    if (rest.count == 0) continue;
    tally = {.count = tally.count + rest.count,
             .last = rest.last - offset,
             .before_last = rest.count == 1 ? *due : cron_->matches_within_day(shown, rest.last - 1).last - offset};
  }
  return tally;
}

std::string Recurrence::note_on(UnixSeconds due) const {
  if (!cron_ || !cron_->is_fixed_time()) return {};
  const std::optional<LocalSeconds> match = cron_->next_after(zone_.local_time_at(due - 1));
  if (!match) return {};
  switch (zone_.occurrence_of(*match).kind) {
    case TimeZone::Occurrence::Kind::kSkipped:
      return time_of_day(*match) + " does not exist";
    case TimeZone::Occurrence::Kind::kRepeated:
      return time_of_day(*match) + " comes twice, and runs once";
    case TimeZone::Occurrence::Kind::kOnce:
      break;
  }
  return {};
}

}  // namespace conclave::calendar
