// Finds the schedules that would run at other times by this machine's time zone rules, if those are newer than a
// server's.
#pragma once

#include "cli/calls/endpoints.h"
#include "diagnosis/problem.h"

namespace conclave::cli {

[[nodiscard]] Outcome<diagnosis::Problems> outdated_zone_problems(Endpoints& cluster, const v1::StatusResponse& view);

}  // namespace conclave::cli
