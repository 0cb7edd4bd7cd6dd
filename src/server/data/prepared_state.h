// Writes, advances and deletes the state of a prepared directory (formation/origin.h): a snapshot, and an empty log
// that starts after it.
#pragma once

#include <cstdint>

#include "base/error.h"
#include "node/storage/storage.h"

namespace conclave::server {

// Moves `keyspace` to `revision`, which must not be lower than its own, and makes it all that `storage` holds for
// server `self`. A crash leaves the state that was there before, or the new one.
[[nodiscard]] Status write_prepared_state(node::Storage& storage, NodeId self, keyspace::Keyspace& keyspace,
                                          int64_t revision, const SnapshotMetadata& metadata);
// Returns whether the state is as it was written: no replica has voted or stored an entry since.
[[nodiscard]] bool is_unused(const RecoveredState& recovered);
// Moves an unused state to `revision`, unless an interrupted call already has. All servers of one restore end up with
// the same state, although each was prepared at a revision of its own.
[[nodiscard]] Status continue_prepared_state(node::Storage& storage, NodeId self, node::RecoveredReplica& replica,
                                             int64_t revision);
// The log must not be open.
[[nodiscard]] Status discard_prepared_state(env::Disk& disk);

}  // namespace conclave::server
