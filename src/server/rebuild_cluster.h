// Creates a new cluster from the state of an old one, taken from a surviving data directory (recover.h) or from a saved
// snapshot (restore.h). The new cluster has its own id, so old servers cannot join it by mistake. Its revisions start
// far above the old ones, so no fencing token is issued twice.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/entry.h"
#include "base/error.h"
#include "keyspace/keyspace.h"
#include "server/identity.h"

namespace conclave::server {

// The revision jumps by more than the number of writes that can have been lost: eleven days at a million writes per
// second.
inline constexpr int64_t kRevisionGap = 1'000'000'000'000;
// The highest revision that an operator may ask a new cluster to start above. It leaves room for all later revisions.
inline constexpr int64_t kBaseRevisionMax = int64_t{1} << 60;

// One server of the new cluster.
struct NewServer {
  std::string data;  // the data directory, which must be missing or empty
  std::string name;
  std::vector<JoinEntry> servers;  // all servers of the new cluster, including this one
};
struct OldState {
  ClusterId cluster;
  Position last;
};
struct RebuiltCluster {
  ClusterId cluster;
  LogIndex index;  // the last entry of the old cluster that the state includes
  int64_t revision_before = 0;
  int64_t revision = 0;
};
// Writes the data directory of `server`. The same state and server list always yield the same cluster id. `term` must
// be higher than every term in the old log.
[[nodiscard]] Result<RebuiltCluster> rebuild_cluster(keyspace::Keyspace& keyspace, const NewServer& server,
                                                     const OldState& old, Term term);

}  // namespace conclave::server
