// The base of the suites that take a FormationWorld through planned incidents, and wait for the end of each.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "sim/formation/world.h"
#include "sim/run/runner.h"

namespace conclave::sim {

class FormationScenario {
 protected:
  // Half of the runs are at a feature level that records no removals.
  explicit FormationScenario(uint64_t seed);

  [[nodiscard]] bool has_failed() const { return !stall_.empty() || !shared_.check.violation().empty(); }
  [[nodiscard]] bool goes_on(Duration time) const { return shared_.now - began_ < time && !has_failed(); }
  // Returns whether there is a leader with this many members, which have all of its log and all votes that they should.
  [[nodiscard]] bool is_whole(size_t members);
  void pause(Duration most) { world_.run_for(shared_.random.between(Duration::zero(), most)); }
  // The run fails if this returns false.
  bool wait_until(std::string_view what, const std::function<bool()>& condition);
  void init(size_t machine);
  [[nodiscard]] RunResult result();

  FormationWorld world_;
  FormationProcess::Surroundings& shared_ = world_.surroundings();
  const Instant began_ = shared_.now;
  std::string stall_;
};

}  // namespace conclave::sim
