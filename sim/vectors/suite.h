// Registers the suite `vectors`. With `--set out=DIRECTORY`, it writes what the C++ session core does on simulated
// servers under faults, as conformance vectors that the cores of the other languages replay.
#pragma once

namespace conclave::sim {

void add_vectors_suite();

}  // namespace conclave::sim
