// The suite `formation`: the production code that decides which cluster a directory belongs to, with Raft on top, under
// an operator who makes mistakes (operator.h). The operator's steps are the faults, so --shrink has nothing to remove;
// --verbose prints them.
#pragma once

namespace conclave::sim {

void add_formation_suite();

}  // namespace conclave::sim
