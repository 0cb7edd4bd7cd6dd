// Verifies a snapshot file from `conclave snapshot save` or `etcdctl snapshot save`, or restores it into the data
// directories of a new cluster (rebuild_cluster.h). Both work offline.
#pragma once

#include <cstdint>
#include <string>

#include "base/error.h"
#include "server/recovery/rebuild_cluster.h"
#include "wal/segment_size.h"

namespace conclave::server {

struct SnapshotSummary {
  int64_t revision = 0;
  int64_t keys = 0;
  uint64_t leases = 0;
  uint64_t sessions = 0;
};
// Loads the whole snapshot, checking the file's hash and the state's hash. Fails with kMalformed if the file is
// truncated, damaged or written by etcd, or with kVersion or kIo.
[[nodiscard]] Result<SnapshotSummary> verify_snapshot_file(const std::string& path);

struct RestoreOptions {
  std::string file;
  std::string data;  // the new directory; must not exist, or be empty
  std::string name;  // the name of the server that will use the new directory
  std::string join;  // the new cluster's --join list; empty for a single server
  // For a clock that cannot be used (formation/first_revision.h). It must be the same for all servers.
  int64_t above = 0;
  std::string move_old_to;  // if set, `data` need not be empty (old_directory.h)
  uint64_t segment_bytes = wal::kSegmentBytesDefault;
};
// Creates the data directory of one server of the new cluster. Use the same file for every server.
[[nodiscard]] Result<RebuiltCluster> restore(const RestoreOptions& options);

}  // namespace conclave::server
