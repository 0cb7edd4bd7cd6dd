// Tests of elections through the session protocol.
#include "layers/testing/sessions_fixture.h"

namespace conclave::layers {
namespace {

class SessionElectionsTest : public SessionsTest {
 protected:
  SessionElectionsTest() { world_.sessions().set_leading(Term(1)); }
};

TEST_F(SessionElectionsTest, TheBestCandidateIsElected) {
  for (const int64_t session : {1, 2, 3, 4}) open(session);
  ask(campaign_of(1, 1, "boss", 0));
  EXPECT_EQ(settled(), "1#1 claimed boss@0; 1 granted boss@2");
  ask(campaign_of(2, 1, "boss", 0));
  ask(campaign_of(3, 1, "boss", 5));
  ask(campaign_of(4, 1, "boss", 5));
  EXPECT_EQ(settled(), "2#1 claimed boss@0; 3#1 claimed boss@0; 4#1 claimed boss@0");
  // The successor is elected in the same revision, so the election is never vacant.
  const Revision before = world_.view().revision();
  ask(resign_of(1, 2, "boss", 2));
  EXPECT_EQ(settled(), "1#2 released; 3 granted boss@3");
  EXPECT_EQ(world_.view().revision().value(), before.value() + 1);
  EXPECT_EQ(world_.view().get("boss/3")->value, "v3");
  world_.expire(3);
  EXPECT_EQ(settled(), "3 ended EXPIRED; 4 granted boss@5");
  ask(cancel_of(2, 2, 1, "boss"));
  EXPECT_EQ(settled(), "2#1 error CANCELLED; 2#2 cancelled");
  ask(resign_of(4, 2, "boss", 5));
  EXPECT_EQ(settled(), "4#2 released");
  EXPECT_EQ(world_.view().count(keyspace::KeyRange::of("boss/", "boss0")), 0);
}

TEST_F(SessionElectionsTest, OnlyTheLeaderDecidesAndOnlyInItsTerm) {
  world_.sessions().set_leading(Term());
  open(1);
  ask(campaign_of(1, 1, "boss", 0));
  EXPECT_EQ(settled(), "1#1 claimed boss@0");
  world_.sessions().set_leading(Term(1));
  world_.sessions().work(world_.now);
  ASSERT_EQ(world_.writes_waiting(), 1U);
  world_.term = 2;
  EXPECT_EQ(world_.step(), true);  // applies the command of the deposed leader
  EXPECT_EQ(create_of("boss/1"), 0);
  world_.sessions().set_leading(Term(2));
  EXPECT_EQ(settled(), "1 granted boss@2");
}

TEST_F(SessionElectionsTest, RecipesCandidatesAreNotPassedOver) {
  for (const int64_t session : {1, 2}) open(session);
  world_.put("boss/abc");
  ask(campaign_of(1, 1, "boss", 0));
  ask(campaign_of(2, 1, "boss", 9));
  // Candidate 1 got a claim before the better candidate 2 arrived, so candidate 2 waits without one.
  EXPECT_EQ(settled(), "1#1 claimed boss@0; 2#1 claimed boss@0");
  EXPECT_EQ(create_of("boss/1"), 3);
  EXPECT_EQ(create_of("boss/2"), 0);
  world_.put("boss/def");
  world_.erase("boss/abc");
  EXPECT_EQ(settled(), "1 granted boss@3");
  // Candidate 2 now has a claim behind that of the etcd client.
  EXPECT_EQ(create_of("boss/2"), 6);
  ask(transfer_of(1, 2, "boss", 3, 2));
  EXPECT_EQ(settled(), "1#2 error FOREIGN_WAITERS");
  ask(resign_of(1, 3, "boss", 3));
  EXPECT_EQ(settled(), "1#3 released");
  world_.erase("boss/def");
  EXPECT_EQ(settled(), "2 granted boss@6");
}

// An etcd client that waits behind the successor does not block the transfer.
TEST_F(SessionElectionsTest, TransferToWhoIsBoundAndNext) {
  for (const int64_t session : {1, 2, 3}) open(session);
  world_.put("boss/abc");
  ask(campaign_of(1, 1, "boss", 0));
  EXPECT_EQ(settled(), "1#1 claimed boss@0");
  world_.put("boss/def");
  world_.erase("boss/abc");
  EXPECT_EQ(settled(), fmt::format("1 granted boss@{}", create_of("boss/1")));
  ask(campaign_of(2, 1, "boss", 0));
  ask(campaign_of(3, 1, "boss", 9));
  EXPECT_EQ(settled(), "2#1 claimed boss@0; 3#1 claimed boss@0");
  ASSERT_NE(create_of("boss/2"), 0);
  // The transfer fails until the successor's claim is next in the queue.
  ask(transfer_of(1, 2, "boss", create_of("boss/1"), 2));
  EXPECT_EQ(settled(), "1#2 error FOREIGN_WAITERS");
  world_.erase("boss/def");
  world_.put("boss/ghi");
  ask(transfer_of(1, 3, "boss", create_of("boss/1"), 3));
  EXPECT_EQ(settled(), "1#3 error FOREIGN_WAITERS");
  const v1::SessionRequest transfer = transfer_of(1, 4, "boss", create_of("boss/1"), 2);
  ask(transfer);
  EXPECT_EQ(settled(), fmt::format("1#4 released; 2 granted boss@{}", create_of("boss/2")));
  ask(transfer);
  EXPECT_EQ(settled(), "1#4 released");
  EXPECT_NE(create_of("boss/ghi"), 0);
}

// When the etcd clients leave, a queued candidate gives up its claim and competes with its original priority and age.
TEST_F(SessionElectionsTest, WhoIsBoundGoesBackToTheCandidates) {
  for (const int64_t session : {1, 2, 3, 4, 5}) open(session);
  ask(campaign_of(1, 1, "boss", 0));
  EXPECT_EQ(settled(), "1#1 claimed boss@0; 1 granted boss@2");
  world_.put("boss/abc");
  ask(campaign_of(2, 1, "boss", 5));
  EXPECT_EQ(settled(), "2#1 claimed boss@0");
  const int64_t bound = create_of("boss/2");
  ASSERT_NE(bound, 0);
  ask(campaign_of(3, 1, "boss", 5));
  ask(campaign_of(4, 1, "boss", 9));
  EXPECT_EQ(settled(), "3#1 claimed boss@0; 4#1 claimed boss@0");
  // Repeating the campaign reports the queued claim.
  ask(campaign_of(2, 1, "boss", 5));
  EXPECT_EQ(settled(), fmt::format("2#1 claimed boss@{}", bound));
  world_.erase("boss/abc");
  EXPECT_EQ(settled(), "");  // no loss is reported
  EXPECT_EQ(create_of("boss/2"), 0);
  ask(resign_of(1, 2, "boss", 2));
  EXPECT_EQ(settled(), "1#2 released; 4 granted boss@7");
  EXPECT_EQ(world_.view().get("boss/4")->value, "v4");
  ask(resign_of(4, 2, "boss", create_of("boss/4")));
  EXPECT_EQ(settled(), "4#2 released; 2 granted boss@8");
  EXPECT_GT(create_of("boss/2"), bound);
  EXPECT_EQ(world_.view().get("boss/2")->value, "v2");
  // An etcd client that comes and goes does not disturb the current leader.
  ask(campaign_of(5, 1, "boss", 9));
  world_.put("boss/def");
  world_.erase("boss/def");
  EXPECT_EQ(settled(), "5#1 claimed boss@0");
  EXPECT_NE(create_of("boss/2"), 0);
  ask(transfer_of(2, 2, "boss", create_of("boss/2"), 3));
  EXPECT_EQ(settled(), "2#2 released; 3 granted boss@13");
}

// A cancellation must work while the leader converts the candidate record into a claim, and also the other way round.
TEST_F(SessionElectionsTest, WhoIsBoundIsCancelledInEitherState) {
  for (const bool becomes_bound : {true, false}) {
    SCOPED_TRACE(becomes_bound);
    const int64_t first = becomes_bound ? 1 : 4;
    for (int64_t session = first; session < first + 3; ++session) open(session);
    const std::string name = becomes_bound ? "in" : "out";
    ask(campaign_of(first, 1, name, 0));
    (void)settled();
    ask(campaign_of(first + 1, 1, name, 0));
    if (!becomes_bound) {
      world_.put(name + "/abc");
      (void)settled();
      ask(campaign_of(first + 2, 1, name, 0));  // a claim is converted back only if there is a rival
      (void)settled();
      ASSERT_NE(create_of(name + "/" + std::to_string(first + 1)), 0);
      world_.erase(name + "/abc");
    } else {
      (void)settled();
      world_.put(name + "/abc");
    }
    // The leader's command and the cancellation are both in flight, with the leader's first.
    world_.sessions().work(world_.now);
    ask(cancel_of(first + 1, 2, 1, name));
    ASSERT_EQ(world_.writes_waiting(), 2U);
    EXPECT_EQ(settled(), fmt::format("{0}#1 error CANCELLED; {0}#2 cancelled", first + 1));
    EXPECT_EQ(create_of(name + "/" + std::to_string(first + 1)), 0);
    EXPECT_EQ(world_.view().record(candidate_record_key(name, SessionId(static_cast<uint64_t>(first + 1)))), nullptr);
  }
}

// A Cancel waits for a Transfer that must be planned again, and the Transfer's client disconnects meanwhile.
TEST_F(SessionElectionsTest, ACancelOfWhatLooksAgainIsAnswered) {
  for (const int64_t session : {1, 2}) open(session);
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  ask(campaign_of(2, 1, "boss", 0));
  (void)settled();
  const StreamId call = call_of(1);
  ask_at(call, transfer_of(1, 2, "boss", create_of("boss/1"), 2));
  ask(cancel_of(1, 3, 2, "boss"));
  ASSERT_EQ(world_.writes_waiting(), 1U);
  world_.put("boss/abc");
  ASSERT_TRUE(world_.step());  // applies the transfer, whose guard fails
  ASSERT_NE(create_of("boss/1"), 0);
  ASSERT_EQ(world_.reads_waiting(), 1U) << "for its look";
  world_.sessions().withdraw(world_.now, call, SessionId(1), 2);
  EXPECT_EQ(settled(), "1#3 cancelled");
  EXPECT_EQ(create_of("boss/1"), 0);
}

// The successor withdraws after the transfer was planned but before it is applied.
TEST_F(SessionElectionsTest, NoTransferToWhoLeftTheLine) {
  for (const int64_t session : {1, 2}) open(session);
  world_.put("boss/abc");
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  world_.put("boss/def");
  world_.erase("boss/abc");
  (void)settled();
  ask(campaign_of(2, 1, "boss", 0));
  (void)settled();
  world_.erase("boss/def");
  const int64_t token = create_of("boss/1");
  ask(cancel_of(2, 2, 1, "boss"));
  ask(transfer_of(1, 2, "boss", token, 2));
  EXPECT_EQ(settled(), "2#1 error CANCELLED; 2#2 cancelled; 1#2 error NO_CANDIDATE");
  EXPECT_EQ(create_of("boss/1"), token);
}

TEST_F(SessionElectionsTest, TransferToACandidateAndToNobodyElse) {
  for (const int64_t session : {1, 2, 3}) open(session);
  ask(campaign_of(1, 1, "boss", 0));
  ask(campaign_of(2, 1, "boss", 7));
  ask(campaign_of(3, 1, "boss", 0));
  (void)settled();
  const int64_t token = create_of("boss/1");
  ASSERT_NE(token, 0);
  ask(transfer_of(1, 2, "boss", token, 9));
  EXPECT_EQ(settled(), "1#2 error NO_CANDIDATE");
  ask(transfer_of(1, 3, "boss", token + 1, 3));
  EXPECT_EQ(settled(), "1#3 error NOT_OWNER");
  ask(transfer_of(2, 2, "boss", token, 3));
  EXPECT_EQ(settled(), "2#2 error NOT_OWNER");
  ask(transfer_of(1, 4, "boss", token, 3));
  EXPECT_EQ(settled(), fmt::format("1#4 released; 3 granted boss@{}", token + 1));
  ask(transfer_of(1, 4, "boss", token, 3));  // a retry of the same operation
  EXPECT_EQ(settled(), "1#4 released");
  // A refused retry uses up its sequence number. A further retry must not mistake that for success.
  const v1::SessionRequest again = asked_again(transfer_of(3, 2, "boss", token + 1, 9));
  for (int i = 0; i < 2; ++i) {
    ask(again);
    EXPECT_EQ(settled(), "3#2 error NO_CANDIDATE");
  }
  EXPECT_EQ(create_of("boss/1"), 0);
}

TEST_F(SessionElectionsTest, ProclaimChangesTheValueOfWhoLeads) {
  for (const int64_t session : {1, 2}) open(session);
  ask(campaign_of(1, 1, "boss", 0));
  ask(campaign_of(2, 1, "boss", 0));
  (void)settled();
  v1::SessionRequest proclaim = operation_of(1, 2);
  proclaim.mutable_proclaim()->set_name("boss");
  proclaim.mutable_proclaim()->set_token(2);
  proclaim.mutable_proclaim()->set_value("other");
  ask(proclaim);
  EXPECT_EQ(settled(), "1#2 proclaimed 3");
  EXPECT_EQ(world_.view().get("boss/1")->value, "other");
  EXPECT_EQ(create_of("boss/1"), 2);
  proclaim.set_session(2);
  ask(proclaim);
  EXPECT_EQ(settled(), "2#2 error NOT_OWNER");
}

TEST_F(SessionElectionsTest, ObserversSeeLeadersInOrderAndVacancies) {
  for (const int64_t session : {1, 2}) open(session);
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("boss");
  const StreamId watcher = world_.sessions().open_stream();
  ask_at(watcher, observe);
  world_.settle();
  EXPECT_EQ(said_to(watcher), "0 leads boss@0 ");
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  EXPECT_EQ(said_to(watcher), "0 leads boss@2 v1");
  world_.put("boss/1", LeaseId(1), "new");
  EXPECT_EQ(said_to(watcher), "0 leads boss@2 new");
  world_.expire(1);
  EXPECT_EQ(said_to(watcher), "0 leads boss@0 ");
  ask(campaign_of(2, 1, "boss", 0));
  (void)settled();
  EXPECT_EQ(said_to(watcher), "0 leads boss@5 v2");
  // Resume observing, first from the current leader and then from an outdated one.
  const StreamId again = world_.sessions().open_stream();
  observe.mutable_observe()->set_token(5);
  observe.mutable_observe()->set_mod_revision(5);
  ask_at(again, observe);
  observe.mutable_observe()->set_token(2);
  observe.mutable_observe()->set_mod_revision(3);
  ask_at(again, observe);
  world_.settle();
  EXPECT_EQ(said_to(again), "0 leads boss@5 v2; 0 leads boss@5 v2 skipped");
}

TEST_F(SessionElectionsTest, ObserversSeeCandidatesOnRequest) {
  for (const int64_t session : {1, 2, 3}) open(session);
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("boss");
  const StreamId without = world_.sessions().open_stream();
  ask_at(without, observe);
  const StreamId watcher = world_.sessions().open_stream();
  observe.mutable_observe()->set_candidates(true);
  ask_at(watcher, observe);
  world_.settle();
  EXPECT_EQ(said_to(watcher), "0 leads boss@0 , 0 wait:");
  EXPECT_EQ(said_to(without), "0 leads boss@0 ");
  // The first change is sent immediately, and later changes at most every 100 ms.
  const auto pass = [&] {
    world_.now = std::max(world_.now, world_.sessions().next_deadline());
    world_.sessions().tick(world_.now);
  };
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  pass();
  EXPECT_EQ(said_to(watcher), "0 leads boss@2 v1; 0 leads boss@2 v1, 0 wait:");
  EXPECT_EQ(said_to(without), "0 leads boss@2 v1");
  ask(campaign_of(2, 1, "boss", 0));
  (void)settled();
  const Instant before = world_.now;
  pass();
  EXPECT_EQ(world_.now, before + milliseconds(100));
  ask(campaign_of(3, 1, "boss", 7));
  (void)settled();
  pass();
  EXPECT_EQ(world_.sessions().next_deadline(), kNever);
  ask(cancel_of(2, 2, 1, "boss"));
  (void)settled();
  pass();
  EXPECT_EQ(said_to(watcher),
            "0 leads boss@2 v1, 1 wait: 2(0); 0 leads boss@2 v1, 2 wait: 3(7) 2(0); "
            "0 leads boss@2 v1, 1 wait: 3(7)");
  EXPECT_EQ(said_to(without), "");
  // After a snapshot, observers receive the candidates once the index is rebuilt.
  world_.sessions().on_state_replaced(world_.now);
  ask_at(watcher, observe);
  world_.settle();
  pass();
  EXPECT_EQ(said_to(watcher), "0 leads boss@2 v1 skipped; 0 leads boss@2 v1; 0 leads boss@2 v1, 1 wait: 3(7)");
}

// The list of candidates in one message is limited.
TEST_F(SessionElectionsTest, ObserversSeeTheBestCandidates) {
  open(1);
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  for (int64_t session = 2; session < 42; ++session) {
    open(session);
    ask(campaign_of(session, 1, "boss", static_cast<int32_t>(session)));
    (void)settled();
  }
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("boss");
  observe.mutable_observe()->set_candidates(true);
  const StreamId watcher = world_.sessions().open_stream();
  ask_at(watcher, observe);
  world_.settle();
  const std::string said = said_to(watcher);
  EXPECT_TRUE(said.starts_with("0 leads boss@2 v1, 40 wait: 41(41) 40(40) ")) << said;
  EXPECT_TRUE(said.ends_with(" 11(11) 10(10)")) << said;
}

// If one entry ends two terms, observers miss the leader in between and are notified of the gap.
TEST_F(SessionElectionsTest, ObserversAreToldWhatTheyMissed) {
  v1::SessionRequest observe;
  observe.mutable_observe()->set_name("boss");
  ask(observe);
  (void)settled();
  world_.apply({.kind = keyspace::CommandKind::kLeaseGrant, .lease = LeaseId(21), .ttl_ms = 1000}, "");
  world_.apply({.kind = keyspace::CommandKind::kLeaseGrant, .lease = LeaseId(22), .ttl_ms = 1000}, "");
  world_.put("boss/15", LeaseId(21));
  world_.put("boss/16", LeaseId(22));
  EXPECT_EQ(said(), "0 leads boss@2 ");
  std::string body;
  keyspace::encode_expire({LeaseId(21), LeaseId(22)}, body);
  world_.apply({.kind = keyspace::CommandKind::kLeaseExpire, .term = Term(1)}, body);
  EXPECT_EQ(said(), "0 leads boss@0  skipped");
}

TEST_F(SessionElectionsTest, AReplacedStateBeginsAnew) {
  open(1);
  ask(campaign_of(1, 1, "boss", 0));
  (void)settled();
  world_.sessions().on_state_replaced(world_.now);
  EXPECT_EQ(settled(), "1 ended MOVED");
  ask(attach_of(1, 2));
  EXPECT_EQ(settled(), "1 attached boss@2+");
}

}  // namespace
}  // namespace conclave::layers
