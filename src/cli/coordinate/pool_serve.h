// Implements `conclave pool serve`, a worker that runs one command for each of its items.
#pragma once

#include <cstdint>
#include <string>

#include "cli/coordinate/worker.h"

namespace conclave::cli {

struct ServeArguments {
  WorkerFlags worker{.capacity = 100};
  std::string pool{};
  std::string address{};
  uint32_t weight = 1;
  Duration keep{};  // With zero, a signal hands the items over to the other workers.
  std::string on_change = "ignore";
  std::string prepare{};  // a line for the shell
  // The default leaves the commands over half of the 30 seconds after which Kubernetes kills a pod.
  Duration handover_wait = std::chrono::seconds(12);
};

// Call it before starting any thread.
[[nodiscard]] Outcome<> run_pool_serve(const ServeArguments& arguments);

}  // namespace conclave::cli
