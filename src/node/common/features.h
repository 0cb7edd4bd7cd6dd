// Feature levels define which commands, records and fields may appear in the log and in snapshots. A build supports
// levels 1 to kFeatureLevelMax. The cluster's level is a system record, which the leader raises once every member
// supports a higher level. A feature is not used before then, so two builds never apply an entry differently.
//
// The level never decreases, and a server exits if it does not support the cluster's level. To keep a downgrade
// possible, an operator can hold the level (settings.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "keyspace/keyspace.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::node {

// The levels add these features:
//   1: the initial formats
//   2: shared locks
//   3: pools, with records of workers and keys for item owners
//   4: queues, with records of consumers and of failed or delayed tasks
//   5: access control, with records of users and roles and permission checks during apply
//   6: timers on a replicated clock, the settings of queues, and records that name the revision of their command
//   7: namespaces, with records of the owners of leases; replicas, and the setting of the election timeout
//   8: grants of the built-in role that takes backups; the check of a lease's namespace during apply; the state of a
//      move in a namespace's record; commands that write at several revisions; spares and stop permits; schedules
//   9: the weights of a pool's items, its pace, drains that outlast a session, and records of failing workers;
//      permits that no timer ends
//  10: guards on the leased keys directly below a name; claims are granted behind any number of older keys; records
//      that keep a lease from being renewed; marks of workers that are away; postponed tasks, and losses in company;
//      records of claims that have left their lease
inline constexpr uint64_t kFeatureLevelMax = 10;

using keyspace::kFeatureLevelRecordKey;

[[nodiscard]] std::string encode_feature_level(uint64_t level);
// Returns the cluster's level, which defaults to 1. Returns nullopt if a newer build wrote an unreadable record.
[[nodiscard]] std::optional<uint64_t> feature_level(const keyspace::Keyspace& keyspace);

}  // namespace conclave::node
