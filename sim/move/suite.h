// The move suite: a namespace moves back and forth between two clusters, under clients of all primitives. Several
// movers run, abort, hang and die at once, servers crash, and the destination is set up anew.
#pragma once

#include "sim/run/runner.h"

namespace conclave::sim {

void add_move_suite();
[[nodiscard]] RunResult run_move_with_families(RunContext& context);

}  // namespace conclave::sim
