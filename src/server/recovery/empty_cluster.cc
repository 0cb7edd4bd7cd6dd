#include "server/recovery/empty_cluster.h"

#include <algorithm>
#include <vector>

#include "server/recovery/rebuild_cluster.h"

namespace conclave::server {

Result<int64_t> make_empty_cluster(const EmptyClusterOptions& options) {
  ASSIGN_OR_RETURN(std::vector<JoinEntry> servers, parse_join(options.join));
  if (servers.empty()) {
    servers.push_back({.name = options.name});
  } else if (std::ranges::find(servers, options.name, &JoinEntry::name) == servers.end()) {
    return fail(ErrorCode::kInvalidArgument, "--join does not name '{}'", options.name);
  }
  keyspace::Keyspace keyspace;
  keyspace.skip(LogIndex(1));  // A snapshot covers at least one entry.
  const OldState origin{
      .last = {.term = Term(1), .index = keyspace.applied()}, .above = options.above, .may_have_holders = false};
  // Start in term 2, because servers take term 1 to mean that the cluster is still being created.
  ASSIGN_OR_RETURN(
      const RebuiltCluster cluster,
      rebuild_cluster(
          keyspace,
          {.data = options.data, .name = options.name, .servers = servers, .segment_bytes = options.segment_bytes},
          origin, Term(2)));
  return cluster.revision;
}

}  // namespace conclave::server
