// Builds the keys and transactions of etcd's lock and election recipes, so that native clients and etcd clients share
// one queue. A claim on NAME is the key NAME/LEASEHEX, attached to that lease. The claim with the lowest create
// revision owns the lock.
#pragma once

#include <optional>
#include <string>

#include "base/bytes.h"
#include "base/claim_name.h"
#include "base/types.h"
#include "keyspace/common/requests.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// A session and its lease have the same id.
[[nodiscard]] constexpr LeaseId lease_of(SessionId session) {
  return LeaseId(static_cast<int64_t>(session.value()));
}
[[nodiscard]] constexpr SessionId session_of(LeaseId lease) {
  return SessionId(static_cast<uint64_t>(lease.value()));
}

// Derives an id for a lease that the cluster grants to itself. The caller must guard against a collision. A retry at a
// later log index gets a different id.
[[nodiscard]] constexpr LeaseId derive_internal_lease_id(LeaseId related_lease, LogIndex index, uint64_t salt) {
  const uint64_t mixed =
      mix64(static_cast<uint64_t>(related_lease.value()) ^ index.value() * 0x9e3779b97f4a7c15ULL ^ salt);
  return LeaseId(static_cast<int64_t>(mixed >> 1 | 1));
}

// Returns "NAME/", the prefix of all claims on the name.
[[nodiscard]] std::string claim_prefix(ByteView name);
// Returns "NAME/LEASEHEX". As in Go, the lease has no leading zeros, and a minus sign if it is negative.
[[nodiscard]] std::string claim_key(ByteView name, LeaseId lease);
// Returns the exclusive end of the key range that starts with `prefix`.
[[nodiscard]] std::string claim_prefix_end(ByteView prefix);
// Builds a request for the oldest claim. The arguments must outlive the request.
[[nodiscard]] keyspace::RangeRequest oldest_claim_request(ByteView prefix, ByteView prefix_end);

// A claim is a key directly below the prefix that is attached to a lease. A key without a lease does not count, because
// it would hold the lock for ever, unless it was a claim when it lost its lease.
[[nodiscard]] bool is_claim(ByteView prefix, const keyspace::KeyValue& key);
// Returns the owner of a native lock. Keys of nested names, such as `orders/42` below `orders`, play no part.
[[nodiscard]] std::optional<keyspace::KeyValue> oldest_direct_claim(const keyspace::View& view, ByteView prefix);
[[nodiscard]] bool is_direct_child(ByteView prefix, ByteView key);
// Returns the part of the key before its last slash, or an empty view if there is no slash.
[[nodiscard]] ByteView name_of(ByteView key);

// Builds a transaction that creates the claim unless its key already exists.
[[nodiscard]] std::string encode_claim(ByteView key, ByteView value, LeaseId lease);
// Works like encode_claim(), but updates the value of an existing claim, which keeps its place in the queue.
[[nodiscard]] std::string encode_campaign(ByteView key, ByteView value, LeaseId lease);
// Builds a transaction that updates the claim created at revision `create`. A zero lease keeps the current lease.
[[nodiscard]] std::string encode_proclaim(ByteView key, Revision create, ByteView value, LeaseId lease);
// Builds a transaction that deletes the claim if it still has the create revision `create`.
[[nodiscard]] std::string encode_release(ByteView key, Revision create);

}  // namespace conclave::coordination
