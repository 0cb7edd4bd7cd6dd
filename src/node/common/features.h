// Feature levels define which commands, records and fields may appear in the log and in snapshots. A build reads all
// levels up to kFeatureLevelMax, and works at those from kFeatureLevelMin on. The cluster's level is a system record,
// which the leader raises once every member supports a higher level. A feature is not used before then, so two builds
// never apply an entry differently.
//
// Below kFeatureLevelMin, the leader raises the level at once, and nothing else is proposed until that is applied. A
// new cluster begins below the floor too, and goes straight to the highest level if all its members answer in time.
//
// The level never decreases, and a server exits if it does not support the cluster's level. To keep a downgrade
// possible, an operator can hold the level (settings.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "base/bytes.h"
#include "base/feature_levels.h"
#include "keyspace/keyspace.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::node {

using keyspace::kFeatureLevelRecordKey;

[[nodiscard]] std::string encode_feature_level(uint64_t level);
// Returns the cluster's level, which defaults to 1. Returns nullopt if a newer build wrote an unreadable record.
[[nodiscard]] std::optional<uint64_t> feature_level(const keyspace::Keyspace& keyspace);

}  // namespace conclave::node
