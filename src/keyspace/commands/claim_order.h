// Keeps a user's put from changing who holds a lock. These rules hold from feature level 10 on.
#pragma once

#include "keyspace/common/requests.h"
#include "keyspace/store/store.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

[[nodiscard]] bool is_claim_of_session(const Tables& tables, ByteView key, int64_t lease);
[[nodiscard]] bool are_claims_protected(const Tables& tables);
// Returns whether the key would stay in its line without a lease, given that claims are protected.
[[nodiscard]] bool may_be_claim(const Store& store, const Tables& tables, const Version& version);

// Returns whether the put gives a lease to an existing key, which would then stand in a line that a session heads, and
// not at its end. A holder behind it would pass for a waiter, whose claim may be deleted.
[[nodiscard]] bool jumps_line_of_claims(const Store& store, const Tables& tables, const PutRequest& put);

// Returns whether the put takes a session's claim off its lease, or changes how many may hold beside any claim.
[[nodiscard]] bool alters_claim(const Store& store, const Tables& tables, const PutRequest& put);

// Returns whether this put is the first to take its key off the lease that the key is named after. It cannot be
// refused, because etcd's recipe resumes an election that way, and a service's registration looks the same. The key
// must stay in line: it keeps its create revision, which is all that its holder's guard compares.
[[nodiscard]] bool becomes_moved_claim(const Store& store, const Tables& tables, const Version& written);

// etcd's recipes create their claim unless its key exists, and otherwise take that key for their claim. Given a
// transaction whose compare has failed, returns such a key if it was no claim so far.
[[nodiscard]] const Version* key_taken_for_claim(const Store& store, const Tables& tables, const ParsedTxn& txn);

}  // namespace conclave::keyspace
