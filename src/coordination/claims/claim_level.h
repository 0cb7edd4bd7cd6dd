// What locks and elections do differently below feature level 10, while servers of release 0.4 may be in the cluster.
#pragma once

#include <cstdint>
#include <optional>

#include "coordination/common/command_builder.h"
#include "keyspace/interface.h"
#include "keyspace/tables/feature_record.h"

namespace conclave::coordination {

[[nodiscard]] uint64_t feature_level_of(const keyspace::View& view);

// Release 0.4 takes the claims behind 4,096 older keys for waiters, and may delete them, so they must not be granted.
// Returns the key that such a server takes for the name's holder. It is a user's key: never show or break it.
[[nodiscard]] std::optional<keyspace::KeyValue> key_that_hides_claims(const keyspace::View& view, ByteView name);
// A command that relies on claims being hidden needs this guard, because the level may already have risen.
void require_same_feature_level(CommandBuilder& command, const keyspace::View& view);

// Adds the guard that the name has no claim that is newer than the view.
void require_no_new_claim(CommandBuilder& command, const keyspace::View& view, ByteView name);

}  // namespace conclave::coordination
