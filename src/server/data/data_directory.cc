#include "server/data/data_directory.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <system_error>
#include <utility>

#include "base/boot_number.h"
#include "env/posix/random.h"
#include "server/data/catch_up_mark.h"
#include "server/data/formation_files.h"
#include "server/data/prepared_state.h"
#include "server/data/sync_parents.h"
#include "timeline/store.h"
#include "wal/blank.h"
#include "wal/log.h"
#include "wal/snapshot.h"

namespace conclave::server {
namespace {

Status make_directory(const std::string& path) {
  if (::mkdir(path.c_str(), 0700) == 0 || errno == EEXIST) return {};
  // The parent is not made, because it may be missing only until a disk is mounted.
  if (errno == ENOENT) return fail(ErrorCode::kIo, "cannot make the directory {}: its parent does not exist", path);
  return fail(ErrorCode::kIo, "cannot make the directory {}: {}", path, std::generic_category().message(errno));
}

bool lacks_manifests(env::Disk& disk) {
  const auto found = wal::read_manifests(disk);
  return found && !found->present;
}

// Returns whether the directory has no log record, and nothing that shows that there was one.
Result<bool> is_log_blank(env::Disk& disk) {
  const auto snapshots = disk.list(wal::kSnapshotDirectory);
  if (!snapshots && snapshots.error().code != ErrorCode::kNotFound) return std::unexpected(snapshots.error());
  if (snapshots && !snapshots->empty()) return false;
  // A server writes these two only after it has made its log.
  if ((disk.open(kOriginFile, {}) || disk.list(timeline::kTimelineDirectory)) && lacks_manifests(disk)) return false;
  return wal::is_log_blank(disk);
}

// Returns the identity of a directory whose file `identity` is absent or unreadable. The manifest has the ids too.
Identity guess_identity(env::Disk& disk, const RequestedIdentity& claim) {
  Identity identity = claim.identity;
  if (const auto found = wal::read_manifests(disk); found && found->valid) {
    identity.cluster = found->manifest.owner.cluster;
    identity.node = found->manifest.owner.node;
  }
  return identity;
}

// Reads the small files, and returns whether the directory is blank. It writes nothing. An error is a reason for doubt.
Result<bool> survey_directory(DataDirectory& directory, const RequestedIdentity& claim, const Result<Identity>& stored,
                              const Result<Origin>& origin) {
  env::Disk& disk = *directory.disk;
  if (!origin && origin.error().code != ErrorCode::kMalformed) return std::unexpected(origin.error());
  if (!stored && stored.error().code != ErrorCode::kNotFound) return std::unexpected(stored.error());
  if (stored && stored->is_prepared) RETURN_IF_ERROR(disk.open(kOriginFile, {}));
  ASSIGN_OR_RETURN(directory.generation, read_generation(disk));
  ASSIGN_OR_RETURN(const bool is_blank, directory.generation.has_data ? Result<bool>(false) : is_log_blank(disk));
  if (stored || is_blank) return is_blank;
  // The identity is written anew only if the log confirms the command line's.
  ASSIGN_OR_RETURN(const wal::ManifestReadResult log, wal::read_manifests(disk));
  if (log.valid && log.manifest.owner.node == claim.identity.node) return false;
  return std::unexpected(stored.error());
}

// Determines the server's identity, except for the new boot number. It writes nothing.
Result<Identity> choose_identity(env::Disk& disk, const Result<Identity>& found, const RequestedIdentity& claim,
                                 bool is_log_blank) {
  if (!found) return is_log_blank ? claim.identity : guess_identity(disk, claim);
  if (!is_log_blank || found->diverged_at.value() != 0) {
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

bool holds_etcd_data(const std::filesystem::path& path) {
  std::error_code error;
  return std::filesystem::exists(path / "member/snap", error) || std::filesystem::exists(path / "member/wal", error) ||
         std::filesystem::exists(path / "snap/db", error);
}

// Finishes what the directory's origin records, and returns the origin that is left.
Result<Origin> settle_origin(DataDirectory& directory, const Result<Origin>& origin, env::Clock& clock,
                             const node::StorageOptions& options) {
  std::optional<node::RecoveredReplica>& replica = directory.opened.replica;
  const bool is_as_prepared = replica && is_unused(replica->recovered);
  if (!origin) {
    if (!is_as_prepared) return Origin();
    return fail(ErrorCode::kMalformed, "{}: move this directory away, and make it again", origin.error().message);
  }
  if (origin->kind != Origin::Kind::kPrepared && origin->kind != Origin::Kind::kContinuing) return *origin;
  if (is_as_prepared && origin->kind == Origin::Kind::kPrepared) return *origin;
  // Otherwise its state is lost.
  if (is_as_prepared) {
    directory.generation = {.number = origin->generation, .has_data = true};
    RETURN_IF_ERROR(write_generation(*directory.disk, directory.generation));
    RETURN_IF_ERROR(
        continue_prepared_state(*directory.opened.storage, directory.identity.node, *replica, origin->revision));
    directory.opened = {};
    ASSIGN_OR_RETURN(directory.opened, node::Storage::open(*directory.disk, clock, options));
  }
  RETURN_IF_ERROR(write_origin(*directory.disk, {}));
  return Origin();
}

Result<DataDirectory> leave_in_doubt(DataDirectory directory, Doubt doubt) {
  doubt.is_prepared = directory.identity.is_prepared;
  directory.doubt = std::move(doubt);
  ASSIGN_OR_RETURN(directory.lock, directory.disk->lock());
  return directory;
}

Result<node::Storage::Opened> open_storage(env::Disk& disk, env::Clock& clock, const node::StorageOptions& options) {
  auto opened = node::Storage::open(disk, clock, options);
  if (opened || options.had_log || opened.error().code != ErrorCode::kForeign) return opened;
  // An earlier start with a different identity created this log. It has no records, so it can be discarded.
  RETURN_IF_ERROR(wal::Log::discard(disk));
  return node::Storage::open(disk, clock, options);
}

}  // namespace

Status check_data_path(const std::string& path) {
  std::error_code error;
  if (std::filesystem::exists(std::filesystem::path(path) / "identity", error)) return {};
  const auto is_control = [](char each) { return static_cast<unsigned char>(each) < ' '; };
  const std::string_view stray = std::ranges::any_of(path, is_control) ? "a carriage return or control character"
                                 : path.starts_with(' ') || path.ends_with(' ')    ? "a space at one end"
                                 : path.starts_with('"') || path.starts_with('\'') ? "quotes"
                                                                                   : "";
  if (!stray.empty()) {
    std::string shown = path;
    std::ranges::replace_if(shown, is_control, '?');
    return fail(ErrorCode::kInvalidArgument,
                "the name of the data directory, <{}>, has {}. Check --data, CONCLAVE_DATA and the file that sets it",
                shown, stray);
  }
  if (holds_etcd_data(path)) {
    return fail(ErrorCode::kInvalidArgument,
                "{} holds etcd's data, which Conclave cannot read. Choose another --data; `conclave import` copies the "
                "keys of a running etcd",
                path);
  }
  return {};
}

std::string superseded_text(const std::string& path, ClusterId cluster) {
  return fmt::format(
      "this server has run apart from cluster {0:016x}, which counts it as a member: it had lost its disk and founded "
      "a cluster of its own, or its directory is an old copy. What clients wrote to it since is not in that cluster. "
      "Move {1} away, and start it with a --join that names the other members. If those are obsolete instead, stop "
      "them and delete {1}/origin",
      cluster.value(), path);
}

Status check_start_is_allowed(env::Disk& disk, const std::string& path, const Result<Origin>& origin) {
  if (disk.open(kRestoringFile, {})) {
    return fail(ErrorCode::kMalformed,
                "the restore, recovery or `import prepare` that writes {} has not finished: run it again", path);
  }
  if (origin && origin->kind == Origin::Kind::kSuperseded) {
    return fail(ErrorCode::kForeign, "{}", superseded_text(path, origin->cluster));
  }
  return {};
}

DirectoryContents DataDirectory::contents() const {
  DirectoryContents contents{.cluster = identity.cluster,
                             .node = identity.node,
                             .has_state = opened.replica.has_value(),
                             .has_lost_data = has_lost_data,
                             .generation = generation,
                             .origin = origin,
                             .doubt = doubt,
                             .has_mark_of_removal = identity.removed};
  if (origin.kind != Origin::Kind::kPrepared) return contents;
  contents.revision = opened.replica->keyspace->revision().value();
  for (const Member& member : opened.replica->recovered.snapshot.membership.members()) {
    contents.voters.push_back(member.id);
  }
  return contents;
}

Result<DataDirectory> open_data_directory(const std::string& path, env::Clock& clock, const RequestedIdentity& claim,
                                          const DirectoryOptions& options) {
  RETURN_IF_ERROR(check_data_path(path));
  const bool was_in_doubt = options.doubtful_boot != BootNumber();
  DataDirectory directory;
  // Somebody may be putting a good copy in its place, so nothing is created.
  if (std::error_code error; was_in_doubt && (std::filesystem::is_empty(path, error) || error)) {
    directory.identity = claim.identity;
    directory.identity.boot = options.doubtful_boot;
    directory.doubt = {.error = fmt::format("{}: {}", path, error ? error.message() : "the directory is empty now")};
    return directory;
  }
  RETURN_IF_ERROR(make_directory(path));
  ASSIGN_OR_RETURN(directory.disk, env::PosixDisk::open_directory(path));
  env::Disk& disk = *directory.disk;
  // Test the lock now, before the log takes it, so that a second process never touches a running server's files.
  if (const auto lock = disk.lock(); !lock) {
    if (lock.error().code != ErrorCode::kLocked) return fail(lock.error().code, "{}: {}", path, lock.error().message);
    return fail(ErrorCode::kLocked, "another server runs on the directory {}: stop it, or choose a different --data",
                path);
  }
  Result<Origin> origin = read_origin(disk);
  RETURN_IF_ERROR(check_start_is_allowed(disk, path, origin));
  const Result<Identity> stored = read_identity(disk);
  if (!stored && stored.error().code == ErrorCode::kVersion) return std::unexpected(stored.error());
  Result<bool> surveyed = survey_directory(directory, claim, stored, origin);
  if (was_in_doubt && surveyed.value_or(false) && lacks_manifests(disk))
    surveyed = fail(ErrorCode::kNotFound, "{}/ has no log", wal::kLogDirectory);
  if (!surveyed && surveyed.error().code == ErrorCode::kVersion) return std::unexpected(surveyed.error());
  const bool was_blank = surveyed.value_or(false);
  ASSIGN_OR_RETURN(directory.identity, choose_identity(disk, stored, claim, was_blank));
  const BootNumber stored_boot = directory.identity.boot;
  directory.identity.boot = next_boot(std::max({stored_boot, options.doubtful_boot, options.boot_to_exceed}),
                                      clock.wall_milliseconds(), env::PosixRandom().next());
  if (!surveyed) return leave_in_doubt(std::move(directory), {.error = surveyed.error().message});
  if (was_blank) sync_parents(path);
  const bool is_boot_recorded = !was_blank && stored && stored_boot == options.doubtful_boot;
  if (!is_boot_recorded) RETURN_IF_ERROR(write_identity(disk, directory.identity));

  const bool is_discarding = origin && origin->kind == Origin::Kind::kDiscarding;
  if (is_discarding) RETURN_IF_ERROR(discard_prepared_state(disk));
  const node::StorageOptions storage{
      .owner = {.cluster = directory.identity.cluster, .node = directory.identity.node},
      .segment_bytes = options.segment_bytes,
      .write_path = wal::WritePath::kProbe,
      .had_log = !was_blank,
      // Another boot number means another directory than the one that was in doubt.
      .may_give_up_data = is_discarding || (options.may_give_up_data && is_boot_recorded)};
  auto opened = open_storage(disk, clock, storage);
  if (!opened) {
    const ErrorCode code = opened.error().code;
    const bool may_pass = code == ErrorCode::kUnreadable || code == ErrorCode::kIo || code == ErrorCode::kNotFound;
    if (was_blank || !may_pass) return std::unexpected(opened.error());
    if (is_boot_recorded) directory.identity.boot = stored_boot;
    return leave_in_doubt(std::move(directory),
                          {.error = opened.error().message, .is_repairable = code == ErrorCode::kUnreadable});
  }
  directory.opened = std::move(*opened);
  if (is_boot_recorded) RETURN_IF_ERROR(write_identity(disk, directory.identity));
  if (is_discarding) {
    origin = Origin();
    RETURN_IF_ERROR(write_origin(disk, *origin));
  }
  ASSIGN_OR_RETURN(directory.origin, settle_origin(directory, origin, clock, storage));
  if (directory.origin.kind != Origin::Kind::kPrepared && std::exchange(directory.identity.is_prepared, false)) {
    RETURN_IF_ERROR(write_identity(disk, directory.identity));
  }
  if (!directory.opened.replica || directory.origin.kind == Origin::Kind::kPrepared) {
    RETURN_IF_ERROR(add_catch_up_mark(disk));
  }
  directory.has_lost_data = !directory.opened.replica && !was_blank;
  directory.has_caught_up = !has_catch_up_mark(disk);
  return directory;
}

}  // namespace conclave::server
