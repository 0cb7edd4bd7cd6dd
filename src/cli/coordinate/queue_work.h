// Implements `conclave queue work`, a consumer that runs one command for each task.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "cli/coordinate/worker.h"

namespace conclave::cli {

struct WorkArguments {
  WorkerFlags worker{.capacity = 1};
  std::vector<std::string> queues{};
  Duration run_max{};  // zero means no limit
  // What --retry-after and --no-retry make of an exit code.
  std::map<int, client::TaskFailure> failure_by_code{};
};

// Call it before starting any thread.
[[nodiscard]] Outcome<> run_queue_work(const WorkArguments& arguments);

}  // namespace conclave::cli
