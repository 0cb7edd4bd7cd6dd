// Tests locks and elections whose names have other keys below them, and breaks that end on evidence.
#include <memory>
#include <string>
#include <string_view>

#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include "api/testing/sessions.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

// Session 1 has a TTL of 5 s. Sessions 2 and 3 outlast every test.
class NamesTest : public ::testing::Test {
 protected:
  explicit NamesTest(uint64_t level = kFeatureLevelMax) : cluster({.replica = {.feature_level_max = level}}) {
    cluster.elect();
    stream = std::make_unique<testing::SessionStream>(cluster);
    for (const int64_t session : {1, 2, 3})
      stream->ask(testing::SessionStream::open_request(session, session == 1 ? 5000 : 500'000));
  }
  template <class Message>
  static Message parse(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return message;
  }
  // Returns the reason of the refusal, or nothing.
  std::string send(int64_t session, std::string_view operation) {
    stream->send_request(
        parse<v1::SessionRequest>(fmt::format("session: {} sequence: {} {}", session, ++sequence, operation)));
    std::string reason;
    for (const v1::SessionResponse& each : stream->take_responses()) reason += each.error().reason();
    return reason;
  }
  template <class Request>
  std::unique_ptr<testing::FakeCall> call(const std::string& method, const std::string& text) {
    return cluster.call("/conclave.v1." + method, parse<Request>(text));
  }
  std::string put(const std::string& text) {
    return cluster.call("/etcdserverpb.KV/Put", parse<etcdserverpb::PutRequest>(text))->outcome();
  }
  void erase(const std::string& key) {
    cluster.call("/etcdserverpb.KV/DeleteRange", parse<etcdserverpb::DeleteRangeRequest>("key: '" + key + "'"));
  }
  v1::LockClaim owner() {
    return call<v1::DescribeLock>("Locks/Describe", "name: 'a'")->answer<v1::LockDescription>().owner();
  }
  int64_t leader() { return call<v1::GetLeader>("Elections/Leader", "name: 'a'")->answer<v1::Leadership>().lease(); }
  std::string claim() { return fmt::format("name: 'a' token: {} ", owner().token()); }
  // Renews session 1 once a second, and returns how often that succeeded.
  int renew_for(int seconds) {
    int renewals = 0;
    for (int i = 0; i < seconds; ++i) {
      cluster.advance(990ms);
      stream->send_request(parse<v1::SessionRequest>("keep_alive { sessions: 1 }"));
      for (const v1::SessionResponse& each : stream->take_responses())
        renewals += each.has_kept() && each.kept().gone().empty() && each.kept().failed().empty() ? 1 : 0;
    }
    return renewals;
  }

  testing::Cluster cluster;
  std::unique_ptr<testing::SessionStream> stream;
  uint64_t sequence = 0;
};

TEST_F(NamesTest, OlderKeysNeitherHoldALockNorDefeatPriorities) {
  for (int i = 0; i < 4200; ++i) cluster.put(fmt::format("a/{}/2", i), "data", i % 2 == 0 ? 0 : 2);
  EXPECT_EQ(leader(), 0);
  ASSERT_EQ(send(1, "acquire { names: 'a' try: true }"), "");
  send(1, "release { " + claim() + "}");
  for (const int session : {1, 2, 3}) send(session, fmt::format("campaign {{ name: 'a' priority: {} }}", session));
  ASSERT_EQ(leader(), 1);
  send(1, "resign { " + claim() + "}");
  EXPECT_EQ(leader(), 3);
}

TEST_F(NamesTest, AGroupsNameIsRefusedAndItsMemberDoesNotLead) {
  send(1, "join { group: 'a' member: 'w' }");
  EXPECT_EQ(send(2, "campaign { name: 'a' }"), "NAME_TAKEN");
  EXPECT_EQ(send(2, "acquire { names: 'b' names: 'a' }"), "NAME_TAKEN");
  EXPECT_EQ(send(2, "acquire { names: 'a' try: true }"), "NAME_TAKEN");
  EXPECT_EQ(leader(), 0);
  EXPECT_EQ(send(2, "campaign { name: 'a/leader' }"), "");
}

TEST_F(NamesTest, DataThatBlocksALockIsListedAndNeverBroken) {
  cluster.grant(60, 0xabc);
  for (int version = 1; version <= 2; ++version) cluster.put("a/17", "an order", 0xabc);
  send(1, "acquire { names: 'a' }");
  const auto list = call<v1::ListLocks>("Locks/List", "only_waited_for: true")->answer<v1::LockList>();
  ASSERT_EQ(list.locks_size(), 1);
  EXPECT_EQ(list.locks(0).waiting(), 1);
  EXPECT_FALSE(owner().is_delayed());
  EXPECT_TRUE(call<v1::BreakLock>("Locks/Break", claim())->outcome().contains("NAME_TAKEN"));
  EXPECT_TRUE(
      call<v1::ForceReleaseLock>("Locks/ForceRelease", claim() + "now: true")->outcome().contains("NAME_TAKEN"));
  EXPECT_EQ(owner().key(), "a/17");
}

TEST_F(NamesTest, AnOlderKeyCannotDisplaceTheHolderByGettingALease) {
  cluster.put("a/config", "");
  send(1, "acquire { names: 'a' }");
  EXPECT_TRUE(put("key: 'a/config' lease: 2").contains("would displace the holder"));
  EXPECT_EQ(owner().key(), "a/1");
}

TEST_F(NamesTest, NorCanItGetBetweenTheHoldersOfASharedLock) {
  send(1, "acquire { names: 'a' at_once: 3 lock_delay_ms: 30000 }");
  cluster.put("a/config", "");
  send(2, "acquire { names: 'a' at_once: 3 }");
  const auto put_if_version_is = [this](int version) {
    const auto txn = parse<etcdserverpb::TxnRequest>(fmt::format(
        "compare {{ key: 'a/config' version: {} }} success {{ request_put {{ key: 'a/config' lease: 3 }} }}", version));
    return cluster.call("/etcdserverpb.KV/Txn", txn)->outcome();
  };
  EXPECT_EQ(put_if_version_is(0), "OK") << "a put that does not run displaces nobody";
  EXPECT_TRUE(put_if_version_is(1).contains("would displace the holder"));
  cluster.advance(7s);
  ASSERT_TRUE(owner().is_delayed());
  EXPECT_TRUE(put_if_version_is(1).contains("would displace the holder"));
}

TEST_F(NamesTest, APutCannotTakeAClaimOffItsLease) {
  for (const int session : {1, 2}) send(session, "acquire { names: 'a' lock_delay_ms: 30000 }");
  for (const char* request : {"key: 'a/1'", "key: 'a/1' lease: 3", "key: 'a/1' ignore_value: true", "key: 'a/2'"})
    EXPECT_TRUE(put(request).contains("is a claim")) << request;
  EXPECT_EQ(owner().lease(), 1);
  cluster.advance(7s);
  EXPECT_TRUE(put("key: 'a/1'").contains("is a claim"));
  EXPECT_EQ(send(3, "join { group: 'a' member: '1' }"), "NAME_TAKEN");
  EXPECT_TRUE(owner().is_delayed());
}

TEST_F(NamesTest, APutCannotChangeHowManyMayHold) {
  send(1, "acquire { names: 'a' at_once: 3 }");
  send(2, "acquire { names: 'a' }");
  EXPECT_TRUE(put("key: 'a/1' value: 'edited' lease: 1").contains("is a claim"));
  EXPECT_TRUE(put(R"(key: 'a/2' value: '\0003' ignore_lease: true)").contains("is a claim"));
  EXPECT_EQ(put("key: 'a/1' ignore_value: true lease: 1"), "OK");
}

TEST_F(NamesTest, AnEtcdClaimHoldsUntilItIsDeletedWhateverLeaseItHas) {
  cluster.grant(60, 8);
  for (const int lease : {7, -5}) {
    cluster.grant(60, lease);
    const std::string key = fmt::format("a/{}", lease);
    for (const int next : {lease, 8, 0, 0, lease, 0}) {
      ASSERT_EQ(put(fmt::format("key: '{}' value: 'leader' lease: {}", key, next)), "OK");
      EXPECT_EQ(send(2, "acquire { names: 'a' try: true }"), "WOULD_BLOCK") << next;
    }
    send(2, "acquire { names: 'a' }");
    EXPECT_EQ(owner().key(), key);
    erase(key);
    EXPECT_TRUE(stream->answer().has_granted());
    send(2, "release { " + claim() + "}");
    cluster.put(key, "now it is data");
    EXPECT_EQ(owner().key(), "");
  }
}

TEST_F(NamesTest, AnEtcdWaiterWithoutALeaseKeepsItsPlaceAndIsNotBroken) {
  cluster.grant(2, 7);
  send(2, "campaign { name: 'a' }");
  for (const int lease : {7, 0}) cluster.put("a/7", "candidate", lease);
  send(3, "campaign { name: 'a' }");
  send(2, "resign { " + claim() + "}");
  cluster.advance(4s);
  EXPECT_EQ(owner().key(), "a/7") << "its guard outlasts its old lease";
  EXPECT_EQ(owner().note(), "a put changed its lease");
  EXPECT_EQ(call<v1::ListLocks>("Locks/List", "only_waited_for: true")->answer<v1::LockList>().locks_size(), 1);
  EXPECT_TRUE(call<v1::ForceReleaseLock>("Locks/ForceRelease", claim())->outcome().contains("NAME_TAKEN"));
  EXPECT_TRUE(call<v1::BreakLock>("Locks/Break", claim())->outcome().contains("NAME_TAKEN"));
  erase("a/7");
  EXPECT_EQ(leader(), 3);
}

TEST_F(NamesTest, AClaimOnANewLeaseCanBeReleasedOnlyByForce) {
  for (const int lease : {7, 8}) {
    cluster.grant(60, lease);
    cluster.put("a/7", "leader", lease);
  }
  EXPECT_TRUE(call<v1::BreakLock>("Locks/Break", claim())->outcome().contains("NAME_TAKEN"));
  EXPECT_TRUE(call<v1::ForceReleaseLock>("Locks/ForceRelease", claim() + "now: true")->answer<v1::Released>().held());
  EXPECT_EQ(owner().key(), "");
}

TEST_F(NamesTest, AnEtcdClaimCannotBeMadeShared) {
  for (const int lease : {7, 8}) cluster.grant(60, lease);
  for (const int lease : {7, 8, 0}) {
    cluster.put("a/7", "leader", lease);
    EXPECT_TRUE(put(R"(key: 'a/7' value: '\0003' ignore_lease: true)").contains("is a claim")) << lease;
  }
}

TEST_F(NamesTest, EtcdsRecipeTakesAnExistingKeyForItsClaimOnlyIfItIsInLine) {
  for (const int lease : {7, 8}) cluster.grant(60, lease);
  const auto lock = [this] {
    return cluster.call("/v3lockpb.Lock/Lock", parse<v3lockpb::LockRequest>("name: 'a' lease: 7"))->outcome();
  };
  cluster.put("a/7", "saved after the release");
  EXPECT_TRUE(lock().contains("delete it first"));
  cluster.put("a/7", "", 8);
  EXPECT_EQ(lock(), "OK");
  cluster.put("a/7", "");
  EXPECT_EQ(send(2, "acquire { names: 'a' try: true }"), "WOULD_BLOCK");
  EXPECT_EQ(lock(), "OK");
}

TEST_F(NamesTest, APlainKeyInThePlaceOfAClaimStopsEveryRecipeButNoUpsert) {
  cluster.put("a/2", "saved after the release");
  EXPECT_EQ(send(2, "acquire { names: 'b' names: 'a' }"), "NAME_TAKEN");
  EXPECT_EQ(send(2, "campaign { name: 'a' }"), "NAME_TAKEN");
  const std::string put_claim = "{ request_put { key: 'a/2' lease: 2 } }";
  const auto put_if_zero = [&](const char* target, const std::string& failure) {
    const std::string txn =
        fmt::format("compare {{ key: 'a/2' target: {} }} success {} {}", target, put_claim, failure);
    return cluster.call("/etcdserverpb.KV/Txn", parse<etcdserverpb::TxnRequest>(txn))->outcome();
  };
  for (const char* target : {"CREATE", "MOD", "VERSION"})
    EXPECT_TRUE(put_if_zero(target, "").contains("delete it first")) << target;
  EXPECT_EQ(put_if_zero("CREATE", "failure " + put_claim), "OK");
}

TEST_F(NamesTest, DataLeavesTheLineWithItsLease) {
  cluster.grant(60, 7);
  for (const int lease : {7, 7, 0}) cluster.put("a/17", "an order", lease);
  EXPECT_EQ(send(2, "acquire { names: 'a' try: true }"), "");
}

TEST_F(NamesTest, ALeadersValueCanBeEditedOnlyOnItsLease) {
  constexpr int64_t kSession = 0x7edcba9876543210;
  stream->ask(testing::SessionStream::open_request(kSession, 5000));
  send(kSession, "campaign { name: 'a' }");
  const std::string edit = fmt::format("key: 'a/{:x}' value: 'edited' ", kSession);
  EXPECT_TRUE(put(edit).contains("is a claim"));
  EXPECT_EQ(put(edit + "ignore_lease: true"), "OK");
  EXPECT_EQ(put(edit + fmt::format("lease: {}", kSession)), "OK");
  EXPECT_EQ(leader(), kSession);
}

TEST_F(NamesTest, OtherKeysChangeTheirLeasesAsInEtcd) {
  cluster.grant(60, 7);
  for (const int lease : {7, 0, 7, 2}) EXPECT_EQ(put(fmt::format("key: 'nodes/7' value: 'up' lease: {}", lease)), "OK");
  EXPECT_TRUE(put("key: 'nodes/7' value: 'up'").contains("is a member")) << "2 is the lease of a session";
}

class NamesAtLevel9Test : public NamesTest {
 protected:
  NamesAtLevel9Test() : NamesTest(9) {}
};

TEST_F(NamesAtLevel9Test, ALeaderWhoseKeyLostItsLeaseCannotReturnByProclaiming) {
  for (const int session : {1, 2}) send(session, "campaign { name: 'a' }");
  const std::string first_term = claim();
  cluster.put("a/1", "edited");
  cluster.advance(100ms);
  ASSERT_EQ(leader(), 2);
  EXPECT_EQ(send(1, "proclaim { " + first_term + "}"), "NOT_OWNER");
  EXPECT_EQ(leader(), 2);
}

TEST_F(NamesAtLevel9Test, AnEtcdClaimLeavesTheLineWithItsLeaseAsOnOlderServers) {
  cluster.grant(60, 7);
  for (const int lease : {7, 0}) cluster.put("a/7", "leader", lease);
  EXPECT_EQ(owner().key(), "");
}

TEST_F(NamesTest, AKeyThatEtcdsRecipeWaitsForIsNamed) {
  cluster.grant(60, 0xabc);
  cluster.put("a/config", "");
  cluster.put("a/abc", "", 0xabc);
  EXPECT_TRUE(owner().note().contains("'a/config'"));
}

TEST_F(NamesTest, ABreakOfADeafHolderWaitsForItsExpiryAndItsLockDelay) {
  send(1, "acquire { names: 'a' lock_delay_ms: 3000 }");
  send(1, "acquire { names: 'b' }");
  send(2, "acquire { names: 'a' }");
  EXPECT_EQ(call<v1::BreakLock>("Locks/Break", claim() + "dry_run: true")->answer<v1::BreakOutcome>().also_ends(),
            "the lock 'b'");
  EXPECT_EQ(renew_for(7), 7);
  const auto broken = call<v1::BreakLock>("Locks/Break", claim());
  EXPECT_EQ(renew_for(10), 5);
  EXPECT_EQ(owner().lease(), 1) << "its last renewal still holds";
  cluster.advance(2s);
  EXPECT_TRUE(owner().is_delayed());
  EXPECT_EQ(broken->outcome(), "open");
  cluster.advance(2s);
  EXPECT_EQ(broken->outcome(), "OK");
  EXPECT_EQ(owner().lease(), 2);
}

TEST_F(NamesTest, AHolderThatLetsGoInTimeKeepsItsSession) {
  send(1, "acquire { names: 'a' }");
  const auto broken = call<v1::BreakLock>("Locks/Break", claim() + "reason: 'it hangs'");
  EXPECT_EQ(stream->answer().release_requested().note(), "it will be released by force: it hangs");
  send(1, "release { " + claim() + "}");
  send(1, "acquire { names: 'a' }");
  EXPECT_EQ(renew_for(12), 12);
  EXPECT_EQ(broken->outcome(), "OK");
}

TEST_F(NamesTest, ABreakCanBeCancelledOnlyUntilRenewalsHaveStopped) {
  send(1, "acquire { names: 'a' }");
  call<v1::BreakLock>("Locks/Break", claim())->cancel();
  EXPECT_EQ(renew_for(7), 7);
  const auto broken = call<v1::BreakLock>("Locks/Break", claim());
  EXPECT_EQ(renew_for(6), 5);
  broken->cancel();
  EXPECT_EQ(renew_for(6), 0);
  EXPECT_EQ(owner().token(), 0);
}

TEST_F(NamesTest, TheLastChosenSuccessorLeadsOnceTheTermHasExpired) {
  for (const int session : {1, 2, 3}) send(session, fmt::format("campaign {{ name: 'a' priority: {} }}", -session));
  call<v1::BreakTerm>("Elections/Break", claim() + "to: 2")->cancel();
  const auto broken = call<v1::BreakTerm>("Elections/Break", claim() + "to: 3");
  EXPECT_EQ(renew_for(10), 5);
  EXPECT_EQ(leader(), 1);
  cluster.advance(1s);
  EXPECT_EQ(broken->outcome(), "OK");
  ASSERT_EQ(leader(), 3);
  send(3, "resign { " + claim() + "}");
  EXPECT_EQ(leader(), 2);
}

TEST_F(NamesTest, ALeaderKeepsItsSessionIfTheSuccessorHasLeft) {
  for (const int session : {1, 2}) send(session, "campaign { name: 'a' }");
  const auto broken = call<v1::BreakTerm>("Elections/Break", claim() + "to: 2");
  call<v1::KillSession>("Sessions/Kill", "session: 2");
  EXPECT_EQ(renew_for(8), 8);
  EXPECT_TRUE(broken->outcome().contains("NO_CANDIDATE"));
}

TEST_F(NamesTest, TheBreakOfADeafSessionWaitsForItsExpiryAndKeepsItsLockDelay) {
  send(1, "acquire { names: 'a' lock_delay_ms: 3000 }");
  send(2, "acquire { names: 'a' }");
  EXPECT_EQ(call<v1::BreakSession>("Sessions/Break", "session: 1 dry_run: true")->answer<v1::BreakOutcome>().wait_ms(),
            10'150);
  EXPECT_EQ(renew_for(7), 7);
  const auto broken = call<v1::BreakSession>("Sessions/Break", "session: 1 reason: 'it hangs'");
  EXPECT_EQ(stream->answer().release_requested().note(), "it will be released by force: it hangs");
  EXPECT_EQ(renew_for(10), 5);
  EXPECT_EQ(owner().lease(), 1) << "its last renewal still holds";
  EXPECT_EQ(broken->outcome(), "open");
  cluster.advance(2s);
  EXPECT_TRUE(broken->answer<v1::BreakOutcome>().held());
  EXPECT_TRUE(owner().is_delayed());
  EXPECT_FALSE(call<v1::BreakSession>("Sessions/Break", "session: 1")->answer<v1::BreakOutcome>().held());
}

TEST_F(NamesTest, ABrokenSessionEndsAsSoonAsItHoldsNothing) {
  send(2, "acquire { names: 'waited-for' }");
  send(2, "campaign { name: 'led-by-another' }");
  for (int i = 0; i < 300; ++i) send(3, fmt::format("campaign {{ name: 'e{}' }}", i));
  for (int i = 0; i < 300; ++i) send(1, fmt::format("campaign {{ name: 'e{}' }}", i));
  for (const char* operation : {"acquire { names: 'a' }", "acquire { names: 'waited-for' }",
                                "campaign { name: 'led-by-another' }", "consume { queues: 'q' capacity: 1 }"})
    ASSERT_EQ(send(1, operation), "");
  const auto broken = call<v1::BreakSession>("Sessions/Break", "session: 1");
  EXPECT_EQ(broken->outcome(), "open");
  send(1, "release { " + claim() + "}");
  cluster.advance(20ms);
  EXPECT_EQ(broken->outcome(), "OK");
  EXPECT_TRUE(call<v1::DescribeSession>("Sessions/Describe", "session: 1")->outcome().contains("SESSION_EXPIRED"));
}

TEST_F(NamesTest, ABrokenSessionGetsNothingNewAndKeepsItsTaskUntilItIsDone) {
  ASSERT_TRUE(call<v1::CreateQueue>("Queues/Create", "name: 'q' settings { open: true }")->ok());
  send(2, "acquire { names: 'a' }");
  send(1, "acquire { names: 'a' }");
  send(1, "consume { queues: 'q' capacity: 2 }");
  cluster.put("q/first", "");
  const auto is_running = [this](const std::string& task) {
    const auto described = call<v1::DescribeTask>("Queues/Task", "queue: 'q' task: '" + task + "'");
    return described->answer<v1::TaskDescription>().state() == v1::RUNNING;
  };
  ASSERT_TRUE(is_running("first"));
  const auto broken = call<v1::BreakSession>("Sessions/Break", "session: 1");
  send(2, "release { " + claim() + "}");
  cluster.put("q/second", "");
  EXPECT_EQ(send(1, "acquire { names: 'b' }"), "OVERLOADED");
  cluster.advance(1s);
  EXPECT_EQ(owner().token(), 0);
  EXPECT_TRUE(is_running("first"));
  EXPECT_FALSE(is_running("second"));
  EXPECT_EQ(broken->outcome(), "open");
  erase("q/first");
  cluster.advance(200ms);
  EXPECT_EQ(broken->outcome(), "OK");
}

TEST_F(NamesTest, ACountIsWholeOrSaysThatItIsNot) {
  for (int session = 10; session < 310; ++session) {
    stream->ask(testing::SessionStream::open_request(session, 500'000));
    sequence = 0;
    send(session, "campaign { name: 'a' }");
  }
  EXPECT_EQ(call<v1::ListElections>("Elections/List", "")->answer<v1::ElectionList>().elections(0).waiting(), 299);
  const auto is_cut_short = [this] {
    return call<v1::DescribeSession>("Sessions/Describe", "session: 2")->answer<v1::SessionDescription>().more_claims();
  };
  for (int i = 0; i < 1000; ++i) cluster.put(fmt::format("n{}/2", i), "", 2);
  EXPECT_FALSE(is_cut_short());
  cluster.put("one more/2", "", 2);
  EXPECT_TRUE(is_cut_short());
}

}  // namespace
}  // namespace conclave::api
