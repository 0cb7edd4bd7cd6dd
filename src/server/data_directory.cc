#include "server/data_directory.h"

#include <sys/stat.h>

#include <cerrno>
#include <system_error>
#include <utility>

#include "wal/blank.h"
#include "wal/log.h"
#include "wal/snapshot.h"

namespace conclave::server {
namespace {

Status make_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) == 0 || errno == EEXIST) return {};
  return fail(ErrorCode::kIo, "cannot make the directory {}: {}", path, std::generic_category().message(errno));
}

// Returns whether the directory has neither a snapshot nor a log record.
Result<bool> is_log_blank(env::Disk& disk) {
  const auto snapshots = disk.list(wal::kSnapshotDirectory);
  if (!snapshots && snapshots.error().code != ErrorCode::kNotFound) return std::unexpected(snapshots.error());
  if (snapshots && !snapshots->empty()) return false;
  return wal::is_log_blank(disk);
}

// Determines the server's identity, except for the new boot number. It writes nothing.
Result<Identity> load_or_create_identity(env::Disk& disk, const RequestedIdentity& claim, bool is_log_blank) {
  const Result<Identity> found = read_identity(disk);
  if (!found) {
    if (found.error().code != ErrorCode::kNotFound) return std::unexpected(found.error());
    return claim.identity;
  }
  const bool is_out = found->removed || found->diverged_at.value() != 0;
  if (!is_log_blank || is_out) {
    RETURN_IF_ERROR(check_identity(*found, claim.identity.name, claim.cluster));
    return *found;
  }
  Identity identity = claim.identity;
  // A server that was added but not yet contacted keeps its identity, so --cluster is needed only at the first start.
  const bool was_added = found->node != node_id_of(found->name);
  if (was_added && !claim.cluster && found->name == identity.name) identity = *found;
  identity.boot = found->boot;
  return identity;
}

}  // namespace

Result<DataDirectory> open_data_directory(const std::string& path, env::Clock& clock, const RequestedIdentity& claim) {
  RETURN_IF_ERROR(make_directory(path));
  DataDirectory directory;
  ASSIGN_OR_RETURN(directory.disk, env::PosixDisk::open_directory(path));
  env::Disk& disk = *directory.disk;
  // Test the lock now, before the log takes it, so that a second process never touches a running server's files.
  if (const auto lock = disk.lock(); !lock) {
    if (lock.error().code != ErrorCode::kLocked) return std::unexpected(lock.error());
    return fail(ErrorCode::kLocked, "another server runs on the directory {}: stop it, or choose a different --data",
                path);
  }
  ASSIGN_OR_RETURN(directory.generation, read_generation(disk));
  ASSIGN_OR_RETURN(const bool has_nothing, is_log_blank(disk));
  const bool was_blank = has_nothing && !directory.generation.has_data;
  ASSIGN_OR_RETURN(directory.identity, load_or_create_identity(disk, claim, was_blank));
  directory.identity.boot = next_boot(directory.identity.boot, clock.wall_milliseconds());
  RETURN_IF_ERROR(write_identity(disk, directory.identity));

  const node::StorageOptions options{.owner = {.cluster = directory.identity.cluster, .node = directory.identity.node},
                                     .write_path = wal::WritePath::kProbe};
  auto opened = node::Storage::open(disk, clock, options);
  if (!opened && was_blank && opened.error().code == ErrorCode::kForeign) {
    // An earlier start with a different identity created this log. It has no records, so it can be discarded.
    RETURN_IF_ERROR(wal::Log::discard(disk));
    opened = node::Storage::open(disk, clock, options);
  }
  if (!opened) return std::unexpected(opened.error());
  directory.opened = std::move(*opened);
  directory.has_lost_data = directory.opened.replicas.empty() && !was_blank;
  return directory;
}

}  // namespace conclave::server
