// Keeps a user's put from changing who holds a lock.
#pragma once

#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

// Returns whether the put gives a lease to an existing key, which would then stand in a line that a session heads, and
// not at its end. A holder behind it would pass for a waiter, whose claim may be deleted. Below feature level 10 the
// answer is always no.
[[nodiscard]] bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put);

// Returns whether the put takes a claim off its lease, or changes how many may hold beside it. The lock could pass on
// while the key keeps its create revision, so the guards of both holders would hold. Below feature level 10 the answer
// is always no.
[[nodiscard]] bool alters_claim(const Store& store, const Tables& tables, const PutRequest& put);

}  // namespace conclave::keyspace
