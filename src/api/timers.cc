#include "api/timers.h"

namespace conclave::api {

void Timers::set(Timed& timed, Instant at) {
  stop(timed);
  timed.timer_ = {at, ++serial_};
  timers_.emplace(*timed.timer_, &timed);
}

void Timers::stop(Timed& timed) {
  if (timed.timer_) timers_.erase(*timed.timer_);
  timed.timer_.reset();
}

Instant Timers::next_deadline() const {
  return timers_.empty() ? kNever : timers_.begin()->first.first;
}

void Timers::fire_due(Instant now) {
  while (!timers_.empty() && timers_.begin()->first.first <= now) {
    Timed* timed = timers_.begin()->second;
    stop(*timed);
    timed->on_time(now);
  }
}

}  // namespace conclave::api
