// Registers the access control suite, `simulate access`.
#pragma once

namespace conclave::sim {

void add_access_suite();

}  // namespace conclave::sim
