#include "sim/access/access_operator.h"

#include <algorithm>
#include <utility>

#include "conclave/v1/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "sim/access/access_requests.h"

namespace conclave::sim {
namespace {

// `method` is a whole path, or the name of a method of etcd's Auth service.
AccessRequest make_change_request(const std::string& method, const google::protobuf::MessageLite& message,
                                  std::function<bool(const AccessRules&)> is_reflected_in) {
  return {.path = method.starts_with('/') ? method : "/etcdserverpb.Auth/" + method,
          .message = message.SerializeAsString(),
          .caller = {.credentials = {.is_local = true}},
          .required_permissions = {.root = true},
          .is_reflected_in = std::move(is_reflected_in)};
}

bool has_password(const AccessRules& rules, const std::string& name, const std::string& password) {
  return rules.users.contains(name) && rules.users.at(name).password == password;
}

bool has_role(const AccessRules& rules, const std::string& name, const std::string& role) {
  return rules.users.contains(name) && rules.users.at(name).roles.contains(role);
}

bool has_permission(const AccessRules& rules, const std::string& role, const AccessRules::Permission& permission) {
  return rules.roles.contains(role) && std::ranges::count(rules.roles.at(role), permission) > 0;
}

}  // namespace

std::string draw_user(Random& random) {
  return fmt::format("user{}", random.below(3));
}

std::string AccessOperator::draw_role() {
  return fmt::format("role{}", random_.below(3));
}

std::string AccessOperator::next_password() {
  std::string password = fmt::format("password{}", ++password_counter_);
  access_check_.note_password(password);
  return password;
}

AccessRequest AccessOperator::draw() {
  const AccessRules& now = access_check_.rules();
  if (!now.users.contains("root")) return init_auth_request();
  if (!now.enabled && random_.chance(1, 3)) {
    return make_change_request("AuthEnable", etcdserverpb::AuthEnableRequest(),
                               [](const AccessRules& rules) { return rules.enabled; });
  }
  if (random_.chance(1, 60)) {
    return make_change_request("AuthDisable", etcdserverpb::AuthDisableRequest(),
                               [](const AccessRules& rules) { return !rules.enabled; });
  }
  return random_.coin() ? change_user(draw_user(random_)) : change_role(draw_role());
}

AccessRequest AccessOperator::init_auth_request() {
  v1::InitAuth message;
  message.set_password(next_password());
  return make_change_request("/conclave.v1.Auth/Init", message,
                             [](const AccessRules& rules) { return rules.enabled && has_role(rules, "root", "root"); });
}

AccessRequest AccessOperator::change_user(const std::string& name) {
  const AccessRules::User* user = access_check_.rules().find(name);
  const auto set_password = [&](const std::string& method, auto message) {
    message.set_name(name);
    message.set_password(next_password());
    return make_change_request(method, message, [name, password = message.password()](const AccessRules& rules) {
      return has_password(rules, name, password);
    });
  };
  if (user == nullptr) return set_password("UserAdd", etcdserverpb::AuthUserAddRequest());
  const uint64_t percent = random_.below(100);
  if (percent < 62 || user->roles.empty()) return change_roles_of(name);
  if (percent < 86) return set_password("UserChangePassword", etcdserverpb::AuthUserChangePasswordRequest());
  if (percent < 95) {
    v1::SignOutUser message;
    message.set_name(name);
    return make_change_request("/conclave.v1.Auth/SignOut", message,
                               [name, before = user->generation](const AccessRules& rules) {
                                 return rules.users.contains(name) && rules.users.at(name).generation != before;
                               });
  }
  etcdserverpb::AuthUserDeleteRequest message;
  message.set_name(name);
  return make_change_request("UserDelete", message,
                             [name](const AccessRules& rules) { return !rules.users.contains(name); });
}

AccessRequest AccessOperator::change_roles_of(const std::string& name) {
  const AccessRules& now = access_check_.rules();
  std::string role = draw_role();
  if (has_role(now, name, role)) role = draw_role();
  if (has_role(now, name, "root") || random_.chance(1, 20)) role = "root";
  if (has_role(now, name, role)) {
    etcdserverpb::AuthUserRevokeRoleRequest message;
    message.set_name(name);
    message.set_role(role);
    return make_change_request("UserRevokeRole", message,
                               [name, role](const AccessRules& rules) { return !has_role(rules, name, role); });
  }
  etcdserverpb::AuthUserGrantRoleRequest message;
  message.set_user(name);
  message.set_role(role);
  return make_change_request("UserGrantRole", message,
                             [name, role](const AccessRules& rules) { return has_role(rules, name, role); });
}

AccessRequest AccessOperator::change_role(const std::string& name) {
  if (!access_check_.rules().roles.contains(name)) {
    etcdserverpb::AuthRoleAddRequest message;
    message.set_name(name);
    return make_change_request("RoleAdd", message,
                               [name](const AccessRules& rules) { return rules.roles.contains(name); });
  }
  if (!random_.chance(1, 30)) return change_permissions_of(name);
  etcdserverpb::AuthRoleDeleteRequest message;
  message.set_role(name);
  return make_change_request("RoleDelete", message, [name](const AccessRules& rules) {
    return !rules.roles.contains(name) &&
           std::ranges::none_of(rules.users, [&](const auto& user) { return user.second.roles.contains(name); });
  });
}

AccessRequest AccessOperator::change_permissions_of(const std::string& name) {
  const std::vector<AccessRules::Permission>& held = access_check_.rules().roles.at(name);
  if (held.size() > 2 + random_.below(3)) {
    const AccessRules::Permission permission = held[random_.below(held.size())];
    etcdserverpb::AuthRoleRevokePermissionRequest message;
    message.set_role(name);
    message.set_key(permission.keys.key);
    message.set_range_end(permission.keys.end);
    return make_change_request("RoleRevokePermission", message, [name, permission](const AccessRules& rules) {
      return !has_permission(rules, name, permission);
    });
  }
  // A grant replaces an existing permission for the same keys, so a grant can also take a right away.
  const bool replaces = held.size() > 1 && random_.coin();
  const auto type = static_cast<authpb::Permission::Type>(random_.below(3));
  const AccessRules::Permission permission{
      .keys = replaces ? held[random_.below(held.size())].keys : draw_span(random_),
      .read = type != authpb::Permission::WRITE,
      .write = type != authpb::Permission::READ};
  etcdserverpb::AuthRoleGrantPermissionRequest message;
  message.set_name(name);
  message.mutable_perm()->set_permtype(type);
  message.mutable_perm()->set_key(permission.keys.key);
  message.mutable_perm()->set_range_end(permission.keys.end);
  return make_change_request("RoleGrantPermission", message, [name, permission](const AccessRules& rules) {
    return has_permission(rules, name, permission);
  });
}

}  // namespace conclave::sim
