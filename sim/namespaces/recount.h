// Checks the usage that a server keeps for each namespace against a naive count of its whole state.
#pragma once

#include <string>

#include "keyspace/keyspace.h"

namespace conclave::sim {

// Returns the first difference, or "".
[[nodiscard]] std::string compare_usage_with_recount(const keyspace::Keyspace& keyspace);

}  // namespace conclave::sim
