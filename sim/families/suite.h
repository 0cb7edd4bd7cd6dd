// The suite `families`: tasks that await others, through the moves of the suite `move` for odd seeds, and through the
// restores of the suite `recovery` for even ones.
#pragma once

namespace conclave::sim {

void add_families_suite();

}  // namespace conclave::sim
