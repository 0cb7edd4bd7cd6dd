// The suite `node-space`: at any rate of writes, a server's disk follows the formula of docs/internals/replica.md, and
// servers whose disks are full of log free them while they crash.
#pragma once

namespace conclave::sim {

void add_space_suite();

}  // namespace conclave::sim
