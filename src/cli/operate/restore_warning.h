// The warning that `snapshot restore` and `recover apply` share.
#pragma once

#include "cli/framework/failure.h"
#include "server/recovery/rebuild_cluster.h"

namespace conclave::cli {

// Both commands work offline, so they cannot know whether the old cluster has enabled access control since.
inline void warn_if_access_control_is_off(const server::RebuiltCluster& cluster) {
  if (cluster.has_access_control) return;
  print_progress(
      "warning: access control is off in this state, so every client that gets in may read and write everything. If "
      "the old cluster had it on, add its users and run `conclave auth init` before clients can reach the servers");
}

}  // namespace conclave::cli
