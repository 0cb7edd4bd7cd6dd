// Access control over time: servers that lag, rules that change under calls and streams, and sessions. What each method
// needs is tested by tests/server/access.
#include "api/testing/access.h"

#include <algorithm>

#include "api/testing/sessions.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::kDenied;
using testing::kInvalidToken;

constexpr std::string_view kLeaseKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";

class AccessTest : public testing::AccessFixture {
 protected:
  // Sends the request to a follower that has missed `change`, and then lets the follower catch up.
  template <class Change>
  std::unique_ptr<testing::FakeCall> call_lagging_follower(Change change, const std::string& user,
                                                           std::string_view method, const std::string& request) {
    const uint64_t follower = cluster_.follower();
    cluster_.server(follower).is_partitioned = true;
    change();
    const uint64_t leader = std::exchange(server_id_, follower);
    auto asked = send(user, method, request);
    server_id_ = leader;
    cluster_.server(follower).is_partitioned = false;
    cluster_.advance(2s);
    return asked;
  }
  void open_session(const std::string& user, int64_t session) {
    call_expecting_ok(user, kSessionsOpen,
                      fmt::format("session: {} secret: '{}' ttl_ms: 60000", session, testing::secret_of(session)));
  }
  static std::string identity(int64_t session) {
    return fmt::format("session: {} secret: '{}' incarnation: 1", session, testing::secret_of(session));
  }
  std::string operation(int64_t session, const std::string& what) {
    return fmt::format("identity {{ {} sequence: {} }} {}", identity(session), ++sequence_, what);
  }
  std::string reason(const std::string& user, std::string_view method, const std::string& request) {
    const auto asked = call(user, method, request);
    return asked->ended() && !asked->ok() ? asked->status->reason : asked->outcome();
  }
  int64_t acquire(const std::string& user, int64_t session) {
    const auto held = call(user, kLocksAcquire, operation(session, "acquire { names: 'a' }"))->answer<v1::LocksHeld>();
    return held.claims().empty() ? 0 : held.claims(0).token();
  }
  std::string owner_of(const std::string& item) {
    const auto owner = keyspace::KeyspaceView(cluster_.keyspace(server_id_)).get("/.conclave/owned/" + item);
    return owner ? std::string(owner->value) : "nobody";
  }

  uint64_t sequence_ = 0;
};

TEST_F(AccessTest, AServerThatLagsAllowsNothingByARightThatIsGone) {
  enable();
  for (const auto& [method, request] :
       {std::pair(kPut, "key: 'a/1'"), {kRange, "key: 'a/1'"}, {kLock, "name: 'a'"}, {kCampaign, "name: 'a'"}}) {
    grant("ann", "a");
    const std::string told = call_lagging_follower([&] { revoke("ann", "a"); }, "ann", method, request)->outcome();
    EXPECT_TRUE(told.ends_with("permission denied")) << told;
  }
  EXPECT_EQ(cluster_.keyspace(server_id_).revision(), Revision(1));
}

TEST_F(AccessTest, AServerThatLagsDoesNotMissTheEnabling) {
  EXPECT_EQ(call_lagging_follower([&] { enable(); }, "", kPut, "key: 'a/1'")->outcome(),
            "3 etcdserver: user name is empty");
  EXPECT_FALSE(exists("a/1"));
}

TEST_F(AccessTest, AServerThatLagsRefusesNeitherANewTokenNorANewRight) {
  EXPECT_EQ(call_lagging_follower([&] { enable(); }, "ann", kPut, "key: 'a/1'")->outcome(), "OK");
  EXPECT_EQ(call_lagging_follower([&] { grant("ann", "c"); }, "ann", kPut, "key: 'c/1'")->outcome(), "OK");
  EXPECT_EQ(call_lagging_follower([&] { revoke("bob", "b"); }, "ann", kLock, "name: 'c/lock'")->outcome(), "OK");
}

// etcd's Go client gives its watch up after "no leader".
TEST_F(AccessTest, AWatchWithARightThatItsServerDoesNotKnowYetOutlastsAnElection) {
  const uint64_t follower = cluster_.follower();
  enable();
  cluster_.advance(500ms);
  cluster_.server(follower).is_partitioned = true;
  grant("ann", "c");
  for (int i = 0; i < 300 && cluster_.server(follower).service->role().leader.is_set(); ++i) cluster_.advance(10ms);
  ASSERT_FALSE(cluster_.server(follower).service->role().leader.is_set());
  const auto watch = cluster_.open(std::string(kWatch), follower, {{"token", tokens_["ann"]}, {"hasleader", "true"}});
  watch->send_request(testing::encode_request(kWatch, "create_request { key: 'c/1' }"));
  cluster_.server(follower).is_partitioned = false;
  cluster_.advance(2s);
  EXPECT_EQ(watch->outcome(), "open");
  EXPECT_EQ(watch->answer<etcdserverpb::WatchResponse>().cancel_reason(), "");
}

TEST_F(AccessTest, AServerThatLagsClosesASessionAcrossTheEnabling) {
  open_session("", 5);
  EXPECT_EQ(call_lagging_follower([&] { enable(); }, "", kSessionsClose, identity(5))->outcome(), "OK");
  EXPECT_EQ(cluster_.keyspace(server_id_).session(SessionId(5)), nullptr);
}

TEST_F(AccessTest, ALeaseThatGainedAnotherUsersKeyIsNotRevoked) {
  enable();
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  EXPECT_EQ(call_lagging_follower([&] { call_expecting_ok("bob", kPut, "key: 'b/1' lease: 7"); }, "ann", kLeaseRevoke,
                                  "ID: 7")
                ->outcome(),
            kDenied);
  EXPECT_TRUE(exists("b/1"));
}

TEST_F(AccessTest, ConcurrentPutsOnOneLeaseInManyRangesAllSucceed) {
  enable();
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  const std::vector<std::string> names = {"c", "d", "e", "f", "g", "h"};
  for (const std::string& name : names) grant("ann", name);
  std::map<std::string, std::unique_ptr<testing::FakeCall>> puts;
  for (const std::string& name : names) puts[name] = send("ann", kPut, fmt::format("key: '{}/1' lease: 7", name));
  cluster_.settle();
  for (const auto& [name, put] : puts) EXPECT_EQ(put->outcome(), "OK") << name;
}

TEST_F(AccessTest, AWatchOutlivesAnotherUsersLoginButNotItsPermission) {
  enable();
  const auto watch = call("ann", kWatch, "create_request { key: 'b/1' }");
  EXPECT_EQ(watch->answer<etcdserverpb::WatchResponse>().cancel_reason(),
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  watch->send_request(testing::encode_request(kWatch, "create_request { key: 'a/1' }"));
  call_expecting_ok("root", kAuthSignOut, "name: 'bob'");
  EXPECT_EQ(outcome("bob", kPut, "key: 'b/1'"), kInvalidToken);
  call_expecting_ok("root", kPut, "key: 'a/1'");
  EXPECT_EQ(watch->answer<etcdserverpb::WatchResponse>(2).events_size(), 1);
  grant("ann", "a", "WRITE");
  call_expecting_ok("root", kPut, "key: 'a/1'");
  EXPECT_EQ(watch->outcome(), "14 etcdserver: leader changed");
  EXPECT_EQ(watch->sent.size(), 3U);
}

TEST_F(AccessTest, ARevokedLoginEndsItsStreamsAndGetsNoTask) {
  enable();
  call_expecting_ok("root", kQueuesCreate, "name: 'a/q' settings { open: true }");
  open_session("ann", 5);
  const auto take = call("ann", kQueuesTake, operation(5, "take { queues: 'a/q' }"));
  const auto streams =
      std::to_array({call("ann", kWatch, "create_request { key: 'a/1' }"), call("ann", kGroupsWatch, "group: 'a'"),
                     call("ann", kSessionsEvents, identity(5)),
                     call("ann", kSessionsSession, testing::SessionStream::open_request(6).ShortDebugString())});
  cluster_.advance(1s);
  for (const auto& stream : streams) EXPECT_EQ(stream->outcome(), "open") << stream->path();
  call_expecting_ok("root", kUserChangePassword, "name: 'ann' password: 'new'");
  for (const auto& stream : streams) EXPECT_EQ(stream->outcome(), "14 etcdserver: leader changed") << stream->path();
  call_expecting_ok("root", kPut, "key: 'a/q/1' value: 'confidential'");
  EXPECT_TRUE(take->outcome().starts_with("14 ") && take->sent.empty()) << take->outcome();
}

TEST_F(AccessTest, RenewalsOfALeaseOutliveTheirLoginButNotTheirRightOrUser) {
  enable();
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  call_expecting_ok("ann", kPut, "key: 'a/1' lease: 7");
  const auto renewals = call("ann", kLeaseKeepAlive, "ID: 7");
  const auto idle = call("ann", kLeaseKeepAlive, "ID: 7");
  const auto renew = [&] {
    renewals->send_request(testing::encode_request(kLeaseKeepAlive, "ID: 7"));
    cluster_.advance(1s);
  };
  call_expecting_ok("root", kAuthSignOut, "name: 'ann'");
  renew();
  call_expecting_ok("root", kUserChangePassword, "name: 'ann' password: 'new'");
  renew();
  ASSERT_EQ(renewals->outcome(), "open");
  EXPECT_EQ(renewals->answer<etcdserverpb::LeaseKeepAliveResponse>(2).ttl(), 60);
  EXPECT_EQ(outcome("ann", kLeaseKeepAlive, "ID: 7"), kInvalidToken) << "the old token opens no new stream";
  revoke("ann", "a");
  renew();
  EXPECT_EQ(renewals->outcome(), kDenied);
  EXPECT_EQ(idle->outcome(), "open");
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  EXPECT_TRUE(idle->ended());
}

TEST_F(AccessTest, ARevokedTokenOpensNoLastingRenewalsAtAServerThatLags) {
  enable();
  call_expecting_ok("ann", kLeaseGrant, "ID: 7 TTL: 60");
  cluster_.advance(1s);
  const auto sign_out = [&] { call_expecting_ok("root", kAuthSignOut, "name: 'ann'"); };
  EXPECT_TRUE(call_lagging_follower(sign_out, "ann", kLeaseKeepAlive, "ID: 7")->ended());
}

TEST_F(AccessTest, ASessionIsClosedWithItsSecretAloneWhichGivesNothingElse) {
  enable();
  for (const int64_t session : {5, 6, 7}) open_session("ann", session);
  (void)acquire("ann", 5);
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  int64_t session = 5;
  for (const char* caller : {"ann", "", "bob"}) {
    const std::string own = identity(session);
    EXPECT_NE(outcome(caller, kSessionsKeepAlive, "identity { " + own + " }"), "OK") << caller;
    EXPECT_TRUE(call(caller, kSessionsEvents, own)->ended()) << caller;
    EXPECT_NE(cluster_.keyspace(server_id_).session(SessionId(static_cast<uint64_t>(session))), nullptr);
    EXPECT_TRUE(call(caller, kSessionsClose, own)->answer<v1::SessionResponse>().has_closed()) << caller;
    EXPECT_EQ(cluster_.keyspace(server_id_).session(SessionId(static_cast<uint64_t>(session++))), nullptr);
  }
  EXPECT_FALSE(exists("a/5"));
}

TEST_F(AccessTest, ACloseWithoutTheSecretDoesNotShowThatTheSessionExists) {
  enable();
  open_session("ann", 5);
  const auto events = call("ann", kSessionsEvents, identity(5));
  const auto guess = [](int session) { return fmt::format("session: {} secret: 'a guess' incarnation: 9", session); };
  tokens_["forger"] = "no token";
  for (const char* caller : {"", "forger", "bob"}) {
    cluster_.audit.clear();
    EXPECT_EQ(outcome(caller, kSessionsClose, guess(5)), outcome(caller, kSessionsClose, guess(6))) << caller;
    EXPECT_EQ(cluster_.audit.size(), 1U) << caller;
  }
  EXPECT_EQ(reason("ann", kSessionsClose, guess(5)), "WRONG_SECRET");
  EXPECT_EQ(events->outcome(), "open") << "the later incarnation has taken nothing over";

  server_id_ = cluster_.follower();
  cluster_.advance(1s);
  cluster_.server(server_id_).is_partitioned = true;
  EXPECT_EQ(outcome("", kSessionsClose, guess(5)), "open") << "it waits for a read round, as for any other number";
}

TEST_F(AccessTest, AClaimThatASignOutOvertookSucceedsWhenItIsRepeated) {
  enable();
  open_session("ann", 5);
  for (const auto& [method, what] : {std::pair(kLocksAcquire, "acquire { names: 'a/lock' }"),
                                     {"/conclave.v1.Elections/Campaign", "campaign { name: 'a/election' }"}}) {
    const std::string request = operation(5, what);
    cluster_.advance(1s);
    const auto sign_out = [&] { call_expecting_ok("root", kAuthSignOut, "name: 'ann'"); };
    const std::string told = call_lagging_follower(sign_out, "ann", method, request)->outcome();
    EXPECT_TRUE(told.starts_with("16 UNAUTHENTICATED")) << told;
    log_in("ann");
    call_expecting_ok("ann", method, request);
  }
  EXPECT_TRUE(exists("a/lock/5"));
  EXPECT_TRUE(exists("a/election/5"));
}

TEST_F(AccessTest, ATokenThatGrowsOldEndsNoStream) {
  enable();
  const auto watch = call("ann", kWatch, "create_request { key: 'a/1' }");
  // This is the lease of the signing key.
  const LeaseId lease = cluster_.keyspace(server_id_).leases(LeaseId(INT64_MIN), 1).at(0).id;
  std::string expiry;
  keyspace::encode_expire({lease}, expiry);
  cluster_.server(server_id_)
      .replica->write(cluster_.clock.instant, uint64_t{UINT32_MAX} << 32U,
                      {.kind = keyspace::CommandKind::kLeaseExpire, .rules_version = keyspace::kAnyRulesVersion},
                      expiry);
  cluster_.advance(1s);
  ASSERT_EQ(outcome("ann", kPut, "key: 'a/1'"), kInvalidToken);
  log_in("root");
  revoke("bob", "b");
  EXPECT_EQ(watch->outcome(), "open");
}

TEST_F(AccessTest, ARevokedTokenOpensNoLastingStreamAtAServerThatLags) {
  enable();
  const auto sign_out = [&] { call_expecting_ok("root", kAuthSignOut, "name: 'ann'"); };
  EXPECT_TRUE(call_lagging_follower(sign_out, "ann", kWatch, "create_request { key: 'a/1' }")->ended());
}

TEST_F(AccessTest, ObserversHearNothingAfterTheyLostTheRight) {
  enable();
  const std::unique_ptr<testing::FakeCall> streams[] = {
      call("ann", kObserve, "name: 'a'"), call("ann", kElectionsObserve, "name: 'a'"),
      call("ann", kGroupsWatch, "group: 'a'"), call("ann", kSessionsSession, "observe { name: 'a' }")};
  for (const auto& stream : streams) EXPECT_EQ(stream->outcome(), "open");
  revoke("ann", "a");
  call_expecting_ok("root", kCampaign, "name: 'a' value: 'confidential'");
  cluster_.advance(1s);
  for (const auto& stream : streams) {
    EXPECT_TRUE(stream->ended()) << stream->path();
    for (const std::string& message : stream->sent) EXPECT_FALSE(message.contains("confidential")) << stream->path();
  }
}

TEST_F(AccessTest, ARoleOrUserThatIsAddedAgainInheritsNothing) {
  enable();
  call_expecting_ok("root", kRoleDelete, "role: 'ann'");
  call_expecting_ok("root", kRoleAdd, "name: 'ann'");
  grant("ann", "a");
  EXPECT_EQ(outcome("ann", kPut, "key: 'a/1'"), kDenied);
  EXPECT_EQ(call("ann", kUserGet, "name: 'ann'")->answer<etcdserverpb::AuthUserGetResponse>().roles_size(), 0);
  call_expecting_ok("root", kUserDelete, "name: 'bob'");
  call_expecting_ok("root", kUserAdd, "name: 'bob' password: 'bob'");
  EXPECT_EQ(outcome("bob", kStatus, ""), kInvalidToken);
}

TEST_F(AccessTest, ConcurrentChangesAreAllMade) {
  enable();
  std::map<int, std::unique_ptr<testing::FakeCall>> changes;
  for (int i = 0; i < 20; ++i) call_expecting_ok("root", kRoleAdd, fmt::format("name: 'r{}'", i));
  for (int i = 0; i < 20; ++i) changes[i] = send("root", kRoleDelete, fmt::format("role: 'r{}'", i));
  cluster_.settle();
  for (const auto& [i, change] : changes) EXPECT_EQ(change->outcome(), "OK") << i;
  EXPECT_EQ(call("root", kRoleList, "")->answer<etcdserverpb::AuthRoleListResponse>().roles_size(), 3);
}

TEST_F(AccessTest, ReservedKeysAreReadByThoseWhoMayReadWhatTheyAreAbout) {
  enable();
  call_expecting_ok("ann", kRange, "key: '/.conclave/pools/a'");
  call_expecting_ok("ann", kRange, "key: '/.conclave/owned/a/' range_end: '/.conclave/owned/a0'");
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
  call_expecting_ok("", kSessionsKeepAlive, keep);
  EXPECT_EQ(reason("", kLocksAcquire, operation(5, "acquire { names: 'a/2' }")), "UNAUTHENTICATED");
  EXPECT_EQ(outcome("ann", kLeaseRevoke, "ID: 5"), kDenied) << "she has not shown the secret";
  call_expecting_ok("ann", kSessionsKeepAlive, keep);
  EXPECT_EQ(reason("bob", kSessionsKeepAlive, keep), "PERMISSION_DENIED");
  EXPECT_TRUE(exists("a/5"));
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  call_expecting_ok("ann", kLocksRelease, operation(5, fmt::format("release {{ name: 'a' token: {} }}", token)));
  EXPECT_FALSE(exists("a/5"));
}

// When a client retries a refused request because the response was lost, the retry must not be reported as a success.
TEST_F(AccessTest, ARepeatOfWhatWasRefusedIsRefusedAgain) {
  enable();
  open_session("ann", 5);
  const std::pair<std::string_view, std::string> requests[] = {
      {kQueuesEnqueue, operation(5, "enqueue { queue: 'forbidden' task: 't' }")},
      {kQueuesConsume, operation(5, "consume { queues: 'forbidden' capacity: 1 }")},
      {kElectionsProclaim, operation(5, "proclaim { name: 'forbidden' token: 2 }")},
      {kElectionsTransfer, operation(5, "transfer { name: 'forbidden' token: 2 to: 6 }")},
      {kGroupsUpdate, operation(5, "update { group: 'forbidden' member: 'm' }")}};
  for (const auto& [method, request] : requests) {
    EXPECT_EQ(reason("ann", method, request), "PERMISSION_DENIED") << request;
    EXPECT_EQ(reason("ann", method, request), "PERMISSION_DENIED") << "repeated: " << request;
  }
  EXPECT_FALSE(exists("forbidden/t"));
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
  call_expecting_ok("bob", kPut, "key: 'b/5'");
  const auto stream = call("ann", kSessionsSession, testing::SessionStream::open_request(5).ShortDebugString());
  for (const char* request : {"sequence: 1 release { name: 'b' token: 2 }", "sequence: 2 resign { name: 'b' token: 2 }",
                              "sequence: 3 cancel { operation: 1 names: 'b' }"}) {
    stream->send_request(testing::encode_request(kSessionsSession, std::string("session: 5 ") + request));
    cluster_.settle();
    EXPECT_TRUE(exists("b/5")) << request;
  }
  EXPECT_TRUE(stream->answer<v1::SessionResponse>(3).has_cancelled());
}

TEST_F(AccessTest, TheSessionOfADeletedUserIsNotRenewed) {
  enable();
  const auto stream = call("ann", kSessionsSession, testing::SessionStream::open_request(5).ShortDebugString());
  call_expecting_ok("root", kUserDelete, "name: 'ann'");
  EXPECT_TRUE(stream->ended());
  EXPECT_EQ(reason("ann", kSessionsKeepAlive, "identity { " + identity(5) + " }"), "UNAUTHENTICATED");
}

TEST_F(AccessTest, AConsumerWithoutTheRightGetsNoTaskUntilItIsBack) {
  enable();
  call_expecting_ok("root", kQueuesCreate, "name: 'a' settings { open: true }");
  open_session("ann", 5);
  call_expecting_ok("ann", kQueuesConsume, operation(5, "consume { queues: 'a' capacity: 5 worker: 'w' }"));
  call_expecting_ok("root", kPut, "key: 'a/1' value: 'confidential'");
  revoke("ann", "a");
  call_expecting_ok("root", kPut, "key: 'a/2'");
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
  call_expecting_ok("ann", kPoolsCreate, "name: 'a'");
  call_expecting_ok("ann", kPut, "key: 'a/1'");
  open_session("ann", 5);
  call_expecting_ok("ann", kPoolsServe, operation(5, "serve { pool: 'a' worker: 'w' }"));
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/1"), "w");
  revoke("ann", "a");
  call_expecting_ok("root", kPut, "key: 'a/2'");
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/1"), "w -");
  EXPECT_EQ(owner_of("a/2"), "nobody");
}

TEST_F(AccessTest, AWorkerFromBeforeKeepsItsItemsAndGetsMoreOnceItHasAUser) {
  grant("ann", "a.workers", "WRITE");
  call_expecting_ok("", kPoolsCreate, "name: 'a'");
  call_expecting_ok("", kPut, "key: 'a/1'");
  open_session("", 5);
  call_expecting_ok("", kPoolsServe, operation(5, "serve { pool: 'a' worker: 'w' }"));
  cluster_.advance(1s);
  const auto events = call("", kSessionsEvents, identity(5));
  enable();
  EXPECT_TRUE(events->ended()) << "which makes its client log in";
  call_expecting_ok("root", kPut, "key: 'a/2'");
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/1"), "w");
  EXPECT_EQ(owner_of("a/2"), "nobody");
  const auto again = call("ann", kSessionsEvents, identity(5));
  cluster_.advance(1s);
  EXPECT_EQ(owner_of("a/2"), "w");
}

TEST_F(AccessTest, AWaiterWithoutTheRightLeavesTheQueueAndAHolderStays) {
  enable();
  open_session("ann", 5);
  open_session("ann", 6);
  open_session("root", 7);
  (void)acquire("ann", 5);
  const auto revoked = call("ann", kLocksAcquire, operation(6, "acquire { names: 'a' }"));
  const auto allowed = call("root", kLocksAcquire, operation(7, "acquire { names: 'a' }"));
  ASSERT_TRUE(exists("a/6"));
  revoke("ann", "a");
  cluster_.advance(1s);
  EXPECT_TRUE(exists("a/5"));
  EXPECT_FALSE(exists("a/6"));
  EXPECT_TRUE(exists("a/7"));
  EXPECT_TRUE(revoked->ended() && !revoked->ok());
}

TEST_F(AccessTest, ACandidateWithoutTheRightIsNotElected) {
  enable();
  open_session("root", 5);
  open_session("ann", 6);
  call_expecting_ok("root", "/conclave.v1.Elections/Campaign", operation(5, "campaign { name: 'a' }"));
  const auto revoked = call("ann", "/conclave.v1.Elections/Campaign", operation(6, "campaign { name: 'a' }"));
  ASSERT_FALSE(revoked->ended());
  revoke("ann", "a");
  call_expecting_ok("root", kLeaseRevoke, "ID: 5");
  cluster_.advance(1s);
  EXPECT_FALSE(exists("a/6"));
  EXPECT_TRUE(revoked->ended() && !revoked->ok());
}

TEST_F(AccessTest, AnEtcdWaiterWithoutTheRightIsRefusedWhenItsTurnComes) {
  enable();
  open_session("root", 5);
  (void)acquire("root", 5);
  call_expecting_ok("ann", "/etcdserverpb.Lease/LeaseGrant", "ID: 6 TTL: 60");
  const auto revoked = call("ann", "/v3lockpb.Lock/Lock", "name: 'a' lease: 6");
  ASSERT_TRUE(exists("a/6"));
  revoke("ann", "a");
  call_expecting_ok("root", kLeaseRevoke, "ID: 5");
  cluster_.advance(1s);
  EXPECT_TRUE(revoked->outcome().ends_with("permission denied")) << revoked->outcome();
  EXPECT_FALSE(exists("a/6"));
}

TEST_F(AccessTest, TheAuditTrailNamesChangesAndRefusalsButNoSecrets) {
  enable();
  cluster_.audit.clear();
  call_expecting_ok("root", kUserChangePassword, "name: 'bob' password: 'confidential'");
  call_expecting_ok("ann", kPut, "key: 'a/1' value: 'confidential'");
  EXPECT_EQ(outcome("ann", kPut, "key: 'b/1' value: 'confidential'"), kDenied);
  EXPECT_FALSE(authenticate("confidential", "ann")->ok());
  send("root", kRoleDelete, "role: 'bob'")->cancel();
  EXPECT_EQ(cluster_.audit, (std::vector<std::string>{"root|/etcdserverpb.Auth/UserChangePassword|name: \"bob\"|done",
                                                      "ann|/etcdserverpb.KV/Put|write b/1|denied",
                                                      "|/etcdserverpb.Auth/Authenticate||wrong_password",
                                                      "root|/etcdserverpb.Auth/RoleDelete|role: \"bob\"|unknown"}));
}

}  // namespace
}  // namespace conclave::api
