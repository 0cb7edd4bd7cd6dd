// Tells which keys use the quota.
#pragma once

#include "cli/calls/endpoints.h"

namespace conclave::cli {

// Adds the largest prefixes to the finding about a quota that is used up, if the view has it and the user may see them.
// The server reads all keys for that, so this is not for screens that redraw.
void name_largest_prefixes(Endpoints& cluster, v1::StatusResponse& view);

}  // namespace conclave::cli
