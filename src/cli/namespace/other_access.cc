#include "cli/namespace/other_access.h"

#include <algorithm>

#include <fmt/format.h>

#include "cli/calls/prefix.h"
#include "etcd/rpc.pb.h"

namespace conclave::cli {
namespace {

// Each role takes a call.
constexpr int kRolesCheckedMax = 2000;

bool overlaps(const authpb::Permission& permission, const std::string& prefix) {
  if (permission.range_end().empty()) return permission.key().starts_with(prefix);
  const bool has_no_end = permission.range_end() == std::string(1, '\0');
  return permission.key() < end_of_prefix(prefix) && (has_no_end || permission.range_end() > prefix);
}

}  // namespace

Outcome<std::vector<std::string>> describe_other_access(Endpoints& cluster, const v1::NamespaceDescription& space) {
  ASSIGN_OR_RETURN(const auto all, cluster.read(rpc::etcd::auth::kRoleList));
  std::vector<std::string> warnings;
  if (all.roles_size() > kRolesCheckedMax) return warnings;
  for (const std::string& name : all.roles()) {
    if (name == "root") continue;
    etcdserverpb::AuthRoleGetRequest request;
    request.set_role(name);
    ASSIGN_OR_RETURN(const auto role, cluster.read(rpc::etcd::auth::kRoleGet, request));
    const auto is_inside = [&space](const authpb::Permission& each) { return overlaps(each, space.prefix()); };
    const bool is_own = name == space.name();
    if (is_own ? std::ranges::all_of(role.perm(), is_inside) : std::ranges::none_of(role.perm(), is_inside)) continue;
    warnings.push_back(fmt::format(
        "warning: the role {} {} {}; `conclave role get` shows its permissions, and `role revoke` removes one", name,
        is_own ? "already existed, and may also use keys outside" : "may also use keys below", space.prefix()));
  }
  return warnings;
}

}  // namespace conclave::cli
