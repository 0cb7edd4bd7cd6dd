#include "server/data/upgrade_check.h"

#include <string_view>

#include "access/rules.h"
#include "server/data/catch_up_mark.h"
#include "server/data/formation_files.h"

namespace conclave::server {
namespace {

constexpr std::string_view kAccessCheckedFile = "access-checked";

// The commit index on disk may lag, so all entries count.
bool ends_with_access_control(const node::RecoveredReplica& replica) {
  keyspace::Keyspace& keyspace = *replica.keyspace;
  for (const Entry& entry : replica.recovered.entries) {
    if (entry.index <= keyspace.applied()) continue;
    if (entry.type == EntryType::kHole || entry.index != keyspace.applied().next()) break;
    if (entry.type != EntryType::kCommand) {
      keyspace.skip(entry.index);
      continue;
    }
    bool is_done = keyspace.apply(entry.index, entry.term, entry.payload);
    while (!is_done) is_done = keyspace.run_slice();
  }
  access::Rules rules;
  rules.load(keyspace.tables());
  return rules.enabled();
}

bool has_served_anonymous_clients(env::Disk& disk) {
  if (disk.open(kAccessCheckedFile, {}) || has_catch_up_mark(disk)) return false;
  const Result<Identity> identity = read_identity(disk);
  if (!identity) return false;
  // Locking creates a file, so it waits until the directory is known to be a server's.
  const auto lock = disk.lock();
  if (!lock) return false;
  const Origin::Kind origin = read_origin(disk).value_or(Origin()).kind;
  // A restored cluster has served nobody yet, and must run so that `auth init` can reach it.
  if (origin != Origin::Kind::kNone && origin != Origin::Kind::kFoundedAlone) return false;
  const Result<node::Storage::Inspection> seen = node::Storage::inspect(disk, identity->cluster);
  return seen && seen->replica && !ends_with_access_control(*seen->replica);
}

}  // namespace

Status check_no_clients_are_shut_out(const std::string& path) {
  const auto disk = env::PosixDisk::open_directory(path);
  if (!disk || !has_served_anonymous_clients(**disk)) return {};
  return fail(ErrorCode::kInvalidArgument,
              "this server would turn its cluster's clients away: the data in {} is from an earlier release and has no "
              "access control, and beyond loopback a caller needs a login or a certificate. The data is unchanged. To "
              "go on serving everybody, set CONCLAVE_ALLOW_ANONYMOUS=true in the environment of every server, which "
              "earlier releases ignore. Remove it after `conclave auth init`, or once the servers have --client-ca",
              path);
}

bool is_access_check_deferred(const DataDirectory& directory) {
  const Origin::Kind origin = directory.origin.kind;
  if (directory.doubt || (origin != Origin::Kind::kNone && origin != Origin::Kind::kFoundedAlone)) return false;
  return !directory.has_caught_up && !directory.disk->open(kAccessCheckedFile, {});
}

Status record_access_check(env::Disk& disk) {
  const auto file = disk.open(kAccessCheckedFile, {.mode = env::OpenMode::kCreate});
  if (file) return disk.sync_directory("");
  return file.error().code == ErrorCode::kAlreadyExists ? Status() : std::unexpected(file.error());
}

Status record_access_check(const DataDirectory& directory, bool has_passed) {
  if (directory.doubt) return {};
  const bool is_new = !directory.opened.replica || directory.origin.kind == Origin::Kind::kPrepared;
  if (!is_new && !has_passed) return {};
  const Status recorded = record_access_check(*directory.disk);
  // A full disk must not keep an upgraded server from starting. Its next start repeats the check.
  return is_new ? recorded : Status();
}

}  // namespace conclave::server
