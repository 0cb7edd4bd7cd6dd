// The suite `volumes`: volumes are unmounted or unreadable for a while, and members are removed and added again.
#pragma once

namespace conclave::sim {

void add_volumes_suite();

}  // namespace conclave::sim
