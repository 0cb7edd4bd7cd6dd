// Tells which keys use the quota.
#pragma once

#include "cli/calls/endpoints.h"

namespace conclave::cli {

// Returns whether the finding says that the quota is used up, or nearly so.
[[nodiscard]] bool is_about_quota(const v1::Finding& finding);
// Adds the largest prefixes to such a finding, if the view has one and the user may see them.
// The server reads all keys for that, so this is not for screens that redraw.
void name_largest_prefixes(Endpoints& cluster, v1::StatusResponse& view);

}  // namespace conclave::cli
