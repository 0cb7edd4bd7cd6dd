// Registers the suite `node-upkeep`, which tests routine incidents on healthy servers: a full disk during leader
// changes, removing a member under load, and stopping all servers together. Writes may stall only as long as an
// election takes, and no request may hang.
#pragma once

namespace conclave::sim {

void add_upkeep_suite();

}  // namespace conclave::sim
