// `conclave auth`, `conclave user` and `conclave role`: manage access control.
#include <memory>
#include <optional>
#include <string>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include "base/bytes.h"
#include "base/reasons.h"
#include "cli/calls/cluster_queries.h"
#include "cli/calls/endpoints.h"
#include "cli/calls/prefix.h"
#include "cli/framework/commands.h"
#include "cli/framework/exit_code.h"
#include "cli/framework/password.h"
#include "cli/namespace/survey.h"
#include "cli/operate/schedule_warnings.h"
#include "cli/output/json.h"
#include "cli/output/table.h"
#include "conclave/v1/auth.pb.h"
#include "etcd/rpc.pb.h"
#include "text/quoting.h"

namespace conclave::cli {
namespace {

namespace pb = etcdserverpb;

// As a range's start this means the first key, and as its end it means no upper bound.
constexpr std::string_view kZeroKey("\0", 1);

struct Arguments {
  ConnectionFlags common;
  std::string user;
  std::string role;
  std::string action;
  std::string key;
  std::string range_end;
  std::string new_password_file;
  bool prefix = false;
  bool exact = false;
  bool from_key = false;
  bool all = false;
  bool takes_keys = false;
  bool no_password = false;
  bool json = false;
};

struct KeyRangeArgument {
  std::string key;
  std::string end;
};

KeyRangeArgument key_range_of(const Arguments& arguments) {
  const std::string key = arguments.key.empty() ? std::string(kZeroKey) : arguments.key;
  if (arguments.from_key || arguments.all) return {key, std::string(kZeroKey)};
  if (!arguments.range_end.empty()) return {key, arguments.range_end};
  if (arguments.prefix || (key.ends_with('/') && !arguments.exact)) return {key, end_of_prefix(arguments.key)};
  return {key, ""};
}

// Formats a key range as command-line arguments, so that the output can be passed to `role revoke`.
std::string key_range_text(const KeyRangeArgument& keys) {
  const std::string key = keys.key.empty() || keys.key == kZeroKey ? "''" : keys.key;
  if (keys.end.empty()) return key.ends_with('/') ? key + " --exact" : key;
  if (keys.end == kZeroKey) return key == "''" ? "--all" : key + " --from-key";
  if (keys.end == end_of_prefix(keys.key)) return key.ends_with('/') ? key : key + " --prefix";
  return fmt::format("{} --range-end {}", key, keys.end);
}

const char* access_text(bool read, bool write) {
  if (read && write) return "readwrite";
  return read ? "read" : "write";
}

// Each public method implements a subcommand.
class AccessCommands {
 public:
  AccessCommands(const Arguments& arguments, Endpoints& endpoints) : arguments_(arguments), endpoints_(endpoints) {}

  Outcome<> init() {
    ASSIGN_OR_RETURN(const auto password, outcome_of(new_password("root"), usage_failure));
    v1::InitAuth request;
    request.set_password(password);
    return switch_on(rpc::auth::kInit, request,
                     "created user root and enabled access control; commands now need --user or a user's certificate");
  }

  Outcome<> enable() {
    return switch_on(rpc::etcd::auth::kAuthEnable, pb::AuthEnableRequest(), "access control is enabled");
  }

  Outcome<> disable() {
    return change(rpc::etcd::auth::kAuthDisable, pb::AuthDisableRequest(),
                  "access control is disabled; users and roles are kept");
  }

  Outcome<> status() {
    ASSIGN_OR_RETURN(const auto answer, endpoints_.read(rpc::etcd::auth::kAuthStatus));
    if (arguments_.json) {
      print_json(Json::object({{"enabled", answer.enabled()}, {"revision", json_number(answer.authrevision())}}));
    } else {
      fmt::print("access control is {}\n", answer.enabled() ? "enabled" : "disabled");
    }
    return {};
  }

  Outcome<> explain_access() {
    const std::string& action = arguments_.action;
    KeyRangeArgument keys = key_range_of(arguments_);
    if (action == "lock" || action == "elect") {
      if (!keys.key.ends_with('/')) keys.key += '/';
      keys.end = end_of_prefix(keys.key);
    }
    v1::ExplainAccess request;
    request.set_user(arguments_.user);
    request.set_key(keys.key);
    request.set_range_end(keys.end);
    request.set_read(action != "put" && action != "del" && action != "write");
    request.set_write(action != "get" && action != "watch" && action != "read");
    const auto answer = endpoints_.read(rpc::auth::kExplain, request);
    if (!answer) return std::unexpected(with_names(answer.error()));
    std::vector<std::string> grants;
    Json permissions = Json::array();
    if (answer->root()) grants.emplace_back("role root, which allows everything");
    for (const v1::RolePermission& each : answer->permissions()) {
      const char* const access = access_text(each.read(), each.write());
      const KeyRangeArgument granted{each.key(), each.range_end()};
      grants.push_back(fmt::format("role {}, {} {}", each.role(), access, key_range_text(granted)));
      permissions.append(permission_json(each.role(), access, granted));
    }
    const std::string listed = escape_controls(fmt::format("{}", fmt::join(grants, "; ")));
    if (arguments_.json) {
      print_json(Json::object({{"allowed", answer->allowed()},
                               {"enabled", answer->enabled()},
                               {"root", answer->root()},
                               {"permissions", permissions}}));
    } else if (answer->allowed()) {
      fmt::print("yes: {}\n", listed);
    } else {
      fmt::print("no: {} needs {} {}{}\n", escape_controls(arguments_.user),
                 access_text(request.read(), request.write()), escape_controls(key_range_text(keys)),
                 listed.empty() ? "" : " and has only " + listed);
    }
    if (!answer->enabled()) print_progress("access control is disabled, so everything is allowed for now");
    return exit_with(answer->allowed() ? kOk : kNegativeResult);
  }

  Outcome<> add_user() {
    if (!arguments_.role.empty()) RETURN_IF_ERROR(check_namespace());
    pb::AuthUserAddRequest request;
    request.set_name(arguments_.user);
    request.mutable_options()->set_no_password(arguments_.no_password);
    if (!arguments_.no_password) {
      // etcdctl accepts NAME:PASSWORD for this argument. If that were taken as a name, the password would end up in
      // user lists and logs.
      if (arguments_.user.contains(':')) {
        return failed(kUsage, "give only the user's name, without ':'",
                      "The password is read from the terminal or from --new-password-file.");
      }
      ASSIGN_OR_RETURN(const auto password, outcome_of(new_password(arguments_.user), usage_failure));
      request.set_password(password);
    }
    RETURN_IF_ERROR(change(rpc::etcd::auth::kUserAdd, request, "added user " + arguments_.user));
    return arguments_.role.empty() ? Outcome<>() : grant_role();
  }

  Outcome<> delete_user() {
    pb::AuthUserDeleteRequest request;
    request.set_name(arguments_.user);
    return take_away(rpc::etcd::auth::kUserDelete, request, "deleted user " + arguments_.user);
  }

  Outcome<> get_user() {
    pb::AuthUserGetRequest request;
    request.set_name(arguments_.user);
    const auto answer = endpoints_.read(rpc::etcd::auth::kUserGet, request);
    if (!answer) return std::unexpected(with_names(answer.error()));
    return print_names("roles", answer->roles());
  }

  Outcome<> list_users() {
    ASSIGN_OR_RETURN(const auto answer, endpoints_.read(rpc::etcd::auth::kUserList));
    return print_names("users", answer.users());
  }

  Outcome<> change_password() {
    // For such a user, etcd's call succeeds and sets nothing.
    v1::ExplainAccess question;
    question.set_user(arguments_.user);
    const auto user = endpoints_.read(rpc::auth::kExplain, question);
    if (user && user->no_password()) {
      return failed(kNegativeResult,
                    fmt::format("user '{}' was added with --no-password, and cannot have one", arguments_.user),
                    "It logs in by its certificate. To give it a password, delete it and add it again.");
    }
    ASSIGN_OR_RETURN(const auto password, outcome_of(new_password(arguments_.user), usage_failure));
    pb::AuthUserChangePasswordRequest request;
    request.set_name(arguments_.user);
    request.set_password(password);
    return change(rpc::etcd::auth::kUserChangePassword, request, "changed the password of " + arguments_.user);
  }

  Outcome<> grant_role() {
    pb::AuthUserGrantRoleRequest request;
    request.set_user(arguments_.user);
    request.set_role(arguments_.role);
    return change(rpc::etcd::auth::kUserGrantRole, request,
                  fmt::format("granted role {} to user {}", arguments_.role, arguments_.user));
  }

  Outcome<> revoke_role() {
    pb::AuthUserRevokeRoleRequest request;
    request.set_name(arguments_.user);
    request.set_role(arguments_.role);
    return take_away(rpc::etcd::auth::kUserRevokeRole, request,
                     fmt::format("revoked role {} from user {}", arguments_.role, arguments_.user));
  }

  Outcome<> sign_out() {
    v1::SignOutUser request;
    request.set_name(arguments_.user);
    return change(rpc::auth::kSignOut, request,
                  fmt::format("revoked all tokens of {}; the password stays valid", arguments_.user));
  }

  Outcome<> add_role() {
    pb::AuthRoleAddRequest request;
    request.set_name(arguments_.role);
    return change(rpc::etcd::auth::kRoleAdd, request, "added role " + arguments_.role);
  }

  Outcome<> delete_role() {
    pb::AuthRoleDeleteRequest request;
    request.set_role(arguments_.role);
    return take_away(rpc::etcd::auth::kRoleDelete, request, "deleted role " + arguments_.role);
  }

  Outcome<> get_role() {
    pb::AuthRoleGetRequest request;
    request.set_role(arguments_.role);
    const auto answer = endpoints_.read(rpc::etcd::auth::kRoleGet, request);
    if (!answer) return std::unexpected(with_names(answer.error()));
    Table table({"ACCESS", "KEYS"});
    Json permissions = Json::array();
    for (const authpb::Permission& each : answer->perm()) {
      const char* const access =
          access_text(each.permtype() != authpb::Permission::WRITE, each.permtype() != authpb::Permission::READ);
      const KeyRangeArgument keys{each.key(), each.range_end()};
      table.add({access, key_range_text(keys)});
      permissions.append(permission_json(arguments_.role, access, keys));
    }
    const Json role = Json::object({{"permissions", permissions}});
    fmt::print("{}", arguments_.json ? role.text() + '\n' : table.text());
    return {};
  }

  Outcome<> list_roles() {
    ASSIGN_OR_RETURN(const auto answer, endpoints_.read(rpc::etcd::auth::kRoleList));
    return print_names("roles", answer.roles());
  }

  Outcome<> grant_permission() {
    const KeyRangeArgument keys = key_range_of(arguments_);
    pb::AuthRoleGrantPermissionRequest request;
    request.set_name(arguments_.role);
    authpb::Permission& permission = *request.mutable_perm();
    permission.set_permtype(authpb::Permission::READ);
    if (arguments_.action == "write") permission.set_permtype(authpb::Permission::WRITE);
    if (arguments_.action == "readwrite") permission.set_permtype(authpb::Permission::READWRITE);
    permission.set_key(keys.key);
    permission.set_range_end(keys.end);
    const std::string done = fmt::format("granted {} {}{} to role {}", arguments_.action, key_range_text(keys),
                                         keys.end.empty() ? " (this key only)" : "", arguments_.role);
    // A grant replaces the role's permission for the same keys, which may have been wider.
    return arguments_.action == "readwrite" ? change(rpc::etcd::auth::kRoleGrantPermission, request, done)
                                            : take_away(rpc::etcd::auth::kRoleGrantPermission, request, done);
  }

  Outcome<> revoke_permission() {
    const KeyRangeArgument keys = key_range_of(arguments_);
    pb::AuthRoleRevokePermissionRequest request;
    request.set_role(arguments_.role);
    request.set_key(keys.key);
    request.set_range_end(keys.end);
    return take_away(rpc::etcd::auth::kRoleRevokePermission, request,
                     fmt::format("revoked {} from role {}", key_range_text(keys), arguments_.role));
  }

 private:
  // Like change(), and then warns of the schedules and the settings `on_dead` that have lost their permissions.
  template <class Request, class Response>
  Outcome<> take_away(rpc::Method<Request, Response> method, const Request& request, const std::string& done) {
    RETURN_IF_ERROR(change(method, request, done));
    (void)std::fflush(stdout);
    warn_of_stopped_schedules(endpoints_);
    warn_of_suspended_on_dead(endpoints_);
    return {};
  }

  // Like change(), and then says what becomes of the schedules from before access control.
  template <class Request, class Response>
  Outcome<> switch_on(rpc::Method<Request, Response> method, const Request& request, const std::string& done) {
    const std::vector<std::string> lines = describe_schedules_without_creator(endpoints_);
    RETURN_IF_ERROR(change(method, request, done));
    (void)std::fflush(stdout);
    for (const std::string& line : lines) print_progress(line);
    return {};
  }

  // A mistyped name must not leave a user without a namespace behind.
  [[nodiscard]] Outcome<> check_namespace() {
    if (arguments_.role == "default" || !is_utf8(arguments_.role))
      return failed(kUsage, "--namespace takes a name from `conclave namespace create`; other users are in default");
    v1::ListNamespaces request;
    request.set_name(arguments_.role);
    RETURN_IF_ERROR(endpoints_.read(rpc::namespaces::kList, request));
    return {};
  }

  template <class Request, class Response>
  Outcome<> change(rpc::Method<Request, Response> method, const Request& request, const std::string& done) {
    const std::string_view path = method.path;
    const Answer answer =
        endpoints_.call(path, request.SerializeAsString(), RetryPolicy::kNonIdempotent, arguments_.common.timeout);
    if (answer.status.ok()) {
      fmt::print("{}\n", escape_controls(done));
      return {};
    }
    Failure failure = endpoints_.failure_of(answer);
    if (client::is_permission_denied(answer.status)) {
      failure.hint =
          "Only a user with the role root may change access control. Every caller on a server's admin socket is root.";
    } else if (failure.reason == reason::kRootMissing) {
      failure.hint = "`conclave auth init` creates root and enables access control.";
    } else if (path == rpc::auth::kInit.path &&
               (failure.reason == reason::kUserExists || failure.reason == reason::kRoleExists)) {
      failure.hint = "`conclave auth enable` enables access control.";
    } else if (path == rpc::etcd::auth::kUserAdd.path && !arguments_.role.empty() &&
               failure.reason == reason::kUserExists) {
      failure.hint = escape_controls(
          fmt::format("`conclave user grant {} {}` puts it into the namespace.", arguments_.user, arguments_.role));
    } else if (failure.reason == reason::kRootNeeded && path.contains("/User")) {
      failure.hint = "The user root and its role root must stay while access control is enabled.";
    }
    return std::unexpected(with_names(failure));
  }

  // etcd's errors do not name the user or the role.
  [[nodiscard]] Failure with_names(Failure failure) const {
    const std::string user = arguments_.user.empty() ? "root" : arguments_.user;  // `auth init` takes no name
    const std::string& role = arguments_.role;
    const std::pair<std::string_view, std::string> texts[] = {
        {reason::kUserExists, fmt::format("user '{}' already exists", user)},
        {reason::kUserNotFound, fmt::format("user '{}' not found", user)},
        {reason::kRoleExists, fmt::format("role '{}' already exists", role)},
        {reason::kRoleNotFound, fmt::format("role '{}' not found", role)},
        {reason::kRoleNotGranted, fmt::format("user '{}' does not have role '{}'", user, role)},
        {reason::kPermissionNotGranted, fmt::format("role '{}' has no permission for exactly these keys", role)},
    };
    for (const auto& [reason, text] : texts) {
      if (failure.reason == reason) failure.message = text;
    }
    return failure;
  }

  [[nodiscard]] Result<std::string> new_password(const std::string& user) const {
    if (!arguments_.new_password_file.empty()) return read_password_file(arguments_.new_password_file);
    if (!has_terminal()) {
      return fail(ErrorCode::kIo,
                  "there is no terminal to ask for the new password: give --new-password-file FILE, or - for the "
                  "standard input");
    }
    ASSIGN_OR_RETURN(std::string password,
                     prompt_for_password(fmt::format("New password for {}: ", escape_controls(user))));
    ASSIGN_OR_RETURN(const std::string repeated, prompt_for_password("Repeat it: "));
    if (password != repeated) return fail(ErrorCode::kIo, "the passwords differ; nothing was changed");
    return password;
  }

  [[nodiscard]] Outcome<> print_names(std::string_view what,
                                      const google::protobuf::RepeatedPtrField<std::string>& names) const {
    if (arguments_.json) {
      print_json(Json::object({{std::string(what), json_array(names)}}));
      return {};
    }
    for (const std::string& name : names) fmt::print("{}\n", escape_controls(name));
    if (names.empty()) print_progress(fmt::format("no {}", what));
    return {};
  }

  static Json permission_json(std::string_view role, std::string_view access, const KeyRangeArgument& keys) {
    return Json::object(
        {{"role", role}, {"access", access}, json_bytes("key", keys.key), json_bytes("range_end", keys.end)});
  }

  const Arguments& arguments_;
  Endpoints& endpoints_;
};

// Declares a subcommand and then its arguments, in the order in which they are typed.
class SubcommandBuilder {
 public:
  SubcommandBuilder(const Command& parent, const char* name, const char* text, Outcome<> (AccessCommands::*run)())
      : verb_(parent.add_subcommand(name, text)) {
    add_connection_flags(verb_, arguments_->common);
    verb_.on_run([arguments = arguments_, run]() -> Outcome<> {
      if (arguments->takes_keys && arguments->key.empty() && !arguments->all) {
        return failed(kUsage, "KEY is missing or empty, as an unset variable would be",
                      "To name every key, pass --all instead of KEY.");
      }
      ASSIGN_OR_RETURN(Endpoints endpoints, open_endpoints(arguments->common));
      return (AccessCommands(*arguments, endpoints).*run)();
    });
  }

  SubcommandBuilder& user() {
    verb_.add_required("USER", arguments_->user, "the user's name");
    return *this;
  }
  SubcommandBuilder& role() {
    verb_.add_required("ROLE", arguments_->role, "the role's name");
    return *this;
  }
  SubcommandBuilder& action(const char* name, const std::vector<std::string>& choices) {
    verb_.add_choice(name, arguments_->action, choices, "");
    verb_.require(name);
    return *this;
  }
  SubcommandBuilder& keys() {
    verb_.add_switch("--prefix", arguments_->prefix, "all keys that begin with KEY");
    verb_.add_switch("--from-key", arguments_->from_key, "all keys from KEY on");
    verb_.add_string("--range-end", "TEXT", arguments_->range_end,
                     "the keys from KEY up to, but not including, this one");
    verb_.add_switch("--exact", arguments_->exact, "only KEY, even if it ends with a slash");
    verb_.forbid_together("--from-key", "--prefix");
    for (const char* other : {"--prefix", "--from-key"}) verb_.forbid_together("--range-end", other);
    for (const char* other : {"--prefix", "--from-key", "--range-end"}) verb_.forbid_together("--exact", other);
    verb_.add_string("KEY", "TEXT", arguments_->key, "one key; with a slash at the end, everything below it");
    verb_.add_switch("--all", arguments_->all, "every key of the cluster, instead of KEY");
    for (const char* other : {"KEY", "--range-end", "--exact"}) verb_.forbid_together("--all", other);
    arguments_->takes_keys = true;
    return *this;
  }
  SubcommandBuilder& new_password() {
    verb_.add_string("--new-password-file", "FILE", arguments_->new_password_file,
                     "the password to set; - is the standard input (default: ask on the terminal)");
    return *this;
  }
  SubcommandBuilder& in_namespace() {
    verb_.add_string("--namespace", "NAME", arguments_->role, "put the user into this namespace, by granting its role");
    return *this;
  }
  void allow_no_password() {
    verb_.add_switch("--no-password", arguments_->no_password, "the user is known by a client certificate only");
    verb_.forbid_together("--no-password", "--new-password-file");
  }
  void output() { add_output_flag(verb_, arguments_->json); }

 private:
  const Command verb_;
  const std::shared_ptr<Arguments> arguments_ = std::make_shared<Arguments>();
};

}  // namespace

void add_access(const Command& top) {
  Command parent = top.add_subcommand("auth", "enable, disable and explain access control");
  parent.require_subcommand();
  const auto verb = [&](const char* name, const char* text, Outcome<> (AccessCommands::*run)()) {
    return SubcommandBuilder(parent, name, text, run);
  };
  verb("init", "create the user root and enable access control", &AccessCommands::init).new_password();
  verb("enable", "enable access control; the user root must exist", &AccessCommands::enable);
  verb("disable", "stop checking logins and permissions; users and roles are kept", &AccessCommands::disable);
  verb("status", "show whether access control is enabled", &AccessCommands::status).output();
  verb("why", "explain whether a user may do something; exit code 1 if not", &AccessCommands::explain_access)
      .user()
      .action("ACTION", {"get", "put", "del", "watch", "lock", "elect", "read", "write", "readwrite"})
      .keys()
      .output();

  parent = top.add_subcommand("user", "manage users, their passwords and their roles");
  parent.require_subcommand();
  verb("add", "create a user", &AccessCommands::add_user).user().in_namespace().new_password().allow_no_password();
  verb("delete", "delete a user", &AccessCommands::delete_user).user();
  verb("get", "list a user's roles", &AccessCommands::get_user).user().output();
  verb("list", "list all users", &AccessCommands::list_users).output();
  verb("passwd", "change a user's password and revoke its tokens", &AccessCommands::change_password)
      .user()
      .new_password();
  verb("grant", "give a role to a user; root, monitor and backup are built in", &AccessCommands::grant_role)
      .user()
      .role();
  verb("revoke", "take a role from a user", &AccessCommands::revoke_role).user().role();
  verb("sign-out", "revoke a user's tokens; the password stays valid", &AccessCommands::sign_out).user();

  parent = top.add_subcommand("role", "manage roles and their permissions");
  parent.require_subcommand();
  verb("add", "create a role without permissions", &AccessCommands::add_role).role();
  verb("delete", "delete a role and take it from all users", &AccessCommands::delete_role).role();
  verb("get", "list a role's permissions", &AccessCommands::get_role).role().output();
  verb("list", "list all roles", &AccessCommands::list_roles).output();
  verb("grant", "give a permission to a role", &AccessCommands::grant_permission)
      .role()
      .action("ACCESS", {"read", "write", "readwrite"})
      .keys();
  verb("revoke", "take a permission from a role", &AccessCommands::revoke_permission).role().keys();
}

}  // namespace conclave::cli
