// Creates the data directories of a cluster that has no keys, but whose revisions start high. `conclave import` needs
// such a cluster, so that no fencing token or resource version of the imported etcd is issued again.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "base/error.h"
#include "wal/segment_size.h"

namespace conclave::server {

// An import writes this key first and deletes it last.
inline constexpr std::string_view kImportMarkerKey = "/conclave-import/unfinished";

struct EmptyClusterOptions {
  std::string data;  // the new directory; must not exist, or be empty
  std::string name;  // the name of the server that will use it
  std::string join;  // the cluster's --join list; empty for a single server
  // The revisions start above this one (formation/first_revision.h). It must be the same for all servers.
  int64_t above = 0;
  uint64_t segment_bytes = wal::kSegmentBytesDefault;
};
// Creates the directory of one server, and returns a revision that the cluster will start above.
[[nodiscard]] Result<int64_t> make_empty_cluster(const EmptyClusterOptions& options);

}  // namespace conclave::server
