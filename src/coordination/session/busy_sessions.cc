#include "coordination/session/busy_sessions.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "base/mark.h"

namespace conclave::coordination {
namespace {

// A session is busy after this many busy windows in a row, so one that takes its locks when it starts is not.
constexpr Duration kBusyWindow = std::chrono::milliseconds(250);
constexpr size_t kBusyWindowsMin = 4;
// Sessions move one by one, so that the leader notices their load before all of them have come.
constexpr Duration kHintInterval = std::chrono::milliseconds(50);
// It is a little longer than the libraries' pause between two tries, within which they would ignore the hint.
constexpr Duration kHintRepeatInterval = std::chrono::seconds(11);
// After a failover, the sessions of the old leader attach first, and the new leader may soon hand over again.
constexpr Duration kHintPauseAfterOutage = std::chrono::seconds(3);

}  // namespace

void BusySessions::describe(StreamId stream, SessionId session, const v1::AttachSession& request,
                            v1::SessionAttached& /*out*/) {
  if (request.can_move()) {
    sessions_[session] = {.stream = stream};
  } else {
    sessions_.erase(session);
  }
}

void BusySessions::on_outage(Instant now) {
  next_hint_at_ = now + kHintPauseAfterOutage;
}

void BusySessions::on_operation(Instant now, SessionId session, const v1::SessionRequest& request) {
  const auto found = is_leader_ ? sessions_.end() : sessions_.find(session);
  if (found == sessions_.end()) return;
  Session& state = found->second;
  // A library merges more operations the slower they are answered, so each task counts.
  state.operations +=
      static_cast<size_t>(std::max({1, request.enqueue_many().tasks_size(), request.done_many().tasks_size()}));
  if (const Duration elapsed = now - state.window_began; elapsed >= kBusyWindow) {
    const double rate = static_cast<double>(state.operations) / std::chrono::duration<double>(elapsed).count();
    state.busy_windows = rate >= options_.busy_operations_per_second ? state.busy_windows + 1 : 0;
    state.window_began = now;
    state.operations = 0;
  }
  if (state.busy_windows < kBusyWindowsMin || now < state.next_hint_at || now < next_hint_at_) return;
  if (!registry_.is_attached_to(state.stream, session)) return;
  REACHED(session_told_it_is_busy);
  state.next_hint_at = now + kHintRepeatInterval;
  next_hint_at_ = now + kHintInterval;
  v1::SessionResponse out = registry_.response(session, 0);
  out.mutable_busy();
  registry_.send(state.stream, std::move(out));
}

}  // namespace conclave::coordination
