#include "server/recovery/restore.h"

#include <algorithm>

#include "server/recovery/snapshot_file.h"

namespace conclave::server {

Result<SnapshotSummary> verify_snapshot_file(const std::string& path) {
  ASSIGN_OR_RETURN(const LoadedSnapshot saved, load_snapshot_file(path));
  const keyspace::Tables& tables = saved.keyspace->tables();
  return SnapshotSummary{
      .revision = saved.keyspace->revision().value(),
      .keys = saved.keyspace->store().tree().totals({.kind = keyspace::KeyRange::Kind::kFrom}).live_keys,
      .leases = tables.leases().size(),
      .sessions = tables.sessions().size()};
}

Result<RebuiltCluster> restore(const RestoreOptions& options) {
  ASSIGN_OR_RETURN(std::vector<JoinEntry> servers, parse_join(options.join));
  if (servers.empty()) {
    servers.push_back({.name = options.name});
  } else if (std::ranges::find(servers, options.name, &JoinEntry::name) == servers.end()) {
    return fail(ErrorCode::kInvalidArgument, "--join does not name '{}'", options.name);
  }
  ASSIGN_OR_RETURN(const LoadedSnapshot saved, load_snapshot_file(options.file));
  const OldState origin{
      .cluster = saved.id, .last = {.term = Term(1), .index = saved.keyspace->applied()}, .above = options.above};
  // Start in term 2, because servers take term 1 to mean that the cluster is still being created.
  return rebuild_cluster(*saved.keyspace,
                         {.data = options.data,
                          .name = options.name,
                          .servers = servers,
                          .move_old_to = options.move_old_to,
                          .segment_bytes = options.segment_bytes},
                         origin, Term(2));
}

}  // namespace conclave::server
