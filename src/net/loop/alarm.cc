#include "net/loop/alarm.h"

#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include <asio/io_context.hpp>
#include <asio/posix/stream_descriptor.hpp>

#include "base/assert.h"

namespace conclave::net {

// A pending wait keeps this object alive after the Alarm is destroyed.
struct Alarm::TimerFd : std::enable_shared_from_this<TimerFd> {
  TimerFd(Loop& of, std::function<void()> call)
      : loop(of),
        on_expiry(std::move(call)),
        timer(of.context(), timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK)) {
    ASSERT(timer.native_handle() >= 0);
  }

  void wait() {
    timer.async_wait(
        asio::posix::stream_descriptor::wait_read, [at = shared_from_this()](const asio::error_code& error) {
          if (error || !at->timer.is_open()) return;
          at->loop.enter();
          uint64_t times = 0;
          // The read fails if the timer was set again in the meantime.
          const bool rang = ::read(at->timer.native_handle(), &times, sizeof(times)) == ssize_t{sizeof(times)};
          at->wait();
          if (rang) at->on_expiry();
        });
  }

  Loop& loop;
  const std::function<void()> on_expiry;
  asio::posix::stream_descriptor timer;
};

Alarm::Alarm(Loop& loop, std::function<void()> on_expiry)
    : timer_fd_(std::make_shared<TimerFd>(loop, std::move(on_expiry))) {
  timer_fd_->wait();
}

Alarm::~Alarm() {
  asio::error_code ignored;
  timer_fd_->timer.close(ignored);
}

void Alarm::set(Instant at) {
  if (at == expires_at_) return;
  expires_at_ = at;
  itimerspec when = {};
  if (at != kNever) {
    const int64_t nanoseconds = std::max<int64_t>(to_nanoseconds(at), 1);  // Zero would disarm the timer.
    when.it_value = {.tv_sec = nanoseconds / 1'000'000'000, .tv_nsec = nanoseconds % 1'000'000'000};
  }
  const int failed = timerfd_settime(timer_fd_->timer.native_handle(), TFD_TIMER_ABSTIME, &when, nullptr);
  ASSERT(failed == 0);
}

}  // namespace conclave::net
