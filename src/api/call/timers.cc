#include "api/call/timers.h"

namespace conclave::api {

void Timers::set(TimerTarget& target, Instant at) {
  stop(target);
  target.timer_key_ = {at, ++timer_sequence_};
  timers_.emplace(*target.timer_key_, &target);
}

void Timers::stop(TimerTarget& target) {
  if (target.timer_key_) timers_.erase(*target.timer_key_);
  target.timer_key_.reset();
}

Instant Timers::next_deadline() const {
  return timers_.empty() ? kNever : timers_.begin()->first.first;
}

void Timers::fire_due(Instant now) {
  while (!timers_.empty() && timers_.begin()->first.first <= now) {
    TimerTarget* target = timers_.begin()->second;
    stop(*target);
    target->on_timer(now);
  }
}

}  // namespace conclave::api
