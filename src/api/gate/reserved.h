// Pools and queues keep their state in keys below /.conclave/. Clients may read and watch those keys, but writing them
// would break the invariants of pools and queues.
#pragma once

#include <string_view>

#include "base/bytes.h"
#include "base/key_layout.h"
#include "coordination/common/claim_record.h"
#include "keyspace/commands/command.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

[[nodiscard]] inline bool is_reserved_key(ByteView key) {
  return key.starts_with(kReservedKeyPrefix);
}

// Returns whether a put, delete or either branch of a transaction would write reserved keys. A delete that merely spans
// the reserved range counts only if a reserved key exists.
[[nodiscard]] bool writes_reserved_keys(const keyspace::Keyspace& keyspace, keyspace::CommandKind kind,
                                        ByteView canonical);

}  // namespace conclave::api
