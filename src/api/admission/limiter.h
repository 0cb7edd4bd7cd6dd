// Checks a write against the limits of the namespaces that it concerns, and decides which of them pays for it.
#pragma once

#include "access/check.h"
#include "api/admission/accounts.h"
#include "api/admission/classification.h"
#include "base/bytes.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

// `check` identifies the caller. A charge can be a refusal, which FairWrites then delivers.
[[nodiscard]] Charge charge_for(const keyspace::Keyspace& keyspace, const Accounts& accounts,
                                const access::Check& check, const Classification& command);

// Returns false, and counts a refusal, if a new claim of the lease would wait and the namespace has too many waiters.
[[nodiscard]] bool admit_waiter(const keyspace::Keyspace& keyspace, const Accounts& accounts, ByteView name,
                                LeaseId lease);

// Returns whether this much more data below the name would fit into its namespace's quota.
[[nodiscard]] bool has_namespace_room(const keyspace::Keyspace& keyspace, ByteView name, size_t bytes);

// Returns whether writes below the name are being refused because of its namespace's quota.
[[nodiscard]] bool is_namespace_full(const keyspace::Keyspace& keyspace, const Accounts& accounts, ByteView name);

}  // namespace conclave::api
