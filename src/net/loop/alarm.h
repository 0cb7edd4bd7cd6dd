// Alarm wakes a loop at a time on the clock that counts system suspend (env::PosixClock). The loop's own timeout pauses
// during suspend, so it could fire up to a minute late after a resume. Use an Alarm for deadlines that must be noticed
// immediately. It is used on the loop's thread.
#pragma once

#include <functional>
#include <memory>

#include "base/time.h"
#include "net/loop/loop.h"

namespace conclave::net {

class Alarm {
 public:
  // The loop calls `on_expiry` once for each set(), at or after the given time.
  Alarm(Loop& loop, std::function<void()> on_expiry);
  Alarm(const Alarm&) = delete;
  Alarm& operator=(const Alarm&) = delete;
  ~Alarm();  // cancels the alarm

  // Replaces the previous time; setting the same time again has no effect. kNever disables the alarm.
  void set(Instant at);

 private:
  struct TimerFd;
  std::shared_ptr<TimerFd> timer_fd_;
  Instant expires_at_ = kNever;
};

}  // namespace conclave::net
