// The --join for which a restore has prepared a directory. The machine's own may be from before the old cluster grew,
// and a server that went by that would never meet some of the members.
#pragma once

#include <span>

#include "base/error.h"
#include "env/disk.h"
#include "server/data/identity.h"

namespace conclave::server {

[[nodiscard]] Status write_restored_join(env::Disk& disk, std::span<const JoinEntry> servers);

// Fails with kInvalidArgument, and says what to set, unless `join` has all `voters` at the addresses of the restore.
[[nodiscard]] Status check_restored_join(env::Disk& disk, std::span<const NodeId> voters,
                                         std::span<const JoinEntry> join);

}  // namespace conclave::server
