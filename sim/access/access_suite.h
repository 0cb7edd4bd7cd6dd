// Registers the access control suite, `simulate access`.
#pragma once

#include "sim/node/node_server.h"

namespace conclave::sim {

void add_access_suite();

void add_access_clients(NodeKnobs& knobs);

}  // namespace conclave::sim
