// A fixture that runs a loop on the test's thread until a condition holds or a timeout passes.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <vector>

#include "env/posix/clock.h"
#include "net/loop/loop.h"
#include "net/tcp/tcp.h"
#include "net/testing/test_port.h"

namespace conclave::net {

// A clock that a test can put forward.
class ShiftedClock final : public env::Clock {
 public:
  [[nodiscard]] Instant now() override { return real_.now() + shift; }
  [[nodiscard]] int64_t wall_milliseconds() override { return real_.wall_milliseconds(); }
  Duration shift{};

 private:
  env::PosixClock real_;
};

class LoopTest : public testing::Test {
 protected:
  LoopTest() {
    // The loop calls this after every turn.
    loop.set_deadline([this] {
      if (stop_condition_ && stop_condition_()) loop.stop();
      return kNever;
    });
  }

  // The limit for tests that move tens of megabytes, which is slow under a sanitizer.
  static constexpr Duration kBulkTransferLimit = std::chrono::seconds(90);

  // Returns false on a timeout. `condition` runs just before the loop sleeps, so whatever it queues for the end of a
  // turn waits until something else wakes the loop.
  [[nodiscard]] bool run_until(std::function<bool()> condition, Duration limit = std::chrono::seconds(20)) {
    bool late = false;
    const TimerId timer = loop.call_at(clock.now() + limit, [&] {
      late = true;
      loop.stop();
    });
    stop_condition_ = std::move(condition);
    loop.post([] {});
    loop.run();
    stop_condition_ = nullptr;
    loop.cancel(timer);
    return !late;
  }
  // Advances the clock and runs the timers that become due.
  void pass(Duration time) {
    clock.shift += time;
    (void)run_until([] { return true; });
  }
  void run_for(Duration time) {
    (void)run_until([] { return false; }, time);
  }
  // Destroys a listener and returns its port.
  template <class Listener>
  static uint16_t stop_listening(std::unique_ptr<Listener>& listener) {
    const uint16_t port = listener->port();
    listener.reset();
    EXPECT_LT(port, kTestPortEnd) << "listen on test_port(), or another process may get this one";
    return port;
  }

  ShiftedClock clock;
  Loop loop{clock};

 private:
  std::function<bool()> stop_condition_;
};

}  // namespace conclave::net
