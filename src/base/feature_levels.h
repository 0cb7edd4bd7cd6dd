// The feature levels that the code still tells apart. docs/internals/formats/README.md says what each level has added,
// and node/common/features.h how a cluster's level rises.
#pragma once

#include <cstdint>

namespace conclave {

// From this level on, the history has the runs of schedules.
inline constexpr uint64_t kRunsFeatureLevel = 9;
// From this level on, no put changes who holds a lock (keyspace/commands/claim_order.h). An older log is replayed
// without that rule.
inline constexpr uint64_t kClaimsFeatureLevel = 10;
// From this level on, the keys below a name have one owner (keyspace/commands/name_owner.h).
inline constexpr uint64_t kNameOwnersFeatureLevel = 13;
// From this level on, the records of tasks say how they have ended (coordination/work/task_endings.h).
inline constexpr uint64_t kEndRecordsFeatureLevel = 13;
// From this level on, all servers know DoneMany, and that a session's command can carry a decision of the leader.
inline constexpr uint64_t kMergedEntriesFeatureLevel = 13;
// From this level on, a task can await others or be delayed for 400 days, and a queue can have `on_dead`.
inline constexpr uint64_t kAwaitingTasksFeatureLevel = 13;
// From this level on, a worker's record can say that it prepares items, and it gets offers.
inline constexpr uint64_t kOffersFeatureLevel = 13;
// From this level on, the cluster stores who has set a queue's `on_dead`, and a schedule's queue and value.
inline constexpr uint64_t kSettersFeatureLevel = 14;

// The floor, which is the highest level of the previous release. Only replay and the decoders deal with lower levels.
inline constexpr uint64_t kFeatureLevelMin = 13;
inline constexpr uint64_t kFeatureLevelMax = 14;

}  // namespace conclave
