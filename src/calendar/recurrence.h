// The instants at which an expression is due in a time zone. When the clocks change, it follows Debian's cron:
// - A fixed time that is skipped is due at the change, and one that is repeated is due only the first time.
// - An expression whose minute or hour begins with a star is due whenever the clocks show a match.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/error.h"
#include "calendar/cron.h"
#include "calendar/time_zone.h"

namespace conclave::calendar {

inline constexpr size_t kExpressionBytesMax = 512;

class Recurrence {
 public:
  // Accepts cron's five fields, a word such as "@daily", or "@every DURATION". The error says what is wrong.
  [[nodiscard]] static Result<Recurrence> parse(std::string_view expression, std::string_view zone);

  [[nodiscard]] const TimeZone& zone() const { return zone_; }
  [[nodiscard]] bool is_fixed_time() const { return cron_ && cron_->is_fixed_time(); }
  // Returns nullopt if it is never due again.
  [[nodiscard]] std::optional<UnixSeconds> next_after(UnixSeconds instant) const;

  struct Tally {
    uint64_t count = 0;
    UnixSeconds last = 0;
    UnixSeconds before_last = 0;  // set if the count is at least two
  };
  // Counts the due instants in (after, until]. The time that this takes grows with the days, and not with the count.
  [[nodiscard]] Tally tally(UnixSeconds after, UnixSeconds until) const;

  // Explains a due instant that a change of the clocks concerns, as in "02:30 does not exist". It is usually empty.
  [[nodiscard]] std::string note_on(UnixSeconds due) const;

 private:
  Recurrence(TimeZone zone, std::optional<Cron> cron, int64_t period) : zone_(zone), cron_(cron), period_(period) {}
  [[nodiscard]] std::optional<UnixSeconds> next_fixed_time(const Cron& cron, UnixSeconds after) const;
  [[nodiscard]] std::optional<UnixSeconds> next_shown_time(const Cron& cron, UnixSeconds after) const;

  TimeZone zone_;
  std::optional<Cron> cron_;
  int64_t period_ = 0;  // in seconds, if there is no `cron_`
};

}  // namespace conclave::calendar
