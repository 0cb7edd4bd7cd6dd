// Expires a session that holds locks with a lock delay. One command grants a new lease for the length of the delay,
// moves the held claims to it, and revokes the session's lease. The locks therefore stay taken until the new lease
// ends. A timer ends it, because each new leader would start its TTL again. Claims that are still waiting are deleted
// at once.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/types.h"
#include "coordination/claims/shared_lock_queue.h"
#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// The holders and the first waiter of locks, by prefix. It is valid until the state changes, and lets many claims
// of one lock be judged for the price of one.
using LockFronts = std::map<std::string, SharedLockQueue, std::less<>>;

// Returns the claims that block `own`. If there are none, `own` holds the lock and its lock delay applies.
[[nodiscard]] std::vector<SharedLockQueue::Claim> blockers_of(const keyspace::View& view,
                                                              const keyspace::KeyValue& own);
// Adds what withdraws a session's claim if it still waits then. Returns the number of guards, or zero if the claim
// holds.
[[nodiscard]] size_t withdraw_if_waiting(const keyspace::View& view, const keyspace::KeyValue& claim,
                                         CommandBuilder& command);
// Returns whether any claim on the lease has a lock delay. It reads no keys, so it is safe during a large entry.
[[nodiscard]] bool has_lock_delay(const keyspace::View& view, LeaseId lease);
// Returns the command, or nullopt if an ordinary lease expiry has the same effect.
[[nodiscard]] std::optional<std::string> encode_expiry_with_lock_delay(const keyspace::View& view, LeaseId lease,

                                                                       LockFronts* fronts = nullptr);

}  // namespace conclave::coordination
