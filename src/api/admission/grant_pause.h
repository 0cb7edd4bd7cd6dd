// A restored cluster grants nothing at first, because a client of the old cluster may still trust a lock, term, item or
// task that the backup does not know of (docs/internals/safety.md, rule 12). It holds for root too.
#pragma once

#include "base/bytes.h"
#include "keyspace/commands/command.h"
#include "keyspace/keyspace.h"

namespace conclave::api {

// Returns whether grants are paused, and the command asks for one.
[[nodiscard]] bool is_paused_grant(const keyspace::Keyspace& keyspace, keyspace::CommandKind kind, ByteView canonical);

}  // namespace conclave::api
