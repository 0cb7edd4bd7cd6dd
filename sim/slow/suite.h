// The suite `slow`: disks or links stay slow to the end, and the servers have their production timers.
#pragma once

namespace conclave::sim {

void add_slow_suite();

}  // namespace conclave::sim
