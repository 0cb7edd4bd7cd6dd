// Loop is a single-threaded event loop that runs in turns. Each turn handles all ready events and then calls the
// end-of-turn callbacks in order. The requests of one turn are therefore proposed, written and sent together, with one
// system call per connection. The loop reads the clock for the rest of this folder.
//
// One thread calls run(). Only post() and stop() may be called from other threads.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>

#include "base/time.h"
#include "env/clock.h"

namespace asio {
class io_context;
}

namespace conclave::net {

// Identifies a timer for cancel(). Zero means no timer.
using TimerId = uint64_t;

class Loop {
 public:
  explicit Loop(env::Clock& clock);
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;
  ~Loop();

  // For use inside src/net only.
  [[nodiscard]] asio::io_context& context();
  // Every Asio completion handler must call this first. The first call in a turn reads the clock.
  void enter();
  // Replaces enter() in handlers that only schedule low-priority work.
  void enter_low_priority();
  // Runs `call` once at the end of this turn, after the add_turn_end_callback() callbacks. If scheduled from such a
  // call, it runs at the end of the next turn.
  void at_turn_end(std::move_only_function<void()> call);

  // Returns the time at which the current turn began.
  [[nodiscard]] Instant now() const { return now_; }

  // Returns the total time for which the loop has had nothing to do.
  [[nodiscard]] Duration time_asleep() const { return time_asleep_; }

  // Runs `work` on the loop's thread in a later turn. Safe to call from any thread. Several calls share one wake-up.
  void post(std::move_only_function<void()> work);

  // Queues low-priority work, which runs in order on the loop's thread. It gets a quarter of the time while the loop is
  // busy, and all of it when the loop is idle. Each call blocks the loop, so it should take at most a few hundred
  // microseconds.
  void post_low_priority(std::move_only_function<void()> call);

  // Registers a callback for the end of every turn. If it posts more work, the next turn starts immediately.
  void add_turn_end_callback(std::function<void(Instant now)> end);
  // Sets the function that is called after each turn to decide how long the loop may sleep. It returns kNever for no
  // deadline, or a time that has passed to request another turn immediately.
  void set_deadline(std::function<Instant()> deadline);

  // Runs `call` on the loop's thread at time `at`, or up to a few milliseconds later.
  TimerId call_at(Instant at, std::move_only_function<void()> call);
  void cancel(TimerId timer);

  void run();
  void stop();

 private:
  struct Implementation;
  void wait();
  void turn();
  void run_low_priority();
  std::unique_ptr<Implementation> implementation_;
  Instant now_{};
  Duration time_asleep_{};
};

}  // namespace conclave::net
