// Where a member runs and what it is for. These are system records, so every server knows them of a member that is
// down.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "base/types.h"
#include "keyspace/keyspace.h"

namespace conclave::node {

// Zones that differ only in case are one zone. This returns the spelling to compare, which decode() also produces.
[[nodiscard]] std::string canonical_zone(std::string_view zone);

// A server publishes this from its own configuration. It writes no record for the defaults.
struct Placement {
  std::string zone;
  uint32_t leader_priority = 0;  // the higher, the more it is preferred
  friend bool operator==(const Placement&, const Placement&) = default;
};

[[nodiscard]] std::string placement_record_key(NodeId member);
[[nodiscard]] std::string encode(const Placement& placement);
[[nodiscard]] bool decode(ByteView bytes, Placement& out);
[[nodiscard]] Placement placement_of(const keyspace::Keyspace& keyspace, NodeId member);

// A replica is a learner that serves clients. It is marked when it is added. Only a replica that is marked as a spare
// can become a voter, and the mark of a voter means nothing.
inline constexpr std::string_view kReplicaRecordValue = "\1";
inline constexpr std::string_view kSpareRecordValue = "\2";
[[nodiscard]] std::string replica_record_key(NodeId member);
// This is also true of a spare.
[[nodiscard]] bool is_marked_as_replica(const keyspace::Keyspace& keyspace, NodeId member);
[[nodiscard]] bool is_marked_as_spare(const keyspace::Keyspace& keyspace, NodeId member);

// The keys of a member's name and URLs, which api/cluster/members.h describes.
inline constexpr std::string_view kMemberRecordPrefix = "member/";
[[nodiscard]] std::string member_record_key(NodeId member);
[[nodiscard]] std::string url_override_record_key(NodeId member);
// Returns whether the command writes a member's record, or the key with which a server signs logins. Full disks accept
// these, or nobody could replace them or log in.
[[nodiscard]] bool is_needed_when_full(const keyspace::CommandHeader& header, ByteView body);
// Returns the keys of all records that are deleted when the member is removed.
[[nodiscard]] std::array<std::string, 4> record_keys_of_member(NodeId member);
// Deletes all records of members, with their permits and swaps, from a state that a new cluster will begin with.
void forget_members(keyspace::Tables& tables);

}  // namespace conclave::node
