// Cron's five fields, as a set of minutes on a calendar without time zones.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/error.h"
#include "calendar/time_zone.h"

namespace conclave::calendar {

// The rarest days, such as a 29 February that is a Sunday, are up to 40 years apart.
inline constexpr int64_t kSearchedSeconds = int64_t{50} * 366 * kSecondsPerDay;

class Cron {
 public:
  // `text` is in lower case. The error names the field and what is wrong with it.
  [[nodiscard]] static Result<Cron> parse(std::string_view text);

  // Returns whether neither the minute nor the hour begins with a star. Debian's cron treats only such times specially
  // when the clocks change.
  [[nodiscard]] bool is_fixed_time() const { return is_fixed_time_; }
  [[nodiscard]] bool has_last_day() const;
  // Returns the first match after `time`, unless there is none within kSearchedSeconds.
  [[nodiscard]] std::optional<LocalSeconds> next_after(LocalSeconds time) const;

  struct Matches {
    uint64_t count = 0;
    LocalSeconds last = 0;
  };
  // Counts the matches in (after, until], which must lie within one day.
  [[nodiscard]] Matches matches_within_day(LocalSeconds after, LocalSeconds until) const;

 private:
  [[nodiscard]] bool matches_day(int64_t day) const;
  // Returns the bits of the matching minutes of that hour, from one minute of the day to another inclusive.
  [[nodiscard]] uint64_t minutes_in(int64_t hour, int64_t from, int64_t to) const;

  // Each has a bit for each number. Sunday is 0, and so is the last day of the month.
  uint64_t minutes_ = 0;
  uint64_t hours_ = 0;
  uint64_t days_ = 0;
  uint64_t months_ = 0;
  uint64_t weekdays_ = 0;
  bool needs_both_days_ = false;
  bool is_fixed_time_ = false;
};

// Unlike the operator, it rounds down before 1970 too.
[[nodiscard]] constexpr int64_t divide_down(int64_t number, int64_t by) {
  return number / by - (number % by < 0 ? 1 : 0);
}

}  // namespace conclave::calendar
