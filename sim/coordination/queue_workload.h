// The names of the queues and tasks that simulated clients use.
#pragma once

#include <string>
#include <string_view>

#include <fmt/format.h>

#include "base/random.h"
#include "sim/node/node_server.h"

namespace conclave::sim {

// Every attempt of this task fails.
inline constexpr std::string_view kFailingTask = "k0:fails";
// This task kills the process that runs it.
inline constexpr std::string_view kCrashingTask = "k1:crashes";

[[nodiscard]] inline std::string draw_queue(const NodeKnobs& knobs, Random& random) {
  const uint64_t queue = random.below(knobs.queues);
  return fmt::format("queue{}{}", queue, random.chance(1, 8) ? ".dead" : "");
}

// These tasks are seldom put again, so that their failures add up and their long delays run out.
[[nodiscard]] inline std::string draw_lasting_task(Random& random) {
  const uint64_t draw = random.below(6);
  if (draw < 2) return std::string(draw == 0 ? kFailingTask : kCrashingTask);
  return fmt::format("k{}:lasting", draw - 2);
}

// Most tasks belong to one of three keys.
[[nodiscard]] inline std::string draw_task(const NodeKnobs& knobs, Random& random) {
  if (random.chance(1, 30)) return draw_lasting_task(random);
  const uint64_t task = random.below(knobs.tasks);
  return task % 4 == 3 ? fmt::format("t{}", task) : fmt::format("k{}:t{}", task % 4, task);
}

}  // namespace conclave::sim
