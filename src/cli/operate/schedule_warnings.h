// Tells an operator what a change of access control does to the schedules.
#pragma once

#include <string>
#include <vector>

#include "cli/calls/endpoints.h"

namespace conclave::cli {

// Returns lines about the schedules without a creator. Call it before enabling access control, while it needs no login.
[[nodiscard]] std::vector<std::string> describe_schedules_without_creator(Endpoints& cluster);
// Warns of the schedules that have lost a permission, and so put no tasks.
void warn_of_stopped_schedules(Endpoints& cluster);

}  // namespace conclave::cli
