// The record of the cluster's feature level (node/common/features.h).
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "base/bytes.h"
#include "base/feature_levels.h"
#include "keyspace/tables/tables.h"

namespace conclave::keyspace {

inline constexpr std::string_view kFeatureLevelRecordKey = "feature-level";

// Without a record the level is 1. Returns nullopt if a newer build wrote an unreadable one.
[[nodiscard]] inline std::optional<uint64_t> feature_level_in(const Record* record) {
  if (record == nullptr) return 1;
  ByteReader reader(record->value);
  const uint64_t level = reader.varint();
  if (!reader.finished() || level == 0) return std::nullopt;
  return level;
}

}  // namespace conclave::keyspace
