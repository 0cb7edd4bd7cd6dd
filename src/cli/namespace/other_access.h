// Finds the permissions that undercut a new namespace. They are usually left from a namespace that was deleted.
#pragma once

#include <string>
#include <vector>

#include "cli/calls/endpoints.h"
#include "conclave/v1/namespaces.pb.h"

namespace conclave::cli {

// Returns a warning for each other role that may use its keys, and one if its own role may use other keys.
[[nodiscard]] Outcome<std::vector<std::string>> describe_other_access(Endpoints& cluster,
                                                                      const v1::NamespaceDescription& space);

}  // namespace conclave::cli
