// Read-only queries about the claims and holders of one lock or election.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "base/bytes.h"
#include "conclave/v1/election.pb.h"
#include "conclave/v1/lock.pb.h"
#include "coordination/common/claim_record.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

// Parses the hexadecimal lease id after the key's last slash. Returns zero if there is none.
[[nodiscard]] uint64_t lease_id_in_key(ByteView key);
// Returns the record of the claim `key`. A claim without a record is a plain lock without a note.
[[nodiscard]] ClaimRecord claim_record_of(const keyspace::View& view, ByteView key);
// Returns the oldest claim on the name, whether it belongs to a session or to an etcd client.
[[nodiscard]] std::optional<keyspace::KeyValue> owner_of(const keyspace::View& view, ByteView name);
// Returns the claim with this fencing token if it currently holds the lock.
[[nodiscard]] std::optional<keyspace::KeyValue> holder_of(const keyspace::View& view, ByteView name, int64_t token);
// Returns whether the claim is attached to the lease that its key names. That is false during a lock delay, when an
// expired session's claim has been moved to another lease.
[[nodiscard]] bool is_on_original_lease(const keyspace::KeyValue& claim);
[[nodiscard]] bool is_in_lock_delay(const keyspace::View& view, const keyspace::KeyValue& key);
// A session's key that is not named after the session is a group's member.
[[nodiscard]] bool is_group_member(const keyspace::View& view, const keyspace::KeyValue& key);
[[nodiscard]] v1::LockValidity validity_of(const keyspace::View& view, ByteView name, int64_t token);
[[nodiscard]] v1::Leadership leadership_of(const keyspace::View& view, ByteView name);
[[nodiscard]] v1::LockClaim lock_claim_of(const keyspace::View& view, const keyspace::KeyValue& claim);

// Returns whether the key is a claim that waits for a lock. Where the holders are costly to find, it caches the token
// of the newest in `newest_holders`, by the lock's name, and subtracts the cost from `units`.
[[nodiscard]] bool is_waiting_for_lock(const keyspace::View& view, const keyspace::KeyValue& key,
                                       std::map<std::string, Revision>& newest_holders, uint32_t& units);

struct Departure {
  ByteView name;
  const keyspace::Version* deletion = nullptr;
  std::optional<keyspace::KeyValue> successor;
};
// Returns the names whose oldest claim the last entry has deleted.
[[nodiscard]] std::vector<Departure> departures_in(const keyspace::View& view, const keyspace::Applied& applied);

}  // namespace conclave::coordination
