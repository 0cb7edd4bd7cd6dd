#include "client/core/session_core.h"

#include <gtest/gtest.h>

#include "coordination/claims/owned_claim.h"
#include "coordination/common/claim_record.h"
#include "coordination/common/command_builder.h"
#include "coordination/testing/fake_backend.h"

namespace conclave::client {
namespace {

using coordination::FakeBackend;
using coordination::StreamId;
using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Duration kTtl = seconds(9);

// Connects SessionCore to the real server-side session logic, over a stream that the test can break.
class SessionCoreTest : public testing::Test {
 protected:
  SessionCoreTest() { backend_.coordinator().set_leading(Term(1)); }

  struct Peer {
    explicit Peer(int64_t id, Instant now)
        : core({.id = id, .secret = "0123456789abcdef", .ttl = kTtl, .description = "test"}, now) {}
    SessionCore core;
    StreamId stream = 0;
  };
  void connect(Peer& peer) {
    peer.stream = backend_.open_stream();
    peer.core.on_connected(backend_.now);
  }
  void disconnect(Peer& peer) {
    backend_.sent.erase(peer.stream);
    backend_.coordinator().close_stream(peer.stream);
    peer.stream = 0;
    peer.core.on_disconnected(backend_.now);
  }
  // Delivers the client's pending requests.
  void deliver(Peer& peer) {
    for (const v1::SessionRequest& request : peer.core.take_requests()) {
      sent_.push_back(request);
      if (peer.stream != 0) backend_.coordinator().request(backend_.now, peer.stream, request);
    }
  }
  void hear(Peer& peer) {
    for (const v1::SessionResponse& response : std::exchange(backend_.sent[peer.stream], {})) {
      peer.core.on_response(backend_.now, response);
    }
  }
  // Exchanges messages until none are pending.
  void settle(std::initializer_list<Peer*> peers) {
    for (int round = 0; round < 10; ++round) {
      for (Peer* peer : peers) deliver(*peer);
      backend_.settle();
      for (Peer* peer : peers) {
        if (peer->stream != 0) hear(*peer);
      }
    }
  }
  void settle() { settle({&one_}); }
  void pass(Duration time, std::initializer_list<Peer*> peers) {
    backend_.now += time;
    for (Peer* peer : peers) peer->core.tick(backend_.now);
    backend_.coordinator().tick(backend_.now);
  }
  // Returns the client's new events as text, such as "safe; done 1 orders@2; lost orders@2".
  static std::string told(Peer& peer) {
    std::string out;
    for (const SessionEvent& event : peer.core.take_events()) {
      if (!out.empty()) out += "; ";
      if (const auto* state = std::get_if<StateChanged>(&event)) {
        out += fmt::format("{}{}{}", to_string(state->state), state->reason.empty() ? "" : " ", state->reason);
      } else if (const auto* ended = std::get_if<OperationEnded>(&event)) {
        out += fmt::format("{} {}", ended->operation, to_string(ended->outcome));
        if (!ended->reason.empty()) out += " " + ended->reason;
        for (const HeldClaim& claim : ended->claims) out += fmt::format(" {}@{}", claim.name, claim.token);
        if (ended->was_held) out += " held";
      } else if (const auto* lost = std::get_if<ClaimLost>(&event)) {
        out += fmt::format("lost {}@{} {}", lost->name, lost->token, v1::Lost::Reason_Name(lost->reason));
      } else if (const auto* wanted = std::get_if<ReleaseWanted>(&event)) {
        out += fmt::format("wanted {}@{} {}", wanted->name, wanted->token, wanted->note);
      } else {
        const auto& seen = std::get<LeaderSeen>(event);
        out += fmt::format("leads {}@{} {}{}", seen.name, seen.token, seen.value, seen.skipped ? " skipped" : "");
        if (!seen.is_new) out += " as before";
        if (seen.candidates) out += fmt::format(", {} wait", seen.candidates->waiting());
      }
    }
    return out;
  }
  std::string told() { return told(one_); }
  void open(Peer& peer) {
    connect(peer);
    settle({&peer});
    EXPECT_EQ(told(peer), "safe");
  }
  void keep_alive(Peer& peer) {
    const Instant sent = backend_.now;
    peer.core.on_keep_alive_sent(sent);
    peer.core.on_keep_alive_result(backend_.now, sent, SessionCore::KeepAliveResult::kRenewed);
  }
  int64_t create_of(const std::string& key) {
    const auto value = backend_.view().get(key);
    return value ? value->create.value() : 0;
  }
  OperationId acquire(Peer& peer, const std::string& name, Duration timeout = {}) {
    return peer.core.acquire(backend_.now, {.names = {name}, .timeout = timeout});
  }

  FakeBackend backend_;
  Peer one_{1, backend_.now};
  Peer two_{2, backend_.now};
  std::vector<v1::SessionRequest> sent_;
};

TEST_F(SessionCoreTest, LocksAndLetsGo) {
  open(one_);
  open(two_);
  EXPECT_EQ(acquire(one_, "orders"), 1U);
  settle({&one_, &two_});
  (void)acquire(two_, "orders");
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "1 done orders@2");
  EXPECT_TRUE(one_.core.holds("orders", 2));
  EXPECT_EQ(told(two_), "");
  (void)one_.core.release(backend_.now, "orders", 2);
  EXPECT_FALSE(one_.core.holds("orders", 2));  // even before the server has responded
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "2 done held");
  EXPECT_EQ(told(two_), "1 done orders@3");
}

// The TTL counts from when the keep-alive was sent, not from when its response arrived.
TEST_F(SessionCoreTest, TrustCountsFromTheSending) {
  connect(one_);
  deliver(one_);
  const Instant asked = backend_.now;
  backend_.settle();
  backend_.now += seconds(2);
  hear(one_);
  EXPECT_EQ(one_.core.safe_until(), asked + kTtl);
  EXPECT_EQ(one_.core.keep_alive_at(), asked + kTtl / 3);
  const Instant sent = backend_.now;
  one_.core.on_keep_alive_sent(sent);
  EXPECT_EQ(one_.core.keep_alive_at(), sent + kTtl / 3);
  backend_.now += seconds(5);
  one_.core.on_keep_alive_result(backend_.now, sent, SessionCore::KeepAliveResult::kRenewed);
  EXPECT_EQ(one_.core.safe_until(), sent + kTtl);
}

// The response to an open is lost. The retry must use a new id, because the first attempt may still be applied. The
// unused session then expires.
TEST_F(SessionCoreTest, ARetriedOpenUsesANewId) {
  connect(one_);
  (void)acquire(one_, "before");
  deliver(one_);
  backend_.settle();
  EXPECT_EQ(one_.core.id(), 1);
  disconnect(one_);
  backend_.now += seconds(4);
  connect(one_);
  settle();
  EXPECT_NE(one_.core.id(), 1);
  EXPECT_GT(one_.core.id(), 0);
  EXPECT_EQ(one_.core.safe_until(), backend_.now + kTtl);
  EXPECT_EQ(told(), "safe; 1 done before@2");
  EXPECT_TRUE(backend_.view().session(SessionId(static_cast<uint64_t>(one_.core.id()))));
  // Once the session is open, its id stays the same.
  const int64_t id = one_.core.id();
  disconnect(one_);
  connect(one_);
  settle();
  EXPECT_EQ(one_.core.id(), id);
}

TEST_F(SessionCoreTest, JeopardyThenSafeAgainThenTheEnd) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  EXPECT_EQ(one_.core.next_deadline(), one_.core.safe_until());
  EXPECT_FALSE(one_.core.is_safe(backend_.now + kTtl));  // even without a tick
  pass(kTtl, {&one_});
  EXPECT_EQ(told(), "jeopardy");
  EXPECT_TRUE(one_.core.holds("orders", 2));
  keep_alive(one_);
  EXPECT_EQ(told(), "safe");
  pass(kTtl, {&one_});
  one_.core.on_keep_alive_result(backend_.now, backend_.now, SessionCore::KeepAliveResult::kGone);
  EXPECT_EQ(told(), "jeopardy; expired SESSION_EXPIRED");
  EXPECT_FALSE(one_.core.holds("orders", 2));
  EXPECT_EQ(acquire(one_, "more"), 2U);
  EXPECT_EQ(told(), "2 lost SESSION_EXPIRED");
}

TEST_F(SessionCoreTest, JeopardyForTooLongIsTheEnd) {
  open(one_);
  (void)acquire(one_, "orders");
  disconnect(one_);
  pass(kTtl, {&one_});
  pass(seconds(45), {&one_});
  EXPECT_EQ(told(), "jeopardy; expired JEOPARDY; 1 lost JEOPARDY");
}

// An acquire whose response is lost is resent with the same sequence number, and is queued only once.
TEST_F(SessionCoreTest, AnUnansweredOperationIsResent) {
  open(one_);
  (void)acquire(one_, "orders");
  deliver(one_);
  backend_.settle();
  disconnect(one_);
  EXPECT_EQ(create_of("orders/1"), 2);
  sent_.clear();
  connect(one_);
  settle();
  EXPECT_EQ(told(), "1 done orders@2");
  ASSERT_EQ(sent_.size(), 2U);
  EXPECT_EQ(sent_[0].attach().incarnation(), 2U);
  EXPECT_EQ(sent_[1].sequence(), 1U);
  EXPECT_TRUE(sent_[1].again());
}

TEST_F(SessionCoreTest, AWaiterSurvivesAFailover) {
  open(one_);
  open(two_);
  (void)acquire(one_, "orders");
  settle({&one_, &two_});
  (void)acquire(two_, "orders");
  settle({&one_, &two_});
  (void)told(one_);
  disconnect(two_);
  (void)one_.core.release(backend_.now, "orders", 2);
  settle({&one_});
  connect(two_);
  settle({&one_, &two_});
  EXPECT_EQ(told(two_), "1 done orders@3");
}

TEST_F(SessionCoreTest, ClaimsLostWhileDisconnectedAreReported) {
  open(one_);
  open(two_);
  (void)acquire(one_, "a");
  settle({&one_});
  (void)acquire(two_, "a");
  settle({&two_});
  (void)told(one_);
  disconnect(one_);
  disconnect(two_);
  backend_.erase("a/1");
  backend_.erase("a/2");
  connect(one_);
  connect(two_);
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "lost a@2 DELETED");
  EXPECT_EQ(told(two_), "1 lost CLAIM_LOST");
  // The names are free again.
  (void)acquire(one_, "a");
  settle({&one_});
  EXPECT_EQ(told(one_), "2 done a@6");
}

TEST_F(SessionCoreTest, AnUnknownOutcomeIsRetriedAfterReattaching) {
  open(one_);
  (void)acquire(one_, "orders");
  deliver(one_);
  backend_.delay_write();
  settle();
  EXPECT_EQ(told(), "1 done orders@2");
  backend_.apply_delayed_writes();  // The delayed request has an older incarnation.
  EXPECT_EQ(create_of("orders/1"), 2);
  EXPECT_EQ(sent_[2].attach().incarnation(), 2U);
}

// The server confirms only the memberships that the attach request listed.
TEST_F(SessionCoreTest, AMembershipGrantedDuringAnAttachIsKept) {
  open(one_);
  // The server reports memberships only if the Attach lists one.
  (void)one_.core.join(backend_.now, "db", "w1", "", false);
  settle();
  (void)told();
  (void)one_.core.join(backend_.now, "web", "w1", "", false);
  deliver(one_);
  backend_.settle();
  const auto joined = std::exchange(backend_.sent[one_.stream], {});
  (void)acquire(one_, "orders");
  deliver(one_);
  backend_.delay_write();
  backend_.settle();
  hear(one_);
  backend_.sent[one_.stream] = joined;
  hear(one_);
  EXPECT_TRUE(told().starts_with("2 done"));
  sent_.clear();
  settle();
  ASSERT_TRUE(sent_.at(0).has_attach());
  EXPECT_EQ(sent_[0].attach().members_size(), 1);
  EXPECT_EQ(told(), "3 done orders@4");
}

TEST_F(SessionCoreTest, TransientErrorsAreRetried) {
  open(one_);
  backend_.refuses_writes = true;
  (void)acquire(one_, "orders");
  settle();
  EXPECT_EQ(told(), "");
  backend_.refuses_writes = false;
  settle();
  EXPECT_EQ(create_of("orders/1"), 0);
  EXPECT_EQ(one_.core.next_deadline(), backend_.now + milliseconds(200));
  pass(milliseconds(200), {&one_});
  settle();
  EXPECT_EQ(told(), "1 done orders@2");
}

TEST_F(SessionCoreTest, CancelAndTimeLimitTakeBack) {
  open(one_);
  open(two_);
  (void)acquire(one_, "orders");
  settle({&one_});
  const OperationId waits = acquire(two_, "orders");
  settle({&two_});
  two_.core.cancel(backend_.now, waits);
  two_.core.cancel(backend_.now, waits);
  settle({&two_});
  EXPECT_EQ(told(two_), "1 cancelled CANCELLED");
  EXPECT_EQ(create_of("orders/2"), 0);
  (void)acquire(two_, "orders", seconds(1));
  settle({&two_});
  pass(seconds(1), {&one_, &two_});
  settle({&two_});
  EXPECT_EQ(told(two_), "3 not applied TIMED_OUT");
  EXPECT_EQ(create_of("orders/2"), 0);
}

// A timeout during a partition reports an unknown outcome, and the claim is withdrawn after reconnecting.
TEST_F(SessionCoreTest, ATimeLimitWhileCutOff) {
  open(one_);
  (void)acquire(one_, "orders", seconds(1));
  deliver(one_);
  backend_.settle();
  disconnect(one_);
  (void)acquire(one_, "never", seconds(1));
  pass(seconds(1), {&one_});
  EXPECT_EQ(told(), "2 not applied TIMED_OUT");
  pass(seconds(2), {&one_});
  EXPECT_EQ(told(), "1 outcome unknown TIMED_OUT");
  connect(one_);
  settle();
  EXPECT_EQ(create_of("orders/1"), 0);
  EXPECT_EQ(told(), "");
  (void)acquire(one_, "orders");
  settle();
  EXPECT_EQ(told(), "4 done orders@4");
}

TEST_F(SessionCoreTest, OperationsOnANameAreSerialized) {
  open(one_);
  const OperationId first = acquire(one_, "orders");
  const OperationId second = acquire(one_, "orders");
  const OperationId tries = one_.core.acquire(backend_.now, {.names = {"orders"}, .try_once = true});
  settle();
  EXPECT_EQ(told(), fmt::format("{} rejected WOULD_BLOCK; {} done orders@2", tries, first));
  (void)one_.core.release(backend_.now, "orders", 2);
  settle();
  EXPECT_EQ(told(), fmt::format("4 done held; {} done orders@4", second));
}

TEST_F(SessionCoreTest, SeveralNamesAreGrantedTogetherOrLostTogether) {
  open(one_);
  open(two_);
  (void)acquire(two_, "b");
  settle({&two_});
  (void)one_.core.acquire(backend_.now, {.names = {"a", "b"}});
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "");
  EXPECT_FALSE(one_.core.holds("a", 3));
  backend_.erase("b/1");
  settle({&one_});
  EXPECT_EQ(told(one_), "1 lost CLAIM_LOST");
  EXPECT_EQ(create_of("a/1"), 0);
}

TEST_F(SessionCoreTest, NoSequenceIsSentWhileTheOneAWindowBeforeIsUnanswered) {
  open(one_);
  sent_.clear();
  for (int i = 0; i < 100; ++i) (void)acquire(one_, fmt::format("n{}", i));
  deliver(one_);
  EXPECT_EQ(sent_.size(), 64U);
  settle();
  EXPECT_EQ(sent_.size(), 100U);
}

TEST_F(SessionCoreTest, ElectionsEndToEnd) {
  open(one_);
  open(two_);
  one_.core.observe(backend_.now, "boss");
  (void)one_.core.campaign(backend_.now, "boss", "a", 0);
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "1 done boss@2; leads boss@2 a");
  (void)two_.core.campaign(backend_.now, "boss", "b", 0);
  settle({&one_, &two_});
  (void)one_.core.transfer(backend_.now, "boss", 2, 9);
  EXPECT_FALSE(one_.core.holds("boss", 2));
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "2 rejected NO_CANDIDATE");
  EXPECT_TRUE(one_.core.holds("boss", 2));  // The term continues.
  (void)one_.core.proclaim(backend_.now, "boss", 2, "c");
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "3 done held; leads boss@2 c");
  (void)one_.core.transfer(backend_.now, "boss", 2, 2);
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "4 done held; leads boss@4 b");
  EXPECT_EQ(told(two_), "1 done boss@4");
  disconnect(one_);
  (void)two_.core.resign(backend_.now, "boss", 4);
  settle({&two_});
  connect(one_);
  settle({&one_});
  EXPECT_EQ(told(one_), "leads boss@0  skipped");
}

TEST_F(SessionCoreTest, CandidatesAreReportedForAKnownLeader) {
  open(one_);
  open(two_);
  one_.core.observe(backend_.now, "boss", true);
  (void)one_.core.campaign(backend_.now, "boss", "a", 0);
  settle();
  EXPECT_EQ(told(one_), "1 done boss@2; leads boss@2 a, 0 wait");
  (void)two_.core.campaign(backend_.now, "boss", "b", 0);
  settle({&one_, &two_});
  pass(milliseconds(100), {&one_, &two_});
  settle({&one_, &two_});
  EXPECT_EQ(told(one_), "leads boss@2 a as before, 1 wait");
  disconnect(one_);
  connect(one_);
  settle();
  EXPECT_EQ(told(one_), "leads boss@2 a as before, 1 wait") << "with them after a break, too";
  one_.core.observe(backend_.now, "boss", false);
  settle();
  EXPECT_EQ(told(one_), "");
}

// A term is revoked while the client is disconnected and requests a transfer. The loss must keep the reason FORCED,
// although the attach response does not repeat it.
TEST_F(SessionCoreTest, ATermRevokedDuringATransferReportsForced) {
  open(one_);
  (void)one_.core.campaign(backend_.now, "boss", "a", 0);
  settle();
  EXPECT_EQ(told(), "1 done boss@2");
  disconnect(one_);
  const auto claim = coordination::owned_claim_of(backend_.view(), "boss");
  ASSERT_TRUE(claim);
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, coordination::encode_forced_release(*claim, "enough"));
  (void)one_.core.transfer(backend_.now, "boss", 2, 9);
  connect(one_);
  settle();
  EXPECT_EQ(told(), "2 rejected NOT_OWNER; lost boss@2 FORCED");
}

// The client resubscribes while an old notification is in flight. Treating that as the new subscription's first
// response would silently skip changes.
TEST_F(SessionCoreTest, NotificationsOfAnOldSubscriptionAreDropped) {
  open(one_);
  open(two_);
  one_.core.observe(backend_.now, "boss");
  settle();
  EXPECT_EQ(told(), "leads boss@0 ");
  (void)two_.core.campaign(backend_.now, "boss", "a", 0);
  settle({&two_});  // The notification to the first client is still in flight.
  one_.core.stop_observing(backend_.now, "boss");
  one_.core.observe(backend_.now, "boss");
  hear(one_);
  EXPECT_EQ(told(), "");
  (void)two_.core.resign(backend_.now, "boss", 2);
  settle({&one_, &two_});
  EXPECT_EQ(told(), "leads boss@0 ");
}

TEST_F(SessionCoreTest, ACloseIsSentAfterReconnecting) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  disconnect(one_);
  one_.core.close(backend_.now);
  EXPECT_EQ(told(), "closed");
  EXPECT_TRUE(one_.core.wants_stream());
  connect(one_);
  settle();
  EXPECT_FALSE(one_.core.wants_stream());
  EXPECT_EQ(create_of("orders/1"), 0);
  EXPECT_FALSE(backend_.view().lease(LeaseId(1)));
}

TEST_F(SessionCoreTest, ARefusedCloseStillFreesTheLock) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  one_.core.close(backend_.now);
  ASSERT_EQ(one_.core.take_requests().size(), 1U);
  v1::SessionResponse refusal;
  refusal.set_session(1);
  refusal.mutable_error()->set_reason("OVERLOADED");
  one_.core.on_response(backend_.now, refusal);
  EXPECT_EQ(create_of("orders/1"), 2);
  pass(seconds(1), {&one_});
  settle();
  EXPECT_FALSE(one_.core.wants_stream());
  EXPECT_EQ(create_of("orders/1"), 0);
}

TEST_F(SessionCoreTest, AWaitingJoinIsInDoubtOnceItsServerMayHaveProposedIt) {
  open(one_);
  open(two_);
  (void)one_.core.join(backend_.now, "web", "a", "", false);
  settle({&one_, &two_});
  (void)two_.core.join(backend_.now, "web", "a", "", true);
  settle({&one_, &two_});
  const auto last_join = [this] {
    return *std::find_if(sent_.rbegin(), sent_.rend(), [](const auto& request) { return request.has_join(); });
  };
  ASSERT_FALSE(last_join().again());

  v1::SessionResponse unknown;
  unknown.set_session(2);
  unknown.set_sequence(last_join().sequence());
  unknown.mutable_error()->set_reason("UNKNOWN_OUTCOME");
  two_.core.on_response(backend_.now, unknown);
  settle({&one_, &two_});
  EXPECT_TRUE(last_join().again());

  sent_.clear();
  disconnect(two_);
  connect(two_);
  settle({&one_, &two_});
  EXPECT_TRUE(last_join().again());
}

TEST_F(SessionCoreTest, AMovedSessionIsAttachedAgain) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  backend_.coordinator().before_state_replaced(backend_.now);
  ASSERT_EQ(backend_.sent[one_.stream].size(), 1U);
  EXPECT_TRUE(is_move_request(backend_.sent[one_.stream][0]));
  hear(one_);
  (void)acquire(one_, "more");
  EXPECT_TRUE(one_.core.take_requests().empty()) << "it waits for another stream";
  EXPECT_EQ(one_.core.keep_alive_at(), kNever);
  EXPECT_TRUE(one_.core.holds("orders", 2));
  disconnect(one_);
  connect(one_);
  settle();
  EXPECT_EQ(told(), "2 done more@3");
  EXPECT_TRUE(one_.core.holds("orders", 2));
}

// An unanswered request is resent with the same sequence number, so it is applied once.
TEST_F(SessionCoreTest, ARequestInFlightDuringAMoveIsAppliedOnce) {
  open(one_);
  (void)acquire(one_, "orders");
  deliver(one_);
  backend_.coordinator().set_lagging(backend_.now, true);
  backend_.coordinator().tick(backend_.now);
  hear(one_);
  disconnect(one_);
  backend_.settle();
  EXPECT_NE(create_of("orders/1"), 0);
  connect(one_);
  settle();
  EXPECT_EQ(told(), "1 done orders@2");
}

// The server withdraws the candidacy while cleaning up after an earlier call.
TEST_F(SessionCoreTest, ACandidacyThatIsLostEnds) {
  Peer two(2, backend_.now);
  open(one_);
  open(two);
  (void)one_.core.campaign(backend_.now, "boss", "one", 0);
  settle({&one_, &two});
  const OperationId waits = two.core.campaign(backend_.now, "boss", "two", 0);
  settle({&one_, &two});
  (void)told(two);
  coordination::CommandBuilder command;
  command.erase_record(coordination::candidate_record_key("boss", SessionId(2)));
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, command.build());
  settle({&one_, &two});
  EXPECT_EQ(told(two), fmt::format("{} lost CLAIM_LOST", waits));
}

// The client cannot know whether the release or the session's end came first.
TEST_F(SessionCoreTest, AReleaseWithoutAnAnswerIsUnknownWhenTheSessionEnds) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  const OperationId asked = one_.core.release(backend_.now, "orders", 2);
  (void)one_.core.take_requests();
  backend_.expire(1);
  hear(one_);
  EXPECT_EQ(told(), fmt::format("expired SESSION_EXPIRED; {} outcome unknown SESSION_EXPIRED", asked));
}

// A session that is being closed is closed at the next server.
TEST_F(SessionCoreTest, AMoveDoesNotCloseASession) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  one_.core.close(backend_.now);
  backend_.coordinator().set_lagging(backend_.now, true);
  backend_.coordinator().tick(backend_.now);
  hear(one_);
  EXPECT_TRUE(one_.core.wants_stream());
  disconnect(one_);
  connect(one_);
  settle();
  EXPECT_FALSE(one_.core.wants_stream());
  EXPECT_EQ(create_of("orders/1"), 0);
}

TEST_F(SessionCoreTest, ARenewalThatFindsTheSessionGoneEndsItsClose) {
  open(one_);
  one_.core.on_keep_alive_sent(backend_.now);
  one_.core.close(backend_.now);
  one_.core.on_keep_alive_result(backend_.now, backend_.now, SessionCore::KeepAliveResult::kFailed);
  EXPECT_TRUE(one_.core.wants_stream());
  one_.core.on_keep_alive_result(backend_.now, backend_.now, SessionCore::KeepAliveResult::kGone);
  EXPECT_FALSE(one_.core.wants_stream());
  EXPECT_EQ(told(), "closed");
}

TEST_F(SessionCoreTest, OnlyAttachesInJeopardyCountTowardsAStuckRelease) {
  open(one_);
  (void)acquire(one_, "orders");
  settle();
  (void)told();
  const OperationId release = one_.core.release(backend_.now, "orders", 2);
  // The release is lost with each stream.
  const auto attach_after = [&](Duration time) {
    disconnect(one_);
    pass(time, {&one_});
    connect(one_);
    deliver(one_);
    backend_.settle();
    hear(one_);
  };
  // Two of these attaches come while the session is safe, and three in jeopardy.
  for (int turn = 0; turn < 5; ++turn) attach_after(kTtl / 3);
  EXPECT_EQ(told(), "jeopardy");
  attach_after(kTtl / 3);
  EXPECT_EQ(told(), fmt::format("expired JEOPARDY; {} outcome unknown JEOPARDY", release));
  EXPECT_TRUE(one_.core.take_requests().empty());
  EXPECT_FALSE(one_.core.wants_stream());
}

TEST_F(SessionCoreTest, AnotherWithTheSameSecretTakesOver) {
  open(one_);
  const StreamId other = backend_.open_stream();
  v1::SessionRequest attach;
  attach.set_session(1);
  attach.mutable_attach()->set_secret("0123456789abcdef");
  attach.mutable_attach()->set_incarnation(9);
  backend_.coordinator().request(backend_.now, other, attach);
  settle();
  EXPECT_EQ(told(), "expired TAKEN_OVER");
}

}  // namespace
}  // namespace conclave::client
