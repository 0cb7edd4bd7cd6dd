// Provokes each of etcd's errors and checks its code and exact text. These are not covered here:
//
// - Errors of access control are in access_test.cc, logins_test.cc and tests/server/access.
// - "invalid client api version" never occurs, because no client version is refused.
// - "cluster ID mismatch" occurs only between servers.
// - The errors about a downgrade in progress never occur, because no downgrade ever starts.
// - "watch canceled", "request canceled" and "server stopped" have no connected client to receive them.
// - "context deadline exceeded" comes from the client, or from the JSON API (json_test.cc).
// - "corrupt cluster" is in alarms_test.cc. A server that detects divergence itself exits instead.
// - The variants of "request timed out" that name a cause are all reported with the plain text.
#include <set>

#include "api/testing/cluster.h"
#include "api/testing/requests.h"
#include "base/node_id.h"
#include "conclave/v1/cluster.pb.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;

struct Row {
  std::string method;   // a full path, or a name relative to etcdserverpb
  std::string request;  // in protobuf's text format
  std::string outcome;
};

std::string repeat(const std::string& text, int times) {
  std::string all;
  for (int i = 0; i < times; ++i) all += text;
  return all;
}

// Encodes a request for the method from protobuf's text format.
std::string encode(const std::string& path, const std::string& text) {
  return testing::encode_request(path, text);
}

// Starts with keys a and b written at revisions 2 to 4, history compacted at revision 3, and lease 7.
class ErrorsTest : public ::testing::Test {
 protected:
  ErrorsTest() {
    cluster_.elect();
    cluster_.put("a", "1");
    cluster_.put("a", "2");
    cluster_.put("b", "1");
    cluster_.grant(600, 7);
    EXPECT_EQ(outcome("KV/Compact", "revision: 3"), "OK");
  }
  std::string outcome(const std::string& method, const std::string& request) {
    const std::string path = method.front() == '/' ? method : "/etcdserverpb." + method;
    auto call = cluster_.open(path);
    call->send_request(encode(path, request));
    call->half_close();
    cluster_.advance(3s);
    return call->outcome();
  }
  Cluster cluster_;
};

TEST_F(ErrorsTest, OfUsersAndRolesThatExist) {
  const Row rows[] = {
      {"Auth/UserAdd", "name: 'root' password: 'p'", "OK"},
      {"Auth/UserAdd", "name: 'root' password: 'p'", "9 etcdserver: user name already exists"},
      {"Auth/AuthEnable", "", "9 etcdserver: root user does not have root role"},
      {"Auth/RoleAdd", "name: 'web'", "OK"},
      {"Auth/RoleAdd", "name: 'web'", "9 etcdserver: role name already exists"},
      {"Auth/RoleAdd", "name: '" + std::string(257, 'r') + "'", "3 the name of a user or role has at most 256 bytes"},
      {"Auth/UserRevokeRole", "name: 'root' role: 'web'", "9 etcdserver: role is not granted to the user"},
      {"Auth/RoleRevokePermission", "role: 'web' key: 'a'", "9 etcdserver: permission is not granted to the role"},
      {"Auth/RoleGrantPermission", "name: 'web' perm { key: 'b' range_end: 'a' }",
       "3 etcdserver: invalid auth management"},
  };
  for (const Row& row : rows) EXPECT_EQ(outcome(row.method, row.request), row.outcome) << row.method;
}

TEST_F(ErrorsTest, EachOfTheTable) {
  const std::string put = "request_put { key: 'k' }";
  const std::vector<Row> rows = {
      // These fail with the code InvalidArgument.
      {"KV/Put", "", "3 etcdserver: key is not provided"},
      {"KV/Range", "", "3 etcdserver: key is not provided"},
      {"KV/DeleteRange", "range_end: 'x'", "3 etcdserver: key is not provided"},
      {"KV/Txn", "compare { }", "3 etcdserver: key is not provided"},
      {"KV/Txn", "failure { request_txn { success { request_range { } } } }", "3 etcdserver: key is not provided"},
      {"/v3lockpb.Lock/Unlock", "", "3 etcdserver: key is not provided"},
      {"KV/Put", "key: 'none' ignore_value: true", "3 etcdserver: key not found"},
      {"KV/Put", "key: 'none' ignore_lease: true", "3 etcdserver: key not found"},
      {"KV/Txn", "success { }", "3 etcdserver: key not found"},
      {"KV/Put", "key: 'a' value: 'x' ignore_value: true", "3 etcdserver: value is provided"},
      {"KV/Put", "key: 'a' lease: 7 ignore_lease: true", "3 etcdserver: lease is provided"},
      {"KV/Txn", repeat("success { request_range { key: 'a' } }", 129),
       "3 etcdserver: too many operations in txn request"},
      {"KV/Txn", repeat("compare { key: 'a' }", 129), "3 etcdserver: too many operations in txn request"},
      {"KV/Txn", "success { " + put + " } success { " + put + " }", "3 etcdserver: duplicate key given in txn request"},
      {"KV/Txn", "success { " + put + " } success { request_delete_range { key: 'a' range_end: 'z' } }",
       "3 etcdserver: duplicate key given in txn request"},
      {"KV/Range", "key: 'a' sort_order: 9", "3 etcdserver: invalid sort option"},
      {"KV/Range", "key: 'a' sort_target: 9", "3 etcdserver: invalid sort option"},
      {"KV/Put", "key: 'a' value: '" + std::string(1'600'000, 'v') + "'", "3 etcdserver: request is too large"},
      {"Auth/UserAdd", "", "3 etcdserver: user name is empty"},
      {"Auth/RoleAdd", "", "3 etcdserver: role name is empty"},
      {"Auth/RoleGrantPermission", "name: 'r'", "3 etcdserver: permission not given"},
      {"Cluster/MemberAdd", "", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", "peerURLs: 'n4:2380'", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", "peerURLs: 'http://n4'", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", "peerURLs: 'http://:2380'", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", "peerURLs: 'http://n4:2380/'", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", "peerURLs: 'http://n4:70000'", "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberAdd", repeat("peerURLs: 'http://n4:2380' ", 17), "3 etcdserver: given member URLs are invalid"},
      {"Cluster/MemberUpdate", "ID: 1", "3 etcdserver: given member URLs are invalid"},
      {"/conclave.v1.Cluster/AddMember", "name: 'n4' address: 'n4'", "3 etcdserver: given member URLs are invalid"},
      {"/conclave.v1.Cluster/AddMember", "name: 'n 4' address: 'n4:2380'", "3 not a name that a server can have"},
      {"Maintenance/Downgrade", "version: ''", "3 etcdserver: wrong downgrade target version format"},
      {"Maintenance/Downgrade", "version: '3.'", "3 etcdserver: wrong downgrade target version format"},
      {"Maintenance/Downgrade", "version: '3.5.0.1'", "3 etcdserver: wrong downgrade target version format"},
      {"Maintenance/Downgrade", "version: '3.4.0'", "3 etcdserver: invalid downgrade target version"},
      {"Maintenance/Downgrade", "action: ENABLE version: '2.5'", "3 etcdserver: invalid downgrade target version"},
      {"Maintenance/Downgrade", "version: '3.5'", "OK"},
      {"Maintenance/Downgrade", "action: ENABLE version: '3.5'", "12 downgrades are not supported"},
      // These fail with the code OutOfRange.
      {"KV/Range", "key: 'a' revision: 2", "11 etcdserver: mvcc: required revision has been compacted"},
      {"KV/Compact", "revision: 3", "11 etcdserver: mvcc: required revision has been compacted"},
      {"KV/Txn", "success { request_range { key: 'a' revision: 2 } }",
       "11 etcdserver: mvcc: required revision has been compacted"},
      {"Maintenance/HashKV", "revision: 2", "11 etcdserver: mvcc: required revision has been compacted"},
      {"KV/Range", "key: 'a' revision: 99", "11 etcdserver: mvcc: required revision is a future revision"},
      {"KV/Compact", "revision: 99", "11 etcdserver: mvcc: required revision is a future revision"},
      {"KV/Txn", "success { request_range { key: 'a' revision: 99 } }",
       "11 etcdserver: mvcc: required revision is a future revision"},
      {"Maintenance/HashKV", "revision: 99", "11 etcdserver: mvcc: required revision is a future revision"},
      {"Lease/LeaseGrant", "TTL: 9000000001", "11 etcdserver: too large lease TTL"},
      // These fail with the code NotFound.
      {"KV/Put", "key: 'a' lease: 99", "5 etcdserver: requested lease not found"},
      {"Lease/LeaseRevoke", "ID: 99", "5 etcdserver: requested lease not found"},
      {"/v3electionpb.Election/Campaign", "name: 'e' lease: 99", "5 etcdserver: requested lease not found"},
      {"Cluster/MemberRemove", "ID: 99", "5 etcdserver: member not found"},
      {"Cluster/MemberRemove", "", "5 etcdserver: member not found"},
      {"Cluster/MemberPromote", "ID: 99", "5 etcdserver: member not found"},
      {"Cluster/MemberUpdate", "ID: 99 peerURLs: 'http://n9:1'", "5 etcdserver: member not found"},
      {"Cluster/MemberUpdate", "ID: 99", "5 etcdserver: member not found"},
      {"/conclave.v1.Cluster/ReplaceMember", "old_id: 99 name: 'n4' address: 'n4:2380'",
       "5 etcdserver: member not found"},
      {"/conclave.v1.Cluster/ReplaceMember", "name: 'n4' address: 'n4:2380'", "5 etcdserver: member not found"},
      // These fail with the code FailedPrecondition.
      {"Cluster/MemberAdd", "peerURLs: 'http://n4:2380' peerURLs: 'http://n1:2380'",
       "9 etcdserver: Peer URLs already exists"},
      {"/conclave.v1.Cluster/AddMember", "name: 'n1' address: 'n4:2380'", "9 etcdserver: member ID already exist"},
      {"Cluster/MemberPromote", "ID: 1", "9 etcdserver: can only promote a learner member"},
      {"Cluster/MemberRemove", "ID: 1", "9 etcdserver: re-configuration failed due to not enough started members"},
      {"/conclave.v1.Cluster/ReplaceMember", "old_id: 1 name: 'n4' address: 'n4:2380'",
       "9 etcdserver: re-configuration failed due to not enough started members"},
      {"Lease/LeaseGrant", "TTL: 10 ID: 7", "9 etcdserver: lease already exists"},
      {"Maintenance/MoveLeader", "targetID: 99", "9 etcdserver: bad leader transferee"},
      {"Maintenance/Downgrade", "action: CANCEL", "9 etcdserver: no inflight downgrade job"},
      {"Auth/AuthEnable", "", "9 etcdserver: root user does not exist"},
      {"Auth/Authenticate", "name: 'u' password: 'p'", "9 etcdserver: authentication is not enabled"},
      {"Auth/UserGet", "name: 'u'", "9 etcdserver: user name not found"},
      {"Auth/UserDelete", "name: 'u'", "9 etcdserver: user name not found"},
      {"Auth/UserChangePassword", "name: 'u'", "9 etcdserver: user name not found"},
      {"Auth/UserGrantRole", "user: 'u' role: 'r'", "9 etcdserver: user name not found"},
      {"Auth/UserRevokeRole", "name: 'u' role: 'r'", "9 etcdserver: user name not found"},
      {"Auth/RoleGet", "role: 'r'", "9 etcdserver: role name not found"},
      {"Auth/RoleDelete", "role: 'r'", "9 etcdserver: role name not found"},
      {"Auth/RoleGrantPermission", "name: 'r' perm { key: 'a' }", "9 etcdserver: role name not found"},
      {"Auth/RoleRevokePermission", "role: 'r'", "9 etcdserver: role name not found"},
      {"Auth/AuthStatus", "", "OK"},
      {"Auth/AuthDisable", "", "OK"},
      {"Auth/UserList", "", "OK"},
      {"Auth/RoleList", "", "OK"},
      // These errors are not in etcd's error table, but its clients match their texts.
      {"/v3lockpb.Lock/Lock", "name: 'l' lease: 99", "5 etcdserver: requested lease not found"},
      {"/v3electionpb.Election/Leader", "name: 'nobody'", "2 election: no leader"},
      {"/v3electionpb.Election/Proclaim", "leader { name: 'e' key: 'e/1' rev: 1 lease: 7 }", "2 election: not leader"},
      {"/v3electionpb.Election/Proclaim", "", "2 \"leader\" field must be provided"},
      {"/v3electionpb.Election/Resign", "", "2 \"leader\" field must be provided"},
  };
  const Revision before = cluster_.keyspace().revision();
  const size_t records = cluster_.keyspace().tables().records().size();
  for (const Row& row : rows) {
    EXPECT_EQ(outcome(row.method, row.request), row.outcome) << row.method << " " << row.request.substr(0, 200);
  }
  EXPECT_EQ(cluster_.keyspace().revision(), before) << "what was refused did nothing";
  EXPECT_EQ(cluster_.keyspace().tables().records().size(), records)
      << "nor is there a record of who did not become a member";
}

TEST_F(ErrorsTest, OfALearner) {
  Cluster two(Cluster::Options{.servers = 2, .has_learner = true});
  two.elect();
  two.put("a", "1");
  two.advance(500ms);
  auto outcome_at = [&](const std::string& path, const std::string& request) {
    auto call = two.open(path, 2);
    call->send_request(encode(path, request));
    call->half_close();
    two.advance(3s);
    return call->outcome();
  };
  const std::string unsupported = "9 etcdserver: rpc not supported for learner";
  EXPECT_EQ(outcome_at("/etcdserverpb.KV/Range", "key: 'a' serializable: true"), "OK");
  EXPECT_EQ(outcome_at("/etcdserverpb.KV/Range", "key: 'a'"), unsupported);
  EXPECT_EQ(outcome_at("/etcdserverpb.KV/Put", "key: 'a'"), unsupported);
  EXPECT_EQ(outcome_at("/etcdserverpb.Watch/Watch", "create_request { key: 'a' }"), unsupported);
  EXPECT_EQ(outcome_at("/etcdserverpb.Cluster/MemberList", ""), unsupported);
  EXPECT_EQ(outcome_at("/etcdserverpb.Maintenance/Status", ""), "OK");
}

TEST_F(ErrorsTest, WithoutALeader) {
  Cluster three(Cluster::Options{.servers = 3});
  three.elect();
  const uint64_t follower = three.follower();
  auto outcome_at = [&](const std::string& path, const std::string& request, bool hasleader) {
    std::map<std::string, std::string> headers;
    if (hasleader) headers["hasleader"] = "true";
    auto call = three.open(path, follower, headers);
    call->send_request(encode(path, request));
    three.advance(10s);
    return call->outcome();
  };
  EXPECT_EQ(outcome_at("/etcdserverpb.Maintenance/MoveLeader", "targetID: 1", false), "9 etcdserver: not leader");
  three.server(follower).is_partitioned = true;
  three.advance(5s);
  EXPECT_EQ(outcome_at("/etcdserverpb.KV/Put", "key: 'a'", true), "14 etcdserver: no leader");
  EXPECT_EQ(outcome_at("/etcdserverpb.Watch/Watch", "create_request { key: 'a' }", true), "14 etcdserver: no leader");
  EXPECT_EQ(outcome_at("/etcdserverpb.KV/Put", "key: 'a'", false), "14 etcdserver: no leader");
  // A partitioned leader accepts the write and cannot know its outcome.
  const uint64_t leader = three.leader();
  three.server(leader).is_partitioned = true;
  auto call = three.open("/etcdserverpb.KV/Put", leader);
  call->send_request(encode("/etcdserverpb.KV/Put", "key: 'a'"));
  three.advance(10s);
  EXPECT_EQ(call->outcome(), "14 etcdserver: request timed out");
}

TEST_F(ErrorsTest, OfMembersThatAreNotReady) {
  Cluster three(Cluster::Options{.servers = 3});
  const uint64_t leader = three.elect();
  auto outcome_at_leader = [&](const std::string& path, const std::string& request) {
    auto call = three.open(path, leader);
    call->send_request(encode(path, request));
    call->half_close();
    three.advance(3s);
    return call->outcome();
  };
  EXPECT_EQ(outcome_at_leader("/conclave.v1.Cluster/AddMember", "name: 'n4' address: 'n4:2380' learner: true"), "OK");
  EXPECT_EQ(
      outcome_at_leader("/etcdserverpb.Cluster/MemberPromote", "ID: " + std::to_string(node_id_of("n4:2380").value())),
      "9 etcdserver: can only promote a learner member which is in sync with leader");
  EXPECT_EQ(outcome_at_leader("/etcdserverpb.Cluster/MemberAdd", "peerURLs: 'http://n5:2380' isLearner: true"),
            "9 etcdserver: too many learner members in cluster");
  const uint64_t away = leader == 3 ? 2 : 3;
  three.server(away).is_partitioned = true;
  three.advance(3s);
  EXPECT_EQ(outcome_at_leader("/etcdserverpb.Cluster/MemberRemove", "ID: " + std::to_string(6 - leader - away)),
            "14 etcdserver: unhealthy cluster");
}

TEST_F(ErrorsTest, OfAFullDisk) {
  cluster_.server().replica->on_storage(cluster_.clock.instant, node::LogStateChanged{.is_full = true});
  EXPECT_EQ(outcome("KV/Put", "key: 'a'"), "8 the leader's disk is full; nothing was done");
  EXPECT_EQ(outcome("KV/Range", "key: 'a'"), "OK");
  cluster_.server().replica->on_storage(cluster_.clock.instant, node::LogStateChanged{.is_full = false});
  EXPECT_EQ(outcome("KV/Put", "key: 'a'"), "OK");
}

TEST_F(ErrorsTest, OfAStateThatIsReplaced) {
  const std::string path = "/etcdserverpb.Watch/Watch";
  auto watch = cluster_.open(path);
  watch->send_request(encode(path, "create_request { key: 'a' }"));
  cluster_.settle();
  cluster_.service().before_state_replaced();
  EXPECT_EQ(watch->outcome(), "14 etcdserver: leader changed");
}

// A watcher's errors are reported in watch responses, and the stream stays open.
TEST_F(ErrorsTest, OfAWatcher) {
  const std::string path = "/etcdserverpb.Watch/Watch";
  auto watch = cluster_.open(path);
  auto answer_to = [&](const std::string& create) {
    watch->sent.clear();
    watch->send_request(encode(path, "create_request { " + create + " }"));
    cluster_.settle();
    return watch->answer<etcdserverpb::WatchResponse>(watch->sent.size() - 1);
  };
  EXPECT_FALSE(answer_to("key: 'a' watch_id: 7").canceled());
  for (const auto& [create, reason] : std::vector<std::pair<std::string, std::string>>{
           {"key: 'a' watch_id: 7", "mvcc: duplicate watch ID provided on the WatchStream"},
           {"key: 'b' range_end: 'a'", "mvcc: watcher range is empty"},
           {"key: 'a' start_revision: -1", "etcdserver: mvcc: required revision has been compacted"},
       }) {
    const auto refused = answer_to(create);
    EXPECT_TRUE(refused.created() && refused.canceled()) << create;
    EXPECT_EQ(refused.watch_id(), -1) << create;
    EXPECT_EQ(refused.cancel_reason(), reason) << create;
  }
  const auto ended = answer_to("key: 'a' start_revision: 2");
  EXPECT_TRUE(ended.canceled());
  EXPECT_EQ(ended.compact_revision(), 3);
  EXPECT_EQ(ended.cancel_reason(), "");
  EXPECT_FALSE(watch->ended());
}

TEST_F(ErrorsTest, TooManyRequests) {
  Cluster::Options options;
  options.replica.writes_pending_max = 2;
  Cluster cluster(options);
  cluster.elect();
  cluster.server().disk_stopped = true;
  std::vector<std::unique_ptr<testing::FakeCall>> calls;
  for (int i = 0; i < 3; ++i) {
    calls.push_back(cluster.open("/etcdserverpb.KV/Put"));
    calls.back()->send_request(encode("/etcdserverpb.KV/Put", "key: 'a'"));
  }
  EXPECT_EQ(calls[2]->outcome(), "8 etcdserver: too many requests");
  EXPECT_FALSE(calls[0]->ended());
  EXPECT_GE(calls[2]->status->retry_after, net::kRetryAfter / 2);
  EXPECT_LE(calls[2]->status->retry_after, 3 * net::kRetryAfter / 2);
  // Calls that are refused together get different retry delays.
  std::set<Duration> hints;
  for (int i = 0; i < 10; ++i) {
    auto call = cluster.open("/etcdserverpb.KV/Put");
    call->send_request(encode("/etcdserverpb.KV/Put", "key: 'a'"));
    hints.insert(call->status->retry_after);
  }
  EXPECT_GT(hints.size(), 5U);
}

// Errors that waiting does not cure have no retry delay.
TEST_F(ErrorsTest, OnlyOverloadHintsWhenToAskAgain) {
  Cluster cluster;
  cluster.elect();
  const auto refused = [&](const std::string& path, const std::string& text) {
    auto call = cluster.open(path);
    call->send_request(encode(path, text));
    cluster.settle();
    EXPECT_TRUE(call->ended() && !call->ok()) << path;
    return call->status->retry_after;
  };
  EXPECT_EQ(refused("/etcdserverpb.KV/Put", ""), Duration::zero());
  EXPECT_EQ(refused("/etcdserverpb.Lease/LeaseRevoke", "ID: 7"), Duration::zero());
}

}  // namespace
}  // namespace conclave::api
