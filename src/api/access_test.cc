// Access control over time: servers that lag, rules that change under calls and streams, and sessions. What each method
// needs is tested by tests/access.
#include "api/testing/access.h"

#include <algorithm>

#include "api/testing/sessions.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::kDenied;
using testing::kInvalidToken;

class AccessTest : public testing::AccessFixture {
 protected:
  // Sends the request to a follower that has missed `change`, and then lets the follower catch up.
  template <class Change>
  std::unique_ptr<testing::FakeCall> ask_behind(Change change, const std::string& user, Method method,
                                                const std::string& request) {
    const uint64_t follower = cluster_.follower();
    cluster_.server(follower).cut_off = true;
    change();
    const uint64_t leader = std::exchange(at_, follower);
    auto asked = send(user, method, request);
    at_ = leader;
    cluster_.server(follower).cut_off = false;
    cluster_.advance(2s);
    return asked;
  }
  void open_session(const std::string& user, int64_t session) {
    must(user, kSessionsOpen,
         fmt::format("session: {} secret: '{}' ttl_ms: 60000", session, testing::secret_of(session)));
  }
  static std::string identity(int64_t session) {
    return fmt::format("session: {} secret: '{}' incarnation: 1", session, testing::secret_of(session));
  }
  std::string operation(int64_t session, const std::string& what) {
    return fmt::format("identity {{ {} sequence: {} }} {}", identity(session), ++sequence_, what);
  }
  std::string reason(const std::string& user, Method method, const std::string& request) {
    const auto asked = call(user, method, request);
    return asked->ended() && !asked->ok() ? asked->status->reason : asked->outcome();
  }
  int64_t acquire(const std::string& user, int64_t session) {
    const auto held = call(user, kLocksAcquire, operation(session, "acquire { names: 'a' }"))->answer<v1::LocksHeld>();
    return held.claims().empty() ? 0 : held.claims(0).token();
  }
  std::string owner_of(const std::string& item) {
    const auto owner = keyspace::KeyspaceView(cluster_.keyspace(at_)).get("/.conclave/owned/" + item);
    return owner ? std::string(owner->value) : "nobody";
  }

  uint64_t sequence_ = 0;
};

TEST_F(AccessTest, AServerThatLagsAllowsNothingByARightThatIsGone) {
  enable();
  for (const auto& [method, request] :
       {std::pair(kPut, "key: 'a/1'"), {kRange, "key: 'a/1'"}, {kLock, "name: 'a'"}, {kCampaign, "name: 'a'"}}) {
    grant("ann", "a");
    const std::string told = ask_behind([&] { revoke("ann", "a"); }, "ann", method, request)->outcome();
    EXPECT_TRUE(told.ends_with("permission denied")) << told;
  }
  EXPECT_EQ(cluster_.keyspace(at_).revision(), Revision(1));
}

TEST_F(AccessTest, AServerThatLagsDoesNotMissTheEnabling) {
  EXPECT_EQ(ask_behind([&] { enable(); }, "", kPut, "key: 'a/1'")->outcome(), "3 etcdserver: user name is empty");
  EXPECT_FALSE(exists("a/1"));
}

TEST_F(AccessTest, AServerThatLagsRefusesNeitherANewTokenNorANewRight) {
  EXPECT_EQ(ask_behind([&] { enable(); }, "ann", kPut, "key: 'a/1'")->outcome(), "OK");
  EXPECT_EQ(ask_behind([&] { grant("ann", "c"); }, "ann", kPut, "key: 'c/1'")->outcome(), "OK");
  EXPECT_EQ(ask_behind([&] { revoke("bob", "b"); }, "ann", kLock, "name: 'c/lock'")->outcome(), "OK");
}

TEST_F(AccessTest, AServerThatLagsClosesASessionAcrossTheEnabling) {
  open_session("", 5);
  EXPECT_EQ(ask_behind([&] { enable(); }, "", kSessionsClose, identity(5))->outcome(), "OK");
  EXPECT_EQ(cluster_.keyspace(at_).session(SessionId(5)), nullptr);
}

TEST_F(AccessTest, ALeaseThatGainedAnotherUsersKeyIsNotRevoked) {
  enable();
  must("ann", kLeaseGrant, "ID: 7 TTL: 60");
  EXPECT_EQ(ask_behind([&] { must("bob", kPut, "key: 'b/1' lease: 7"); }, "ann", kLeaseRevoke, "ID: 7")->outcome(),
            kDenied);
  EXPECT_TRUE(exists("b/1"));
}

TEST_F(AccessTest, ConcurrentPutsOnOneLeaseInManyRangesAllSucceed) {
  enable();
  must("ann", kLeaseGrant, "ID: 7 TTL: 60");
  const std::vector<std::string> names = {"c", "d", "e", "f", "g", "h"};
  for (const std::string& name : names) grant("ann", name);
  std::map<std::string, std::unique_ptr<testing::FakeCall>> puts;
  for (const std::string& name : names) puts[name] = send("ann", kPut, fmt::format("key: '{}/1' lease: 7", name));
  cluster_.settle();
  for (const auto& [name, put] : puts) EXPECT_EQ(put->outcome(), "OK") << name;
}

TEST_F(AccessTest, AWatchOutlivesItsTokenButNotItsPermission) {
  enable();
  const auto watch = call("ann", kWatch, "create_request { key: 'b/1' }");
  EXPECT_EQ(watch->answer<etcdserverpb::WatchResponse>().cancel_reason(),
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  watch->say(testing::encode_request(kWatch, "create_request { key: 'a/1' }"));
  must("root", kAuthSignOut, "name: 'ann'");
  EXPECT_EQ(outcome("ann", kPut, "key: 'a/1'"), kInvalidToken);
  must("root", kPut, "key: 'a/1'");
  EXPECT_EQ(watch->answer<etcdserverpb::WatchResponse>(2).events_size(), 1);
  grant("ann", "a", "WRITE");
  must("root", kPut, "key: 'a/1'");
  EXPECT_EQ(watch->outcome(), "14 etcdserver: leader changed");
  EXPECT_EQ(watch->sent.size(), 3U);
}

TEST_F(AccessTest, ARevokedTokenOpensNoLastingStreamAtAServerThatLags) {
  enable();
  const auto sign_out = [&] { must("root", kAuthSignOut, "name: 'ann'"); };
  EXPECT_TRUE(ask_behind(sign_out, "ann", kWatch, "create_request { key: 'a/1' }")->ended());
}

TEST_F(AccessTest, ObserversHearNothingAfterTheyLostTheRight) {
  enable();
  const std::unique_ptr<testing::FakeCall> streams[] = {
      call("ann", kObserve, "name: 'a'"), call("ann", kElectionsObserve, "name: 'a'"),
      call("ann", kGroupsWatch, "group: 'a'"), call("ann", kSessionsSession, "observe { name: 'a' }")};
  for (const auto& stream : streams) EXPECT_EQ(stream->outcome(), "open");
  revoke("ann", "a");
  must("root", kCampaign, "name: 'a' value: 'confidential'");
  cluster_.advance(1s);
  for (const auto& stream : streams) {
    EXPECT_TRUE(stream->ended()) << stream->path();
    for (const std::string& message : stream->sent) EXPECT_FALSE(message.contains("confidential")) << stream->path();
  }
}

TEST_F(AccessTest, ARoleOrUserThatIsAddedAgainInheritsNothing) {
  enable();
  must("root", kRoleDelete, "role: 'ann'");
  must("root", kRoleAdd, "name: 'ann'");
  grant("ann", "a");
  EXPECT_EQ(outcome("ann", kPut, "key: 'a/1'"), kDenied);
  EXPECT_EQ(call("ann", kUserGet, "name: 'ann'")->answer<etcdserverpb::AuthUserGetResponse>().roles_size(), 0);
  must("root", kUserDelete, "name: 'bob'");
  must("root", kUserAdd, "name: 'bob' password: 'bob'");
  EXPECT_EQ(outcome("bob", kStatus, ""), kInvalidToken);
}

TEST_F(AccessTest, ConcurrentChangesAreAllMade) {
  enable();
  std::map<int, std::unique_ptr<testing::FakeCall>> changes;
  for (int i = 0; i < 20; ++i) must("root", kRoleAdd, fmt::format("name: 'r{}'", i));
  for (int i = 0; i < 20; ++i) changes[i] = send("root", kRoleDelete, fmt::format("role: 'r{}'", i));
  cluster_.settle();
  for (const auto& [i, change] : changes) EXPECT_EQ(change->outcome(), "OK") << i;
  EXPECT_EQ(call("root", kRoleList, "")->answer<etcdserverpb::AuthRoleListResponse>().roles_size(), 3);
}

TEST_F(AccessTest, ReservedKeysAreReadByThoseWhoMayReadWhatTheyAreAbout) {
  enable();
  must("ann", kRange, "key: '/.conclave/pools/a'");
  must("ann", kRange, "key: '/.conclave/owned/a/' range_end: '/.conclave/owned/a0'");
  for (const char* range : {"key: '/.conclave/owned/b/1'", "key: '/.conclave/owned/a/' range_end: '\\0'",
                            "key: '/.conclave/owned/a/' range_end: '/.conclave/pools/a0'"}) {
    EXPECT_EQ(outcome("ann", kRange, range), kDenied) << range;
  }
}

TEST_F(AccessTest, ASessionFromBeforeKeepsItsLockAndBecomesItsFirstUsers) {
  open_session("", 5);
  const int64_t token = acquire("", 5);
  enable();
  const std::string keep = "identity { " + identity(5) + " }";
  must("", kSessionsKeepAlive, keep);
  EXPECT_EQ(reason("", kLocksAcquire, operation(5, "acquire { names: 'a/2' }")), "UNAUTHENTICATED");
  EXPECT_EQ(outcome("ann", kLeaseRevoke, "ID: 5"), kDenied) << "she has not shown the secret";
  must("ann", kSessionsKeepAlive, keep);
  EXPECT_EQ(reason("bob", kSessionsKeepAlive, keep), "PERMISSION_DENIED");
  EXPECT_TRUE(exists("a/5"));
  must("root", kUserDelete, "name: 'ann'");
  must("ann", kLocksRelease, operation(5, fmt::format("release {{ name: 'a' token: {} }}", token)));
  EXPECT_FALSE(exists("a/5"));
}

TEST_F(AccessTest, ARepeatOfWhatWasDoneSucceedsWithoutTheRight) {
  enable();
  open_session("ann", 5);
  const int64_t token = acquire("ann", 5);
  revoke("ann", "a");
  --sequence_;
  EXPECT_EQ(acquire("ann", 5), token);
}

TEST_F(AccessTest, GivingBackDeletesNoKeyThatIsNamedLikeAClaim) {
  enable();
  must("bob", kPut, "key: 'b/5'");
  const auto stream = call("ann", kSessionsSession, testing::SessionStream::open_request(5).ShortDebugString());
  for (const char* request : {"sequence: 1 release { name: 'b' token: 2 }", "sequence: 2 resign { name: 'b' token: 2 }",
                              "sequence: 3 cancel { operation: 1 names: 'b' }"}) {
    stream->say(testing::encode_request(kSessionsSession, std::string("session: 5 ") + request));
    cluster_.settle();
    EXPECT_TRUE(exists("b/5")) << request;
  }
  EXPECT_TRUE(stream->answer<v1::SessionResponse>(3).has_cancelled());
}

TEST_F(AccessTest, TheSessionOfADeletedUserIsNotRenewed) {
  enable();
  const auto stream = call("ann", kSessionsSession, testing::SessionStream::open_request(5).ShortDebugString());
  must("root", kUserDelete, "name: 'ann'");
  stream->say(testing::encode_request(kSessionsSession, "keep_alive { id: 1 }"));
  cluster_.settle();
  EXPECT_EQ(stream->answer<v1::SessionResponse>(1).kept().failed_size(), 1);
}

TEST_F(AccessTest, AConsumerWithoutTheRightGetsNoTaskUntilItIsBack) {
  enable();
  open_session("ann", 5);
  must("ann", kQueuesConsume, operation(5, "consume { queues: 'a' capacity: 5 worker: 'w' }"));
  must("root", kPut, "key: 'a/1' value: 'confidential'");
  revoke("ann", "a");
  must("root", kPut, "key: 'a/2'");
  EXPECT_EQ(owner_of("a/2"), "nobody");
  const auto items = call("ann", kSessionsEvents, identity(5))->answer<v1::SessionResponse>(1).items();
  ASSERT_EQ(items.yours_size(), 1);
  EXPECT_EQ(items.yours(0).value(), "");
  grant("ann", "a");
  EXPECT_EQ(owner_of("a/2"), "w");
}

TEST_F(AccessTest, ATakeIsRefusedHoweverShortItsWait) {
  enable();
  open_session("ann", 5);
  const auto take = send("ann", kQueuesTake, operation(5, "take { queues: 'b' up_to_ms: 1 }"));
  cluster_.clock.instant += 2ms;
  cluster_.settle();
  EXPECT_TRUE(take->outcome().starts_with("7 PERMISSION_DENIED")) << take->outcome();
}

TEST_F(AccessTest, AWorkerWithoutTheRightIsAskedForItsItems) {
  enable();
  grant("ann", "a.workers", "WRITE");
  must("ann", kPoolsCreate, "name: 'a'");
  must("ann", kPut, "key: 'a/1'");
  open_session("ann", 5);
  must("ann", kPoolsServe, operation(5, "serve { pool: 'a' worker: 'w' }"));
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/1"), "w");
  revoke("ann", "a");
  must("root", kPut, "key: 'a/2'");
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/1"), "w -");
  EXPECT_EQ(owner_of("a/2"), "nobody");
}

TEST_F(AccessTest, TheAuditTrailNamesChangesAndRefusalsButNoSecrets) {
  enable();
  cluster_.audit.clear();
  must("root", kUserChangePassword, "name: 'bob' password: 'confidential'");
  must("ann", kPut, "key: 'a/1' value: 'confidential'");
  EXPECT_EQ(outcome("ann", kPut, "key: 'b/1' value: 'confidential'"), kDenied);
  EXPECT_FALSE(authenticate("confidential", "ann")->ok());
  send("root", kRoleDelete, "role: 'bob'")->cancel();
  EXPECT_EQ(cluster_.audit, (std::vector<std::string>{"root|/etcdserverpb.Auth/UserChangePassword|name: \"bob\"|done",
                                                      "ann|/etcdserverpb.KV/Put|write b/1|denied",
                                                      "|/etcdserverpb.Auth/Authenticate||wrong_password",
                                                      "root|/etcdserverpb.Auth/RoleDelete|role: \"bob\"|unknown"}));
}

TEST(AccessLevel, NoUserIsAddedWhileAServerWouldNotCheck) {
  testing::Cluster cluster({.replica = {.feature_level_max = access::kAccessLevel - 1}});
  cluster.elect();
  const auto added = cluster.call("/etcdserverpb.Auth/UserAdd", testing::encode_request(Method::kUserAdd, "name: 'u'"));
  cluster.advance(3s);
  EXPECT_EQ(added->outcome(), "9 etcdserver: not capable");
}

}  // namespace
}  // namespace conclave::api
