// A timer is a system record that the leader erases when its time has come (timers.h). Any command can create one.
//
//   timer/task/QUEUE\0TASK  delays a task
//   timer/done/QUEUE\0TASK  remembers a unique task that is done
//   timer/result/...        keeps the result of a task (work/task_attachments.h)
//   timer/item/POOL\0ITEM   says when an item lost its owner
//   timer/error/POOL\0ITEM  keeps an item's last error (work/item_errors.h)
//   timer/drain/POOL\0NAME  remembers the drain of an absent worker
//   timer/lock/HEX          ends a lock delay: it is attached to the lease of the delayed claims, which ends with it
//   clock                   the replicated clock, which exists while a timer does
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/time.h"
#include "base/types.h"

namespace conclave::coordination {

inline constexpr std::string_view kTimerRecordPrefix = "timer/";
inline constexpr std::string_view kDoneTimerPrefix = "timer/done/";
inline constexpr std::string_view kLossTimerPrefix = "timer/item/";
inline constexpr std::string_view kClockRecordKey = "clock";

// An item's timer outlasts its wait, so that a server that starts just then does not take the loss for a new one.
inline constexpr Duration kLossTimerSurplus = std::chrono::minutes(1);

struct TimerRecord {
  bool is_started = false;
  Duration time{};   // the timer's length or, once it is started, the reading of the clock at which it is due
  ByteView payload;  // belongs to the timer's user
  friend bool operator==(const TimerRecord&, const TimerRecord&) = default;
};
[[nodiscard]] std::string encode(const TimerRecord& timer);
// The payload is a view into `bytes`.
[[nodiscard]] std::optional<TimerRecord> decode_timer(ByteView bytes);

[[nodiscard]] std::string encode_clock(Duration reading);
[[nodiscard]] std::optional<Duration> decode_clock(ByteView bytes);

// A server's clock may run 1 % fast, so it must advance by 1/0.99 of a delay before the delay has surely passed.
[[nodiscard]] constexpr Duration with_drift_margin(Duration delay) {
  return delay + delay / 10'000 * 102;
}
[[nodiscard]] constexpr Duration without_drift_margin(Duration measured) {
  return measured - measured / 10'102 * 102;
}

[[nodiscard]] std::string lock_delay_timer_key(LeaseId lease);

}  // namespace conclave::coordination
