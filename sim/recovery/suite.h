// The suite `recovery`: under running clients, the cluster is lost again and again, and an operator begins a new one
// from an old backup, a surviving voter or a standby that lags. The suite `formation` covers how its servers find each
// other.
#pragma once

#include "sim/run/runner.h"

namespace conclave::sim {

void add_recovery_suite();
[[nodiscard]] RunResult run_recovery_with_families(RunContext& context);

}  // namespace conclave::sim
