// Prepares the directory of one server of a new cluster from the state of an old one, taken from a surviving data
// directory (recover.h) or from a saved snapshot (restore.h). The new cluster has its own id, so old servers cannot
// join it by mistake. Its generation and its first revision are settled when its servers meet
// (formation/restore_agreement.h). No session survives (node/leases/retire_sessions.h).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/error.h"
#include "keyspace/keyspace.h"
#include "server/data/identity.h"
#include "server/formation/first_revision.h"
#include "wal/segment_size.h"

namespace conclave::server {

// One server of the new cluster.
struct NewServer {
  std::string data;  // the data directory, which must be missing or empty
  std::string name;
  std::vector<JoinEntry> servers;  // all servers of the new cluster, including this one
  std::string move_old_to;         // if set, `data` need not be empty (old_directory.h)
  uint64_t segment_bytes = wal::kSegmentBytesDefault;
};
struct OldState {
  ClusterId cluster;
  Position last;
  int64_t above = 0;  // the operator's --above, or zero
  bool may_have_holders = true;
};
struct RebuiltCluster {
  ClusterId cluster;
  LogIndex index;  // the last entry of the old cluster that the state includes
  int64_t revision_before = 0;
  int64_t revision = 0;  // The new cluster's revisions will be higher.
  bool has_keys = false;
  bool has_access_control = false;
};
// Writes the data directory of `server`. The same state, server list and --above always yield the same cluster id.
// `term` must be higher than every term in the old log.
[[nodiscard]] Result<RebuiltCluster> rebuild_cluster(keyspace::Keyspace& keyspace, const NewServer& server,
                                                     const OldState& old, Term term);

}  // namespace conclave::server
