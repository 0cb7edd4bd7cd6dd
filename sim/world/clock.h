// The clock of one simulated machine. It drifts relative to true (scheduler) time and has its own epoch. Its wall clock
// can jump without affecting the monotonic clock.
#pragma once

#include <cstdint>

#include "env/clock.h"
#include "sim/world/scheduler.h"

namespace conclave::sim {

// Conclave tolerates clock rates that differ by up to 1% between two machines.
inline constexpr int32_t kDriftBoundPpm = 10'000;

class NodeClock final : public env::Clock {
 public:
  // `zero` is the initial reading. The clock runs fast by `drift_ppm` parts per million, or slow if that is negative.
  NodeClock(const Scheduler& scheduler, Instant zero, int32_t drift_ppm);

  Instant now() override { return to_local_time(scheduler_.now()); }
  int64_t wall_milliseconds() override;

  // Converts true time to this clock's time at the current rate. `at` must not precede the last set_drift().
  [[nodiscard]] Instant to_local_time(Instant at) const;
  // Returns the first true instant at which the clock reads at least `local`, so a timer set for it never fires early.
  // kNever maps to kNever, and a past reading maps to a past instant.
  [[nodiscard]] Instant to_true_time(Instant local) const;

  // Changes the rate from now on, without making the clock jump.
  void set_drift(int32_t drift_ppm);
  [[nodiscard]] int32_t drift_ppm() const { return drift_ppm_; }
  // Resets the monotonic clock to `zero` after a reboot. No process may be running on the machine.
  void restart(Instant zero);
  void jump_wall_clock(Duration by) { wall_offset_ += by; }

 private:
  const Scheduler& scheduler_;
  Instant base_simulated_time_;
  Instant base_local_time_;
  int32_t drift_ppm_;
  Duration wall_offset_{};
};

}  // namespace conclave::sim
