// The suite of access control: simulate access.
#pragma once

namespace conclave::sim {

void add_access_suite();

}  // namespace conclave::sim
