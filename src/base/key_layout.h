// Where the primitives keep their keys. Servers, the client library and the command line all rely on these names, and
// they are stored, so none of them may change. docs/internals/coordination.md describes the values.
#pragma once

#include <string_view>

namespace conclave {

// Only servers may write keys with this prefix.
inline constexpr std::string_view kReservedKeyPrefix = "/.conclave/";
// POOL/ITEM or QUEUE/TASK follows. The key exists while a worker has the item or the task.
inline constexpr std::string_view kOwnershipKeyPrefix = "/.conclave/owned/";
// The name of a declared pool, queue or schedule follows.
inline constexpr std::string_view kPoolKeyPrefix = "/.conclave/pools/";
inline constexpr std::string_view kQueueKeyPrefix = "/.conclave/queues/";
inline constexpr std::string_view kScheduleKeyPrefix = "/.conclave/schedules/";

// A queue, a pool and a lock also have keys beside NAME/, with one of these suffixes after the name: the queue of the
// dead letters, the group of the workers, and the record of the last period in which a job succeeded.
inline constexpr std::string_view kDeadSide = ".dead";
inline constexpr std::string_view kWorkersSide = ".workers";
inline constexpr std::string_view kOnceSide = ".once";
inline constexpr std::string_view kPeriodRecordSuffix = ".once/last";
static_assert(kPeriodRecordSuffix.starts_with(kOnceSide));

}  // namespace conclave
