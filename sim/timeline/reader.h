// Asks a simulated server for its timeline.
#pragma once

#include <optional>

#include "sim/node/node_cluster.h"
#include "sim/timeline/check.h"

namespace conclave::sim {

// Reads the whole timeline in small pages. Returns nullopt if the server does not answer.
[[nodiscard]] std::optional<TimelineCheck::Answer> read_timeline(World& world, NodeCluster& cluster, size_t node);

}  // namespace conclave::sim
