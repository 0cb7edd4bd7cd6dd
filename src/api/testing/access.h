// For tests of access control: three servers with the users root, ann and bob, whose passwords are their names. ann may
// read and write below a/, and bob below b/. Access control is disabled until enable().
#pragma once

#include <map>
#include <memory>
#include <string>

#include <fmt/format.h>

#include "api/testing/cluster.h"
#include "api/testing/requests.h"

namespace conclave::api::testing {

inline const std::string kDenied = "7 etcdserver: permission denied";
inline const std::string kInvalidToken = "16 etcdserver: invalid auth token";

class AccessFixture : public ::testing::Test {
 protected:
  static constexpr std::string_view kRange = "/etcdserverpb.KV/Range";
  static constexpr std::string_view kPut = "/etcdserverpb.KV/Put";
  static constexpr std::string_view kWatch = "/etcdserverpb.Watch/Watch";
  static constexpr std::string_view kLeaseGrant = "/etcdserverpb.Lease/LeaseGrant";
  static constexpr std::string_view kLeaseRevoke = "/etcdserverpb.Lease/LeaseRevoke";
  static constexpr std::string_view kLeaseLeases = "/etcdserverpb.Lease/LeaseLeases";
  static constexpr std::string_view kStatus = "/etcdserverpb.Maintenance/Status";
  static constexpr std::string_view kAuthenticate = "/etcdserverpb.Auth/Authenticate";
  static constexpr std::string_view kUserAdd = "/etcdserverpb.Auth/UserAdd";
  static constexpr std::string_view kUserGet = "/etcdserverpb.Auth/UserGet";
  static constexpr std::string_view kUserDelete = "/etcdserverpb.Auth/UserDelete";
  static constexpr std::string_view kUserChangePassword = "/etcdserverpb.Auth/UserChangePassword";
  static constexpr std::string_view kUserGrantRole = "/etcdserverpb.Auth/UserGrantRole";
  static constexpr std::string_view kRoleAdd = "/etcdserverpb.Auth/RoleAdd";
  static constexpr std::string_view kRoleList = "/etcdserverpb.Auth/RoleList";
  static constexpr std::string_view kRoleDelete = "/etcdserverpb.Auth/RoleDelete";
  static constexpr std::string_view kRoleGrantPermission = "/etcdserverpb.Auth/RoleGrantPermission";
  static constexpr std::string_view kRoleRevokePermission = "/etcdserverpb.Auth/RoleRevokePermission";
  static constexpr std::string_view kAuthInit = "/conclave.v1.Auth/Init";
  static constexpr std::string_view kAuthSignOut = "/conclave.v1.Auth/SignOut";
  static constexpr std::string_view kLock = "/v3lockpb.Lock/Lock";
  static constexpr std::string_view kCampaign = "/v3electionpb.Election/Campaign";
  static constexpr std::string_view kObserve = "/v3electionpb.Election/Observe";
  static constexpr std::string_view kSessionsSession = "/conclave.v1.Sessions/Session";
  static constexpr std::string_view kSessionsOpen = "/conclave.v1.Sessions/Open";
  static constexpr std::string_view kSessionsKeepAlive = "/conclave.v1.Sessions/KeepAlive";
  static constexpr std::string_view kSessionsClose = "/conclave.v1.Sessions/Close";
  static constexpr std::string_view kSessionsEvents = "/conclave.v1.Sessions/Events";
  static constexpr std::string_view kLocksAcquire = "/conclave.v1.Locks/Acquire";
  static constexpr std::string_view kLocksRelease = "/conclave.v1.Locks/Release";
  static constexpr std::string_view kElectionsProclaim = "/conclave.v1.Elections/Proclaim";
  static constexpr std::string_view kElectionsTransfer = "/conclave.v1.Elections/Transfer";
  static constexpr std::string_view kElectionsObserve = "/conclave.v1.Elections/Observe";
  static constexpr std::string_view kGroupsUpdate = "/conclave.v1.Groups/Update";
  static constexpr std::string_view kGroupsWatch = "/conclave.v1.Groups/Watch";
  static constexpr std::string_view kPoolsServe = "/conclave.v1.Pools/Serve";
  static constexpr std::string_view kPoolsCreate = "/conclave.v1.Pools/Create";
  static constexpr std::string_view kQueuesConsume = "/conclave.v1.Queues/Consume";
  static constexpr std::string_view kQueuesCreate = "/conclave.v1.Queues/Create";
  static constexpr std::string_view kQueuesEnqueue = "/conclave.v1.Queues/Enqueue";
  static constexpr std::string_view kQueuesTake = "/conclave.v1.Queues/Take";

  explicit AccessFixture(const Cluster::Options& options = {.servers = 3})
      : cluster_(options), server_id_(cluster_.elect()) {
    for (const std::string user : {"ann", "bob"}) {
      call_expecting_ok("", kUserAdd, fmt::format("name: '{0}' password: '{0}'", user));
      call_expecting_ok("", kRoleAdd, fmt::format("name: '{}'", user));
      call_expecting_ok("", kUserGrantRole, fmt::format("user: '{0}' role: '{0}'", user));
      grant(user, user.substr(0, 1));
    }
  }
  void enable() {
    call_expecting_ok("", kAuthInit, "password: 'root'");
    for (const char* user : {"root", "ann", "bob"}) log_in(user);
  }
  std::unique_ptr<FakeCall> authenticate(const std::string& user, const std::string& password) {
    return call("", kAuthenticate, fmt::format("name: '{}' password: '{}'", user, password));
  }
  void log_in(const std::string& user) {
    tokens_[user] = authenticate(user, user)->answer<etcdserverpb::AuthenticateResponse>().token();
  }
  // These grant and revoke a permission on the keys below NAME/.
  void grant(const std::string& role, const std::string& name, const std::string& type = "READWRITE") {
    call_expecting_ok(
        "root", kRoleGrantPermission,
        fmt::format("name: '{0}' perm {{ permType: {2} key: '{1}/' range_end: '{1}0' }}", role, name, type));
  }
  void revoke(const std::string& role, const std::string& name) {
    call_expecting_ok("root", kRoleRevokePermission,
                      fmt::format("role: '{0}' key: '{1}/' range_end: '{1}0'", role, name));
  }

  // Sends the request to server server_id_ without running the event loop.
  std::unique_ptr<FakeCall> send(const std::string& user, std::string_view method, const std::string& request) {
    auto sent = cluster_.open(std::string(method), server_id_, {{"token", tokens_[user]}});
    sent->address = address_;
    sent->send_request(encode_request(method, request));
    return sent;
  }
  std::unique_ptr<FakeCall> call(const std::string& user, std::string_view method, const std::string& request) {
    auto sent = send(user, method, request);
    cluster_.advance(milliseconds(1));
    return sent;
  }
  std::string outcome(const std::string& user, std::string_view method, const std::string& request) {
    return call(user, method, request)->outcome();
  }
  void call_expecting_ok(const std::string& user, std::string_view method, const std::string& request) {
    EXPECT_EQ(outcome(user, method, request), "OK") << method << " " << request;
  }
  bool exists(const std::string& key) {
    return keyspace::KeyspaceView(cluster_.keyspace(cluster_.leader())).get(key).has_value();
  }

  Cluster cluster_;
  uint64_t server_id_;
  std::string address_ = "192.0.2.1:1000";
  std::map<std::string, std::string> tokens_;
};

}  // namespace conclave::api::testing
