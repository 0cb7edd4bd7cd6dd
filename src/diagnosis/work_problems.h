// Finds pool items without an owner, tasks that are dead or wait too long, and workers that fail or hang.
#pragma once

#include <cstdint>
#include <optional>

#include "conclave/v1/pool.pb.h"
#include "conclave/v1/queue.pb.h"
#include "diagnosis/problem.h"

namespace conclave::diagnosis {

// Returns whether the rules need the pool's workers, which a list of pools does not have.
[[nodiscard]] bool needs_workers(const v1::PoolDescription& pool);
[[nodiscard]] Problems pool_problems(const v1::PoolDescription& pool);
[[nodiscard]] Problems queue_problems(const v1::QueueDescription& queue, int64_t long_wait_ms);
// It is one of those, if the queue's `on_dead` is suspended.
[[nodiscard]] std::optional<Problem> on_dead_problem(const v1::QueueDescription& queue);

}  // namespace conclave::diagnosis
