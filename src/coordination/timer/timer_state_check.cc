// Checks the index of timers (state_check.h).
#include "coordination/common/state_check.h"
#include "coordination/timer/timers.h"

namespace conclave::coordination {

void Timers::check_state(StateCheck& check) const {
  size_t started = 0;
  size_t unstarted = 0;
  check.for_each_record(kTimerRecordPrefix, [&](ByteView key, const keyspace::Record& record) {
    const std::optional<TimerRecord> written = decode_timer(record.value);
    if (!written) return;
    check.begin("timer", key);
    const auto found = timers_.find(key);
    if (!check.expect(found != timers_.end(), "it is not in the index")) return;
    const auto& [own_key, timer] = *found;
    if (!check.expect(timer.time == written->time && (timer.applied_at == kNever) == written->is_started,
                      "the index differs from its record")) {
      return;
    }
    ++(written->is_started ? started : unstarted);
    const bool is_scheduled =
        written->is_started
            ? started_by_due_.contains({.owner = timer.owner, .line = timer.line, .time = timer.time, .key = &own_key})
            : unstarted_by_due_.contains(
                  {.owner = timer.owner, .line = timer.line, .time = local_due_of(timer), .key = &own_key}) &&
                  unstarted_by_age_.contains(
                      {.owner = timer.owner, .line = timer.line, .time = timer.applied_at, .key = &own_key});
    check.expect(is_scheduled, "it is not scheduled");
  });
  check.begin("timers");
  check.expect_count("indexed timers", timers_.size(), started + unstarted);
  check.expect_count("started timers", started_by_due_.size(), started);
  check.expect_count("unstarted timers by due time", unstarted_by_due_.size(), unstarted);
  check.expect_count("unstarted timers by age", unstarted_by_age_.size(), unstarted);

  const keyspace::Record* const clock = check.view().system_record(kClockRecordKey);
  const Duration reading = clock == nullptr ? Duration() : decode_clock(clock->value).value_or(Duration());
  check.expect(is_clock_read_ && has_clock_record_ == (clock != nullptr) && clock_.reading == reading,
               "the clock differs from its record");
}

}  // namespace conclave::coordination
