// A claim is known by being named after its lease. This record stands in for that once the key has another lease, or
// none. It has neither a value nor a lease, and is erased with its key.
#pragma once

#include <string>
#include <string_view>

#include "base/bytes.h"

namespace conclave::keyspace {

inline constexpr std::string_view kMovedClaimRecordPrefix = "moved-claim/";
// Has the revision at which an upgraded cluster began to write such records.
inline constexpr std::string_view kMovedClaimsSinceRecordKey = "moved-claims-since";

[[nodiscard]] inline std::string moved_claim_record_key(ByteView claim) {
  return std::string(kMovedClaimRecordPrefix).append(claim);
}

}  // namespace conclave::keyspace
