// The timers of calls. Timers with the same deadline fire in the order in which they were set.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <utility>
#include "base/time.h"

namespace conclave::api {

// Receives a callback at the end of the first event loop turn after its deadline.
class TimerTarget {
 public:
  virtual ~TimerTarget() = default;
  virtual void on_timer(Instant now) = 0;

 private:
  friend class Timers;
  std::optional<std::pair<Instant, uint64_t>> timer_key_;
};

class Timers {
 public:
  // Replaces the target's earlier timer, if it has one.
  void set(TimerTarget& target, Instant at);
  void stop(TimerTarget& target);
  void fire_due(Instant now);
  [[nodiscard]] Instant next_deadline() const;

 private:
  std::map<std::pair<Instant, uint64_t>, TimerTarget*> timers_;
  uint64_t timer_sequence_ = 0;
};

}  // namespace conclave::api
