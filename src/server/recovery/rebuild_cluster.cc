#include "server/recovery/rebuild_cluster.h"

#include <algorithm>
#include <array>
#include <filesystem>

#include "access/rules.h"
#include "coordination/common/retired_sessions.h"
#include "coordination/schedule/schedule_records.h"
#include "env/posix/clock.h"
#include "env/posix/disk.h"
#include "node/leases/retire_sessions.h"
#include "node/membership/placement.h"
#include "server/data/data_directory.h"
#include "server/data/formation_files.h"
#include "server/data/prepared_state.h"
#include "server/data/sync_parents.h"
#include "server/recovery/old_directory.h"
#include "server/recovery/restored_join.h"

namespace conclave::server {
namespace {

// Earlier releases prepare another state from the same source: they do not pause grants. With another id, their
// directories are never taken for ours.
constexpr uint64_t kPreparedClusterSalt = 0x7265'7469'7265'6423;

// Somebody may have put other files into the directory of an interrupted restore, such as the backup.
bool is_written_by_restore(std::string_view name) {
  constexpr std::array<std::string_view, 6> kNames = {"generation",    "identity",         kOriginFile,
                                                      "restored-join", wal::kLogDirectory, wal::kSnapshotDirectory};
  if (name.ends_with(".new")) name = name.substr(0, name.rfind('.'));
  return std::ranges::find(kNames, name) != kNames.end();
}

// Returns the directory, with kRestoringFile in it. What an interrupted restore has written there is deleted.
Result<std::unique_ptr<env::PosixDisk>> begin_directory(const std::string& path) {
  RETURN_IF_ERROR(check_data_path(path));
  std::error_code error;
  const bool is_new = std::filesystem::create_directories(path, error);
  if (error) return fail(ErrorCode::kIo, "{}: {}", path, error.message());
  ASSIGN_OR_RETURN(auto disk, env::PosixDisk::open_directory(path));
  ASSIGN_OR_RETURN(std::vector<std::string> names, disk->list(""));
  std::erase(names, "lost+found");  // A new volume is not quite empty.
  if (const auto log = wal::list_log_files(*disk); log && log->empty()) std::erase(names, wal::kLogDirectory);
  const bool was_interrupted = std::erase(names, kRestoringFile) > 0;
  if (!names.empty() && !was_interrupted) return fail(ErrorCode::kInvalidArgument, "{} is not empty", path);

  // The root of a volume may belong to someone else, who has then chosen its permissions.
  std::filesystem::permissions(path, std::filesystem::perms::owner_all, error);
  if (error && is_new) return fail(ErrorCode::kIo, "{}: {}", path, error.message());
  if (!was_interrupted) RETURN_IF_ERROR(disk->open(kRestoringFile, {.mode = env::OpenMode::kCreate}));
  // The other restore may still be running.
  ASSIGN_OR_RETURN(const auto lock, disk->lock());
  for (const std::string& name : names) {
    if (!is_written_by_restore(name)) continue;
    std::filesystem::remove_all(std::filesystem::path(path) / name, error);
    if (error) return fail(ErrorCode::kIo, "{}/{}: {}", path, name, error.message());
  }
  RETURN_IF_ERROR(disk->sync_directory(""));
  sync_parents(path);
  return disk;
}

}  // namespace

Result<RebuiltCluster> rebuild_cluster(keyspace::Keyspace& keyspace, const NewServer& server, const OldState& old,
                                       Term term) {
  env::PosixClock clock;
  RebuiltCluster begun{.index = old.last.index, .revision_before = keyspace.revision().value()};
  begun.has_keys = keyspace.store().tree().totals({.kind = keyspace::KeyRange::Kind::kFrom}).live_keys > 0;
  access::Rules rules;
  rules.load(keyspace.tables());
  begun.has_access_control = rules.enabled();
  node::retire_sessions(keyspace);
  if (old.may_have_holders) node::pause_grants(keyspace, coordination::kGrantPause);
  node::forget_members(keyspace.tables());
  coordination::mark_schedules_as_restored(keyspace.tables());
  ASSIGN_OR_RETURN(begun.revision, first_revision({.saved_revision = keyspace.revision().value(),
                                                   .above = old.above,
                                                   .wall_microseconds = clock.wall_milliseconds() * 1000}));
  std::vector<NodeId> voters;
  voters.reserve(server.servers.size());
  for (const JoinEntry& each : server.servers) voters.push_back(node_id_of(each.name));
  std::ranges::sort(voters);
  const SnapshotMetadata metadata{.last = {.term = term, .index = keyspace.applied()},
                                  .membership = Membership::of_voters(voters)};
  // --above changes the id, so servers that were given different revisions refuse each other.
  const uint64_t source = old.cluster.value() ^ static_cast<uint64_t>(old.above) ^ kPreparedClusterSalt;
  begun.cluster = cluster_id_of(server.servers, ClusterId(source), old.last);
  const Identity identity{
      .cluster = begun.cluster, .node = node_id_of(server.name), .name = server.name, .is_prepared = true};
  if (!server.move_old_to.empty()) RETURN_IF_ERROR(move_old_directory(server.data, server.move_old_to));
  ASSIGN_OR_RETURN(const auto disk, begin_directory(server.data));
  RETURN_IF_ERROR(write_generation(*disk, {.has_data = true}));
  RETURN_IF_ERROR(write_restored_join(*disk, server.servers));
  RETURN_IF_ERROR(write_origin(*disk, {.kind = Origin::Kind::kPrepared}));
  ASSIGN_OR_RETURN(auto opened, node::Storage::open(*disk, clock,
                                                    {.owner = {.cluster = identity.cluster, .node = identity.node},
                                                     .segment_bytes = server.segment_bytes,
                                                     .write_path = wal::WritePath::kBuffered}));
  RETURN_IF_ERROR(write_prepared_state(*opened.storage, identity.node, keyspace, begun.revision, metadata));
  RETURN_IF_ERROR(write_identity(*disk, identity));
  RETURN_IF_ERROR(disk->remove(kRestoringFile));
  RETURN_IF_ERROR(disk->sync_directory(""));
  return begun;
}

}  // namespace conclave::server
