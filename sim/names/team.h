// Puts the names of the suite `names` into a namespace with several logins, and enables access control.
#pragma once

#include <functional>

#include "sim/node/node_cluster.h"

namespace conclave::sim {

inline constexpr const char* kTeamApplication = "app";
inline constexpr const char* kTeamColleague = "deploy";
// This user may read and write the nested names, but not the whole namespace, so it can only ask a holder.
inline constexpr const char* kTeamGuest = "guest";

// Makes the calls as root, each until it has taken effect, and then calls `done`.
void set_up_team(World& world, NodeCluster& cluster, std::function<void()> done);

}  // namespace conclave::sim
