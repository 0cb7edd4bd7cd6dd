#include "server/rebuild_cluster.h"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "env/posix/clock.h"
#include "env/posix/disk.h"
#include "keyspace/snapshot.h"
#include "node/storage.h"

namespace conclave::server {
namespace {

constexpr GroupId kRaftGroupId{1};

Status make_empty_directory(const std::string& path) {
  std::error_code error;
  std::filesystem::create_directories(path, error);
  if (!error && !std::filesystem::is_empty(path, error) && !error) {
    return fail(ErrorCode::kInvalidArgument, "{} is not empty", path);
  }
  if (!error) std::filesystem::permissions(path, std::filesystem::perms::owner_all, error);
  if (error) return fail(ErrorCode::kIo, "{}: {}", path, error.message());
  return {};
}

// Writes the state as a snapshot, and an empty log that starts after it.
Status write_directory(env::Disk& disk, const Identity& identity, keyspace::Keyspace& keyspace,
                       const SnapshotMetadata& metadata) {
  env::PosixClock clock;
  ASSIGN_OR_RETURN(auto opened, node::Storage::open(disk, clock,
                                                    {.owner = {.cluster = identity.cluster, .node = identity.node},
                                                     .write_path = wal::WritePath::kBuffered}));
  std::vector<node::StorageResult> results;
  const auto work = [&](node::StorageJob job) -> Status {
    opened.storage->add(std::move(job));
    while (opened.storage->has_work()) RETURN_IF_ERROR(opened.storage->work(results));
    return {};
  };
  RETURN_IF_ERROR(work(node::SnapshotBeginJob{.group = kRaftGroupId, .metadata = metadata}));
  keyspace::SnapshotReader reader(keyspace);
  for (bool last = false; !last;) {
    node::SnapshotContentJob job{.group = kRaftGroupId};
    last = job.last = reader.read(job.content);
    RETURN_IF_ERROR(work(std::move(job)));
  }
  if (!std::ranges::any_of(results,
                           [](const auto& result) { return std::holds_alternative<node::SnapshotStored>(result); })) {
    return fail(ErrorCode::kNoSpace, "no space for the state");
  }
  wal::Batch batch;
  batch.install(kRaftGroupId, metadata);
  batch.vote(kRaftGroupId,
             {.term = metadata.last.term, .incarnation = metadata.membership.incarnation_of(identity.node)});
  batch.commit(kRaftGroupId, metadata.last.index, {});
  return work(node::PersistJob{.group = kRaftGroupId, .sequence = WriteSequence(1), .batch = std::move(batch)});
}

}  // namespace

Result<RebuiltCluster> rebuild_cluster(keyspace::Keyspace& keyspace, const NewServer& server, const OldState& old,
                                       Term term) {
  RebuiltCluster begun{.index = old.last.index, .revision_before = keyspace.revision().value()};
  keyspace.bump_revision(kRevisionGap);
  begun.revision = keyspace.revision().value();
  while (keyspace.run_background_slice()) {
  }
  std::vector<NodeId> voters;
  voters.reserve(server.servers.size());
  for (const JoinEntry& each : server.servers) voters.push_back(node_id_of(each.name));
  std::ranges::sort(voters);
  const SnapshotMetadata metadata{.last = {.term = term, .index = old.last.index},
                                  .membership = Membership::of_voters(voters)};
  begun.cluster = cluster_id_of(server.servers, old.cluster, old.last);
  const Identity identity{.cluster = begun.cluster, .node = node_id_of(server.name), .name = server.name};
  RETURN_IF_ERROR(make_empty_directory(server.data));
  ASSIGN_OR_RETURN(const auto disk, env::PosixDisk::open_directory(server.data));
  RETURN_IF_ERROR(write_directory(*disk, identity, keyspace, metadata));
  // The identity is written last, because it marks the directory as complete.
  RETURN_IF_ERROR(write_identity(*disk, identity));
  return begun;
}

}  // namespace conclave::server
