#include "api/auth/auth.h"

#include <algorithm>

#include "api/call/call.h"
#include "api/call/logins.h"
#include "api/call/token_keys.h"
#include "conclave/v1/auth.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::api {
namespace {

using keyspace::ErrorId;
using keyspace::KeyRange;

// Serves a login after a read round, because a lagging server could accept an old password or issue a revoked token.
class AuthenticateCall final : public UnaryCall {
 public:
  using UnaryCall::UnaryCall;

 protected:
  // etcd's Go client logs in again before it resumes a watch, and gives that watch up if the login gets "no leader".
  [[nodiscard]] bool outlasts_election() const override { return true; }
  void on_request(ByteView message) override {
    etcdserverpb::AuthenticateRequest request;
    if (!parse(message, request)) return;
    login_ = {.user = request.name(), .password = request.password(), .client = wire().client()};
    // Throttle before the read round, so that a flood of password guesses puts no load on the other servers.
    if (rules().enabled() && !logins().is_login_cached(login_) && logins().throttle_if_overloaded(login_)) {
      fail(ErrorId::kTooManyRequests);
    } else {
      read();
    }
  }
  void on_state_readable() override {
    const access::User* const user = rules().user(login_.user);
    if (!rules().enabled()) {
      note_unchecked_login();
      fail(ErrorId::kAuthNotEnabled);
    } else if (user != nullptr && user->no_password) {
      (void)record_login_result(login_.user, {});
      fail(ErrorId::kNoPasswordUser);
    } else if (user != nullptr && logins().is_login_cached(login_)) {
      on_password_checked(user->password_hash);
    } else if (logins().throttle_if_overloaded(login_)) {
      fail(ErrorId::kTooManyRequests);
    } else {
      password_wait_id_ = logins().verify(login_, [this](const std::string& hash) { on_password_checked(hash); });
    }
  }
  void on_closed() override {
    logins().cancel(password_wait_id_);
    context().token_keys().cancel(key_wait_id_);
    UnaryCall::on_closed();
  }

 private:
  [[nodiscard]] Logins& logins() { return context().logins(); }

  void on_password_checked(const std::string& hash) {
    const access::User* const user = record_login_result(login_.user, hash);
    if (user == nullptr) return fail(ErrorId::kAuthFailed);
    answer_with_token(*user);
  }
  void answer_with_token(const access::User& user) {
    if (const std::optional<std::string> token = context().token_keys().sign(user)) {
      etcdserverpb::AuthenticateResponse response;
      response.set_token(*token);
      answer(context().response() + response.SerializeAsString());
      return;
    }
    key_wait_id_ = context().token_keys().await_key([this, user](ErrorId error) {
      if (error != ErrorId::kNone) return fail(error);
      answer_with_token(user);
    });
  }

  Login login_;
  Logins::WaitId password_wait_id_ = 0;
  TokenKeys::WaitId key_wait_id_ = 0;
};

// Serves a linearizable query about users and roles.
class AuthQueryCall final : public UnaryCall {
 public:
  using Query = void (AuthQueryCall::*)();
  AuthQueryCall(Context& context, net::ServerCall& wire, const Method& method, Query query)
      : UnaryCall(context, wire, method), query_(query) {}

  void respond_with_status() {
    etcdserverpb::AuthStatusResponse response;
    response.set_enabled(rules().enabled());
    response.set_authrevision(rules().state().revision);
    respond(response);
  }
  void list_users() {
    etcdserverpb::AuthUserListResponse response;
    for (const auto& [name, user] : rules().users()) response.add_users(name);
    respond(response);
  }
  void list_roles() {
    etcdserverpb::AuthRoleListResponse response;
    for (const auto& [name, role] : rules().roles()) response.add_roles(name);
    respond(response);
  }
  void respond_with_user() {
    etcdserverpb::AuthUserGetRequest request;
    if (!parse(saved_request(), request)) return;
    const access::Rights* const rights = rules().rights(request.name());
    if (rights == nullptr) return fail(ErrorId::kUserNotFound);
    etcdserverpb::AuthUserGetResponse response;
    for (const std::string& role : rights->roles) response.add_roles(role);
    respond(response);
  }
  void respond_with_role() {
    etcdserverpb::AuthRoleGetRequest request;
    if (!parse(saved_request(), request)) return;
    const access::Role* const role = rules().role(request.role());
    etcdserverpb::AuthRoleGetResponse response;
    // These built-in roles have no permission for any key.
    if (role == nullptr && (request.role() == access::kMonitor || request.role() == access::kBackup))
      return respond(response);
    if (role == nullptr) return fail(ErrorId::kRoleNotFound);
    const std::vector<access::Permission> everything = {
        {.type = access::Permission::Type::kReadWrite, .range_end = std::string(1, '\0')}};
    for (const access::Permission& permission : request.role() == access::kRoot ? everything : role->permissions) {
      authpb::Permission& permission_message = *response.add_perm();
      permission_message.set_permtype(static_cast<authpb::Permission::Type>(permission.type));
      permission_message.set_key(permission.key);
      permission_message.set_range_end(permission.range_end);
    }
    respond(response);
  }

  void explain_access() {
    v1::ExplainAccess request;
    if (!parse(saved_request(), request)) return;
    const access::Rights* const rights = rules().rights(request.user());
    if (rights == nullptr) return fail(ErrorId::kUserNotFound);
    const KeyRange range = KeyRange::of(request.key(), request.range_end());
    access::Check check(context().keyspace().tables(), rights);
    if (request.read()) check.require_read(range);
    if (request.write()) check.require_write(range);
    v1::AccessExplanation explanation;
    explanation.set_allowed(check.allows());
    explanation.set_enabled(rules().enabled());
    explanation.set_root(rights->is_root);
    explanation.set_no_password(rules().user(request.user())->no_password);
    for (const std::string& role : rights->roles) {
      const bool is_built_in = role == access::kRoot || (role == access::kMonitor && rights->is_monitor) ||
                               (role == access::kBackup && rights->is_backup);
      if (!is_built_in) add_overlapping_permissions(role, range, explanation);
    }
    answer(explanation.SerializeAsString());
  }
  void add_overlapping_permissions(const std::string& role, const KeyRange& range, v1::AccessExplanation& explanation) {
    for (const access::Permission& permission : rules().role(role)->permissions) {
      if (explanation.permissions_size() == static_cast<int>(access::kPermissionsPerRoleMax)) return;
      if (!range.contains(permission.key) && !permission.range().contains(range.begin)) continue;
      v1::RolePermission& permission_message = *explanation.add_permissions();
      permission_message.set_role(role);
      permission_message.set_key(permission.key);
      permission_message.set_range_end(permission.range_end);
      permission_message.set_read(permission.reads());
      permission_message.set_write(permission.writes());
    }
  }

 private:
  void on_request(ByteView) override { read(); }
  void on_state_readable() override { (this->*query_)(); }
  void respond(const google::protobuf::Message& response) {
    answer(context().response() + response.SerializeAsString());
  }

  const Query query_;
};

}  // namespace

constinit const Handler kAuthenticateHandler = make_call<AuthenticateCall>;
constinit const Handler kAuthStatusHandler = make_call<AuthQueryCall, &AuthQueryCall::respond_with_status>;
constinit const Handler kUserListHandler = make_call<AuthQueryCall, &AuthQueryCall::list_users>;
constinit const Handler kRoleListHandler = make_call<AuthQueryCall, &AuthQueryCall::list_roles>;
constinit const Handler kUserGetHandler = make_call<AuthQueryCall, &AuthQueryCall::respond_with_user>;
constinit const Handler kRoleGetHandler = make_call<AuthQueryCall, &AuthQueryCall::respond_with_role>;
constinit const Handler kAuthExplainHandler = make_call<AuthQueryCall, &AuthQueryCall::explain_access>;

}  // namespace conclave::api
