#include "sim/world/clock.h"

#include "base/assert.h"

namespace conclave::sim {
namespace {

__extension__ using Int128 = __int128;
constexpr int64_t kMillion = 1'000'000;
// The wall clock starts at a plausible date, 2026-01-01T00:00:00Z.
constexpr int64_t kWallStartMilliseconds = 1'767'225'600'000;

}  // namespace

NodeClock::NodeClock(const Scheduler& scheduler, Instant zero, int32_t drift_ppm)
    : scheduler_(scheduler), base_simulated_time_(scheduler.now()), base_local_time_(zero), drift_ppm_(drift_ppm) {
  ASSERT(drift_ppm > -kMillion);
}

Instant NodeClock::to_local_time(Instant at) const {
  const Int128 passed = (at - base_simulated_time_).count();
  ASSERT(passed >= 0);
  return base_local_time_ + Duration(static_cast<int64_t>(passed * (kMillion + drift_ppm_) / kMillion));
}

Instant NodeClock::to_true_time(Instant local) const {
  if (local == kNever) return kNever;
  if (local <= base_local_time_) return base_simulated_time_;
  const Int128 wanted = (local - base_local_time_).count();
  const Int128 rate = kMillion + drift_ppm_;
  // Round up, because to_local_time() rounds down. This gives the first instant at which the clock reads `local`.
  const Int128 passed = (wanted * kMillion + rate - 1) / rate;
  if (passed >= (kNever - base_simulated_time_).count()) return kNever;
  return base_simulated_time_ + Duration(static_cast<int64_t>(passed));
}

int64_t NodeClock::wall_milliseconds() {
  return kWallStartMilliseconds + to_milliseconds(scheduler_.now() - Scheduler::kStartTime + wall_offset_);
}

void NodeClock::set_drift(int32_t drift_ppm) {
  ASSERT(drift_ppm > -kMillion);
  base_local_time_ = to_local_time(scheduler_.now());
  base_simulated_time_ = scheduler_.now();
  drift_ppm_ = drift_ppm;
}

void NodeClock::restart(Instant zero) {
  base_local_time_ = zero;
  base_simulated_time_ = scheduler_.now();
}

}  // namespace conclave::sim
