#include "api/auth/auth_change.h"

#include <algorithm>
#include <optional>
#include <string>
#include <type_traits>

#include "access/change.h"
#include "access/passwords.h"
#include "api/auth/rules_change_call.h"
#include "api/call/logins.h"
#include "api/gate/connection_rights.h"
#include "base/assert.h"
#include "base/base64.h"
#include "conclave/v1/auth.pb.h"
#include "conclave/v1/session.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::api {
namespace {

namespace pb = etcdserverpb;
using access::Change;
using keyspace::ErrorId;

// Hashes the new password first, if there is one.
class AuthChangeCall : public RulesChangeCall {
 public:
  using RulesChangeCall::RulesChangeCall;

 protected:
  // Hashes the password in the background and then continues with the change.
  void hash_password(const std::string& password) {
    if (const ErrorId error = access::validate_password(password); error != ErrorId::kNone) return fail(error);
    if (password.empty()) return method().is_native() ? fail(ErrorId::kPasswordEmpty) : read();
    hash_wait_id_ = context().logins().hash(password, [this](const std::string& hash) {
      password_hash_ = hash;
      read();
    });
    if (!hash_wait_id_) fail(ErrorId::kTooManyRequests);
  }
  void accept_password_hash(const std::string& base64) {
    password_hash_ = from_base64(base64).value_or("");
    if (!access::is_password_hash(password_hash_)) return fail(ErrorId::kPasswordHashInvalid);
    read();
  }

  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthEnableRequest&) { return change.enable(); }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthDisableRequest&) { return change.disable(); }
  [[nodiscard]] ErrorId apply(Change& change, const v1::InitAuth&) { return change.initialise(new_user(false)); }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthUserAddRequest& request) {
    return change.add_user(request.name(), new_user(request.options().no_password()));
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthUserDeleteRequest& request) {
    return change.delete_user(request.name());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthUserChangePasswordRequest& request) {
    return change.sign_out(request.name(), password_hash_);
  }
  [[nodiscard]] ErrorId apply(Change& change, const v1::SignOutUser& request) {
    return change.sign_out(request.name());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthUserGrantRoleRequest& request) {
    return change.grant_role(request.user(), request.role());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthUserRevokeRoleRequest& request) {
    return change.revoke_role(request.name(), request.role());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthRoleAddRequest& request) {
    return change.add_role(request.name());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthRoleDeleteRequest& request) {
    return change.delete_role(request.role());
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthRoleGrantPermissionRequest& request) {
    if (!request.has_perm()) return ErrorId::kPermissionNotGiven;
    const authpb::Permission& asked = request.perm();
    if (!authpb::Permission::Type_IsValid(asked.permtype())) return ErrorId::kUnknownEnum;
    return change.grant_permission(request.name(), {.type = static_cast<access::Permission::Type>(asked.permtype()),
                                                    .key = asked.key(),
                                                    .range_end = asked.range_end()});
  }
  [[nodiscard]] ErrorId apply(Change& change, const pb::AuthRoleRevokePermissionRequest& request) {
    return change.revoke_permission(request.role(), request.key(), request.range_end());
  }

 private:
  void on_closed() final {
    if (hash_wait_id_) context().logins().cancel(*hash_wait_id_);
    RulesChangeCall::on_closed();
  }
  void succeed() final { answer(method().is_native() ? std::string() : context().response()); }

  [[nodiscard]] access::User new_user(bool no_password) {
    const auto random = load_le<access::UserId>(context().secure_random_bytes(sizeof(access::UserId)).data());
    return {.id = std::max(random, access::kAdminSocketUser + 1),
            .no_password = no_password,
            .password_hash = no_password ? "" : password_hash_};
  }

  std::string password_hash_;
  std::optional<Logins::WaitId> hash_wait_id_;
};

template <class Request>
class TypedAuthChangeCall final : public AuthChangeCall {
 public:
  using AuthChangeCall::AuthChangeCall;

 private:
  void on_request(ByteView message) override {
    if (!parse(message, request_)) return;
    if (std::is_same_v<Request, pb::AuthDisableRequest> && needs_login()) {
      return fail(keyspace::GrpcCode::kFailedPrecondition,
                  "without access control this server would refuse all clients like this one, which has no "
                  "certificate of --client-ca. Give the clients such certificates first, or start the servers with "
                  "--allow-anonymous instead of --client-ca to let everybody read and write");
    }
    if (std::is_same_v<Request, pb::AuthDisableRequest> && would_shut_out_workloads()) {
      return fail(keyspace::GrpcCode::kFailedPrecondition,
                  "without access control this server would refuse all workloads, and some users are workloads. To "
                  "disable it all the same, add `--endpoints unix:DATA_DIRECTORY/admin` on a server's machine");
    }
    if constexpr (requires { request_.hashedpassword(); }) {
      if (request_.password().empty() && !request_.hashedpassword().empty())
        return accept_password_hash(request_.hashedpassword());
    }
    if constexpr (requires { request_.password(); }) {
      hash_password(request_.password());
    } else {
      read();
    }
  }
  [[nodiscard]] bool would_shut_out_workloads() {
    return context().options().access.refuses_anonymous && rules().enabled() &&
           !is_on_admin_socket(wire().identity()) && !trust_domains_of_users(rules()).empty();
  }
  void plan(Change& change) override {
    if (const ErrorId error = apply(change, request_); error != ErrorId::kNone) fail(error);
  }

  Request request_;
};

}  // namespace

constinit const Handler kAuthEnableHandler = make_call<TypedAuthChangeCall<pb::AuthEnableRequest>>;
constinit const Handler kAuthDisableHandler = make_call<TypedAuthChangeCall<pb::AuthDisableRequest>>;
constinit const Handler kAuthInitHandler = make_call<TypedAuthChangeCall<v1::InitAuth>>;
constinit const Handler kAuthSignOutHandler = make_call<TypedAuthChangeCall<v1::SignOutUser>>;
constinit const Handler kUserAddHandler = make_call<TypedAuthChangeCall<pb::AuthUserAddRequest>>;
constinit const Handler kUserDeleteHandler = make_call<TypedAuthChangeCall<pb::AuthUserDeleteRequest>>;
constinit const Handler kUserChangePasswordHandler = make_call<TypedAuthChangeCall<pb::AuthUserChangePasswordRequest>>;
constinit const Handler kUserGrantRoleHandler = make_call<TypedAuthChangeCall<pb::AuthUserGrantRoleRequest>>;
constinit const Handler kUserRevokeRoleHandler = make_call<TypedAuthChangeCall<pb::AuthUserRevokeRoleRequest>>;
constinit const Handler kRoleAddHandler = make_call<TypedAuthChangeCall<pb::AuthRoleAddRequest>>;
constinit const Handler kRoleDeleteHandler = make_call<TypedAuthChangeCall<pb::AuthRoleDeleteRequest>>;
constinit const Handler kRoleGrantPermissionHandler =
    make_call<TypedAuthChangeCall<pb::AuthRoleGrantPermissionRequest>>;
constinit const Handler kRoleRevokePermissionHandler =
    make_call<TypedAuthChangeCall<pb::AuthRoleRevokePermissionRequest>>;

}  // namespace conclave::api
