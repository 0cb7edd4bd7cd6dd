// Registers the suite `tolerance`. Any number of voters get a lasting fault. Then the leader's judgment of them, by
// which `conclave status` counts, is put to the test: a quorum must write, and so must one with a server to spare
// without it.
#pragma once

namespace conclave::sim {

void add_tolerance_suite();

}  // namespace conclave::sim
