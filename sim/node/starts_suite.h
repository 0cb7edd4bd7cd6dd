// The suite `node-starts`: servers boot while some of their files are absent or unreadable for a while.
#pragma once

namespace conclave::sim {

void add_starts_suite();

}  // namespace conclave::sim
