#include "server/data/upgrade_check.h"

#include <optional>
#include <tuple>

#include "access/rules.h"
#include "api/gate/connection_rights.h"
#include "server/data/catch_up_mark.h"
#include "server/data/formation_files.h"

namespace conclave::server {
namespace {

constexpr std::string_view kAccessCheckedFile = "access-checked";
constexpr std::string_view kWorkloadsCheckedFile = "workloads-checked";
// From this level on, no member serves a workload without access control.
constexpr uint64_t kWorkloadsRefusedLevel = 14;

// The commit index on disk may lag, so all entries count.
access::Rules rules_at_end_of(const node::RecoveredReplica& replica) {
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
  return rules;
}

// Returns nothing if the directory does not show a cluster that has served clients.
std::optional<access::Rules> rules_in(env::Disk& disk) {
  if (has_catch_up_mark(disk)) return std::nullopt;
  const Result<Identity> identity = read_identity(disk);
  if (!identity) return std::nullopt;
  // Locking creates a file, so it waits until the directory is known to be a server's.
  const auto lock = disk.lock();
  if (!lock) return std::nullopt;
  const Origin::Kind origin = read_origin(disk).value_or(Origin()).kind;
  // A restored cluster has served nobody yet, and must run so that `auth init` can reach it.
  if (origin != Origin::Kind::kNone && origin != Origin::Kind::kFoundedAlone) return std::nullopt;
  const Result<node::Storage::Inspection> seen = node::Storage::inspect(disk, identity->cluster);
  if (!seen || !seen->replica) return std::nullopt;
  return rules_at_end_of(*seen->replica);
}

Status create_mark(env::Disk& disk, std::string_view name) {
  const auto file = disk.open(name, {.mode = env::OpenMode::kCreate});
  if (file) return disk.sync_directory("");
  return file.error().code == ErrorCode::kAlreadyExists ? Status() : std::unexpected(file.error());
}

}  // namespace

Status check_no_clients_are_shut_out(const std::string& path, const PortRules& port) {
  const auto disk = env::PosixDisk::open_directory(path);
  if (!disk) return {};
  const bool checks_anonymous = port.needs_login && !(*disk)->open(kAccessCheckedFile, {});
  const bool checks_workloads = port.workloads != nullptr && !(*disk)->open(kWorkloadsCheckedFile, {});
  const std::optional<access::Rules> rules = checks_anonymous || checks_workloads ? rules_in(**disk) : std::nullopt;
  if (!rules) return {};
  if (!rules->enabled()) {
    if (!checks_anonymous && !port.workloads_need_access_control()) return {};
    return fail(ErrorCode::kInvalidArgument,
                "this server would turn its cluster's clients away: the data in {} is from an earlier release and has "
                "no access control. The data is unchanged. {}",
                path, step_for_shut_out_clients(port));
  }
  if (!checks_workloads) return {};
  for (const std::string& domain : api::trust_domains_of_users(*rules)) {
    if (port.workloads->has_ca_for(domain)) continue;
    return fail(ErrorCode::kInvalidArgument,
                "this server would turn the workloads of the trust domain {} away: the data in {} is from an earlier "
                "release and has such users, but every CA of --workload-ca is for another domain. The data is "
                "unchanged. With the earlier release, add that domain's own CA to the bundle and give its workloads "
                "certificates from it, or remove those users",
                domain, path);
  }
  return {};
}

bool is_access_check_deferred(const DataDirectory& directory, const PortRules& port) {
  const Origin::Kind origin = directory.origin.kind;
  if (directory.doubt || (origin != Origin::Kind::kNone && origin != Origin::Kind::kFoundedAlone)) return false;
  const std::string_view mark = port.workloads_need_access_control() ? kWorkloadsCheckedFile : kAccessCheckedFile;
  return !directory.has_caught_up && !directory.disk->open(mark, {});
}

bool may_have_such_clients(const keyspace::Keyspace& keyspace, uint64_t feature_level, const PortRules& port) {
  return keyspace.revision() > Revision(1) &&
         (!port.workloads_need_access_control() || feature_level < kWorkloadsRefusedLevel);
}

std::string_view step_for_shut_out_clients(const PortRules& port) {
  if (port.workloads_need_access_control()) {
    return "A workload's certificate now only names a user. While the earlier release runs, add the workloads as "
           "users, give the other clients users too, and run `conclave auth init`. If no workload connects, start "
           "without --workload-ca until then";
  }
  return "Beyond loopback, a caller needs a login or a certificate. To go on serving everybody, set "
         "CONCLAVE_ALLOW_ANONYMOUS=true in the environment of every server, which earlier releases ignore. Remove it "
         "after `conclave auth init`, or once the servers have --client-ca";
}

Status record_access_check(env::Disk& disk) {
  RETURN_IF_ERROR(create_mark(disk, kAccessCheckedFile));
  return create_mark(disk, kWorkloadsCheckedFile);
}

Status record_access_check(const DataDirectory& directory, const PortRules& port) {
  if (directory.doubt) return {};
  if (!directory.opened.replica || directory.origin.kind == Origin::Kind::kPrepared)
    return record_access_check(*directory.disk);
  // A full disk must not keep an upgraded server from starting. Its next start repeats the check.
  if (port.needs_login) std::ignore = create_mark(*directory.disk, kAccessCheckedFile);
  std::ignore = create_mark(*directory.disk, kWorkloadsCheckedFile);
  return {};
}

}  // namespace conclave::server
