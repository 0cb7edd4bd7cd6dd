// Tests of sessions and their locks.
#include "layers/testing/sessions_fixture.h"

namespace conclave::layers {
namespace {

TEST_F(SessionsTest, OpensOnceAndSaysWhyNot) {
  open(7);
  const Revision revision = world_.view().revision();
  ask(open_of(7));  // a retry gets the same response
  EXPECT_EQ(settled(), "7 opened 10000");
  EXPECT_EQ(world_.view().revision(), revision);
  v1::SessionRequest other = open_of(7);
  other.mutable_open()->set_secret("another secret, of somebody else");
  ask(other);
  EXPECT_EQ(settled(), "7 error SESSION_EXISTS");
  other = open_of(8);
  other.mutable_open()->set_secret("short");
  ask(other);
  EXPECT_EQ(settled(), "8 error INVALID_REQUEST");
  other = open_of(8);
  other.mutable_open()->set_ttl_ms(999);
  ask(other);
  EXPECT_EQ(settled(), "8 error INVALID_TTL");
  ask(open_of(-8));
  EXPECT_EQ(settled(), "-8 error INVALID_REQUEST");
  world_.refuses_writes = true;
  ask(open_of(9));
  EXPECT_EQ(settled(), "9 error NO_QUORUM");
}

TEST_F(SessionsTest, OnlyWhoAttachedIsHeard) {
  open(7);
  const StreamId other = world_.sessions().open_stream();
  ask_at(other, acquire_of(7, 1, "orders"));
  EXPECT_EQ(said_to(other), "7#1 error NOT_ATTACHED");
  v1::SessionRequest wrong = attach_of(7, 2);
  wrong.mutable_attach()->set_secret("not the secret!!");
  ask_at(other, wrong);
  ask_at(other, attach_of(8, 1));
  world_.settle();
  EXPECT_EQ(said_to(other), "7 error WRONG_SECRET; 8 error SESSION_EXPIRED");
  // A later incarnation takes over. The earlier one is notified and refused from then on.
  ask_at(other, attach_of(7, 2));
  world_.settle();
  EXPECT_EQ(said_to(other), "7 attached");
  EXPECT_EQ(said(), "7 ended TAKEN_OVER");
  ask(attach_of(7, 1));
  EXPECT_EQ(settled(), "7 error TAKEN_OVER");
  // The client has seen a log index that this cluster never reached, as happens after a restore.
  v1::SessionRequest ahead = attach_of(7, 3);
  ahead.mutable_attach()->mutable_place()->set_index(world_.index() + 1);
  ask(ahead);
  EXPECT_EQ(settled(), "7 error PLACE_UNKNOWN");
}

TEST_F(SessionsTest, OnesWaitInLineAndEachReleaseWakesTheNext) {
  for (const int64_t session : {1, 2, 3}) open(session);
  for (const int64_t session : {1, 2, 3}) ask(acquire_of(session, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+; 2#1 claimed orders@3; 3#1 claimed orders@4");
  ask(release_of(1, 2, "orders", 2));
  EXPECT_EQ(settled(), "1#2 released; 2 granted orders@3");
  // A retry of the release succeeds without a second effect.
  ask(release_of(1, 2, "orders", 2));
  EXPECT_EQ(settled(), "1#2 released");
  ask(release_of(1, 3, "orders", 2));
  EXPECT_EQ(settled(), "1#3 was lost");
  world_.expire(2);
  EXPECT_EQ(said(), "2 ended EXPIRED; 3 granted orders@4");
  EXPECT_EQ(world_.sessions().attached(), 2U);
}

TEST_F(SessionsTest, DeeperNamesAreOtherLocks) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders/42"));
  ask(acquire_of(2, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders/42@2+; 2#1 claimed orders@3+");
  ask(acquire_of(2, 2, "orders/42"));
  ask(acquire_of(1, 2, "orders"));
  EXPECT_EQ(settled(), "2#2 claimed orders/42@4; 1#2 claimed orders@5");
}

TEST_F(SessionsTest, RecipesClientsStandInTheSameLine) {
  open(1);
  open(2);
  world_.put("orders/abc");
  ask(acquire_of(1, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@3");
  world_.put("orders/def");
  ask(acquire_of(2, 1, "orders"));
  EXPECT_EQ(settled(), "2#1 claimed orders@5");
  world_.erase("orders/abc");
  EXPECT_EQ(said(), "1 granted orders@3");
  ask(release_of(1, 2, "orders", 3));
  EXPECT_EQ(settled(), "1#2 released");
  world_.erase("orders/def");
  EXPECT_EQ(said(), "2 granted orders@5");
}

TEST_F(SessionsTest, TryPutsNothingWhereItWouldBlock) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders", true));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+");
  const Revision revision = world_.view().revision();
  ask(acquire_of(2, 1, "orders", true));
  EXPECT_EQ(settled(), "2#1 error WOULD_BLOCK");
  EXPECT_EQ(world_.view().revision(), revision);
  ask(acquire_of(1, 2, "orders", true));
  EXPECT_EQ(settled(), "1#2 error ALREADY_HELD");
  ask(acquire_of(1, 3, "orders"));
  EXPECT_EQ(settled(), "1#3 error ALREADY_HELD");
}

TEST_F(SessionsTest, SomebodyWhoComesBetweenTheLookAndTheEntryOfATry) {
  open(1);
  ask(acquire_of(1, 1, "orders", true));
  ASSERT_EQ(world_.writes_waiting(), 1U);
  world_.put("orders/abc");
  EXPECT_EQ(settled(), "1#1 error WOULD_BLOCK");
  EXPECT_EQ(create_of("orders/1"), 0);
}

TEST_F(SessionsTest, AWaitThatIsOverLeavesNothing) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders"));
  v1::SessionRequest request = acquire_of(2, 1, "orders");
  request.mutable_acquire()->set_up_to_ms(500);
  ask(request);
  EXPECT_EQ(settled(), "1#1 claimed orders@2+; 2#1 claimed orders@3");
  EXPECT_EQ(world_.sessions().next_deadline(), world_.now + milliseconds(500));
  world_.now += milliseconds(500);
  world_.sessions().tick(world_.now);
  EXPECT_EQ(settled(), "2#1 error WOULD_BLOCK");
  EXPECT_EQ(create_of("orders/2"), 0);
  EXPECT_EQ(world_.sessions().waiters(), 0U);
}

TEST_F(SessionsTest, AWaitThatIsOverIsToldToWhoSpeaksForTheSessionThen) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders"));
  v1::SessionRequest request = acquire_of(2, 1, "orders");
  request.mutable_acquire()->set_up_to_ms(500);
  ask(request);
  world_.settle();
  const StreamId other = world_.sessions().open_stream();
  ask_at(other, attach_of(2, 2));
  world_.settle();
  EXPECT_EQ(said_to(other), "2 attached orders@3");
  world_.now += milliseconds(500);
  world_.sessions().tick(world_.now);
  world_.settle();
  EXPECT_EQ(said_to(other), "2#1 error WOULD_BLOCK");
}

TEST_F(SessionsTest, SeveralLocksAtOnce) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "b"));
  world_.settle();
  v1::SessionRequest both = acquire_of(2, 1, "a");
  both.mutable_acquire()->add_names("b");
  ask(both);
  EXPECT_EQ(settled(), "1#1 claimed b@2+; 2#1 claimed a@3+ b@3");
  ask(release_of(1, 2, "b", 2));
  EXPECT_EQ(settled(), "1#2 released; 2 granted b@3");
  both = acquire_of(2, 2, "c");
  both.mutable_acquire()->add_names("d");
  ask(both);
  EXPECT_EQ(settled(), "2#2 error HOLDS_OTHERS");
  both.mutable_acquire()->set_while_holding(true);
  both.set_sequence(3);
  ask(both);
  EXPECT_EQ(settled(), "2#3 claimed c@5+ d@5+");
  both.set_sequence(4);
  both.mutable_acquire()->add_names("c");
  ask(both);
  EXPECT_EQ(settled(), "2#4 error INVALID_REQUEST");
}

// A session attaches while claims are still being rechecked after a large entry. Its list of claims must be current.
TEST_F(SessionsTest, WhatIsListedIsSoWhileClaimsAreLookedAtAgain) {
  TestWorld world({.events_per_entry_max = 1});
  const StreamId stream = world.sessions().open_stream();
  const auto request = [&](const v1::SessionRequest& what) { world.sessions().request(world.now, stream, what); };
  for (const int64_t session : {1, 2}) request(open_of(session));
  world.settle();
  v1::SessionRequest both = acquire_of(1, 1, "a");
  both.mutable_acquire()->add_names("b");
  request(both);
  request(acquire_of(2, 1, "a"));
  world.settle();
  request(attach_of(2, 2));
  world.sent.clear();
  world.expire(1);
  world.settle();
  std::string said;
  for (const v1::SessionResponse& response : world.sent[stream]) said += describe(response) + "; ";
  EXPECT_EQ(said, "1 ended EXPIRED; 2 attached a@3+; 2 granted a@3; ");
}

// An Acquire in flight counts as held when the session requests several more locks.
TEST_F(SessionsTest, SeveralLocksTwiceAtOnce) {
  open(1);
  v1::SessionRequest both = acquire_of(1, 1, "a");
  both.mutable_acquire()->add_names("b");
  ask(both);
  both = acquire_of(1, 2, "c");
  both.mutable_acquire()->add_names("d");
  ask(both);
  EXPECT_EQ(settled(), "1#2 error HOLDS_OTHERS; 1#1 claimed a@2+ b@2+");
  ask(release_of(1, 3, "a", 2));
  ask(release_of(1, 4, "b", 2));
  both.set_sequence(5);
  EXPECT_EQ(settled(), "1#3 released; 1#4 released");
  ask(both);
  EXPECT_EQ(settled(), "1#5 claimed c@5+ d@5+");
}

TEST_F(SessionsTest, CancelTakesBackWhatWaitsAndWhatIsUnderWay) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders"));
  ask(acquire_of(2, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+; 2#1 claimed orders@3");
  ask(cancel_of(2, 2, 1, "orders"));
  EXPECT_EQ(settled(), "2#1 error CANCELLED; 2#2 cancelled");
  EXPECT_EQ(create_of("orders/2"), 0);
  // Cancel the operation before its entry is applied.
  ask(acquire_of(2, 3, "orders"));
  ask(cancel_of(2, 4, 3, "orders"));
  EXPECT_EQ(said(), "");
  EXPECT_EQ(settled(), "2#3 error CANCELLED; 2#4 cancelled");
  EXPECT_EQ(create_of("orders/2"), 0);
  // A retry of the cancellation has no further effect.
  ask(cancel_of(2, 4, 3, "orders"));
  EXPECT_EQ(settled(), "2#4 cancelled");
  EXPECT_EQ(world_.sessions().waiters(), 0U);
}

// An Acquire with an unknown outcome is cancelled. If its entry is applied afterwards, it must have no effect.
TEST_F(SessionsTest, WhatWasCancelledDoesNotHappenLater) {
  open(1);
  ask(acquire_of(1, 1, "orders"));
  world_.delay_write();
  EXPECT_EQ(said(), "1#1 error UNKNOWN_OUTCOME");
  ask(cancel_of(1, 2, 1, "orders"));
  EXPECT_EQ(settled(), "1#2 cancelled");
  world_.apply_late();
  EXPECT_EQ(create_of("orders/1"), 0);
}

// A try-lock has an unknown outcome, and the client retries after another session took the lock. The refusal may be
// sent only once the first attempt can no longer take effect.
TEST_F(SessionsTest, WhatWasRefusedDoesNotHappenLater) {
  open(1);
  ask(acquire_of(1, 1, "orders", true));
  world_.delay_write();
  world_.put("orders/abc");
  ask(attach_of(1, 2));
  const v1::SessionRequest again = asked_again(acquire_of(1, 1, "orders", true));
  world_.settle();
  ask(again);
  EXPECT_EQ(settled(), "1#1 error UNKNOWN_OUTCOME; 1 attached; 1#1 error WOULD_BLOCK");
  world_.erase("orders/abc");
  world_.apply_late();
  EXPECT_EQ(create_of("orders/1"), 0);
}

TEST_F(SessionsTest, ARepeatedAcquireIsAnsweredFromTheState) {
  open(1);
  ask(acquire_of(1, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+");
  const StreamId other = attached_elsewhere(1);
  EXPECT_EQ(said_to(other), "1 attached orders@2+");
  const v1::SessionRequest again = asked_again(acquire_of(1, 1, "orders"));
  ask_at(other, again);
  world_.settle();
  EXPECT_EQ(said_to(other), "1#1 claimed orders@2+");
  world_.erase("orders/1");
  ask_at(other, again);
  world_.settle();
  EXPECT_EQ(said_to(other), "1 lost orders@2 DELETED; 1#1 error CLAIM_LOST");
}

TEST_F(SessionsTest, AStreamThatEndsLeavesAllAsItIs) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders"));
  ask(acquire_of(2, 1, "orders"));
  world_.settle();
  world_.sessions().close_stream(stream_);
  EXPECT_EQ(world_.sessions().attached(), 0U);
  EXPECT_EQ(world_.sessions().waiters(), 0U);
  world_.erase("orders/1");
  stream_ = world_.sessions().open_stream();
  ask(attach_of(2, 2));
  ask(attach_of(1, 2));
  EXPECT_EQ(settled(), "2 attached orders@3+; 1 attached");
}

TEST_F(SessionsTest, WhoIsGoneIsWithdrawn) {
  stand_in_line();
  world_.sessions().withdraw(world_.now, stream_, SessionId(2), 1);
  world_.settle();
  EXPECT_EQ(create_of("orders/2"), 0);
  // The client disconnects while the entry is in flight, once with a known outcome and once with an unknown one.
  for (const bool knows : {true, false}) {
    ask(acquire_of(2, knows ? 2 : 3, "orders"));
    world_.sessions().withdraw(world_.now, stream_, SessionId(2), knows ? 2 : 3);
    if (!knows) world_.delay_write();
    world_.settle();
    world_.apply_late();
    world_.settle();
    EXPECT_EQ(create_of("orders/2"), 0);
  }
  EXPECT_EQ(world_.sessions().waiters(), 0U);
}

// A Cancel gets a response even if its target's client disconnects while the target is in flight.
TEST_F(SessionsTest, ACancelOfWhatIsWithdrawnIsAnswered) {
  stand_in_line();
  (void)said();
  uint64_t sequence = 1;
  for (const char how : {'n', 'g', 'u'}) {
    SCOPED_TRACE(how);
    const StreamId call = call_of(2);
    const uint64_t target = ++sequence;
    ask_at(call, acquire_of(2, target, how == 'g' ? "orders" : "other"));  // the session is already queued for "orders"
    ask(cancel_of(2, ++sequence, target, "other"));
    world_.sessions().withdraw(world_.now, call, SessionId(2), target);
    world_.sessions().close_stream(call);
    if (how == 'u') world_.lose_write();
    EXPECT_EQ(settled(), fmt::format("2#{} cancelled", sequence));
    EXPECT_EQ(create_of("other/2"), 0);
  }
}

// A Cancel gets a response whatever the result of its target is.
TEST_F(SessionsTest, ACancelIsAnsweredWhateverIsDecided) {
  open(1);
  ask(acquire_of(1, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+");
  // The claim has been deleted by the time the Acquire is retried.
  const StreamId other = attached_elsewhere(1);
  (void)said_to(other);
  world_.erase("orders/1");
  ask_at(other, asked_again(acquire_of(1, 1, "orders")));
  ask_at(other, cancel_of(1, 2, 1, "orders"));
  world_.settle();
  EXPECT_EQ(said_to(other), "1 lost orders@2 DELETED; 1#1 error CLAIM_LOST; 1#2 cancelled");
  // Two cancellations target the same operation.
  ask_at(other, acquire_of(1, 3, "orders"));
  ask_at(other, cancel_of(1, 4, 3, "orders"));
  ask_at(other, cancel_of(1, 5, 3, "orders"));
  world_.settle();
  EXPECT_EQ(said_to(other), "1#3 error CANCELLED; 1#4 cancelled; 1#5 cancelled");
  EXPECT_EQ(create_of("orders/1"), 0);
  // An operation that creates no claim takes effect despite the cancellation.
  ask_at(other, acquire_of(1, 6, "orders"));
  world_.settle();
  (void)said_to(other);
  ask_at(other, release_of(1, 7, "orders", create_of("orders/1")));
  ask_at(other, cancel_of(1, 8, 7, "orders"));
  world_.settle();
  EXPECT_EQ(said_to(other), "1#7 released; 1#8 cancelled");
}

// A waiting operation is still notified after a unary call for the same lock is withdrawn.
TEST_F(SessionsTest, WhatAnotherOperationWaitsForIsToldOf) {
  stand_in_line();
  (void)said();
  const StreamId call = call_of(2);
  ask_at(call, acquire_of(2, 2, "orders"));
  world_.sessions().withdraw(world_.now, call, SessionId(2), 2);
  world_.lose_write();
  world_.settle();
  // The same holds if a later incarnation overtakes the unary call.
  ask_at(call, acquire_of(2, 3, "orders"));
  world_.sessions().withdraw(world_.now, call, SessionId(2), 3);
  world_.apply({.kind = keyspace::CommandKind::kInternal, .session = SessionId(2), .incarnation = 2, .sequence = 9},
               CommandBuilder().build());
  world_.settle();
  world_.erase("orders/1");
  EXPECT_EQ(settled(), "1 lost orders@2 DELETED; 2 granted orders@3");
}

// Another server may already have reported the grant to the client, so this server must not withdraw the claim.
TEST_F(SessionsTest, WhatWasGrantedMeanwhileIsNotTakenBack) {
  stand_in_line();
  world_.sessions().withdraw(world_.now, stream_, SessionId(2), 1);
  ASSERT_EQ(world_.writes_waiting(), 1U);
  (void)said();
  world_.erase("orders/1");
  EXPECT_EQ(settled(), "1 lost orders@2 DELETED; 2 granted orders@3");
  EXPECT_EQ(create_of("orders/2"), 3);
  ask(release_of(2, 2, "orders", 3));
  EXPECT_EQ(settled(), "2#2 released");
}

// If the timeout and the grant coincide, the client gets the grant.
TEST_F(SessionsTest, AWaitThatEndsInItsGrantIsGranted) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "a"));
  ask(acquire_of(1, 2, "b"));
  world_.settle();
  v1::SessionRequest request = operation_of(2, 1);
  for (const char* name : {"a", "b"}) request.mutable_acquire()->add_names(name);
  request.mutable_acquire()->set_up_to_ms(500);
  ask(request);
  world_.settle();
  (void)said();
  world_.erase("a/1");
  EXPECT_EQ(said(), "1 lost a@2 DELETED; 2 granted a@4");
  world_.now += milliseconds(500);
  world_.sessions().tick(world_.now);
  world_.erase("b/1");
  EXPECT_EQ(settled(), "1 lost b@3 DELETED; 2 granted a@4; 2 granted b@4");
  // If only some of the locks were granted at the timeout, all claims are withdrawn.
  request.set_sequence(2);
  ask(release_of(2, 3, "a", 4));
  ask(release_of(2, 4, "b", 4));
  ask(acquire_of(1, 3, "b"));
  world_.settle();
  ask(request);
  world_.settle();
  (void)said();
  world_.now += milliseconds(500);
  world_.sessions().tick(world_.now);
  EXPECT_EQ(settled(), "2#2 error WOULD_BLOCK");
  EXPECT_EQ(create_of("a/2"), 0);
  EXPECT_EQ(create_of("b/2"), 0);
}

// One of several claims is lost and acquired again. The first operation's timeout must not withdraw the new claim.
TEST_F(SessionsTest, AWaitThatEndsTakesOnlyWhatIsItsOwn) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "a"));
  ask(acquire_of(1, 2, "b"));
  world_.settle();
  v1::SessionRequest request = operation_of(2, 1);
  for (const char* name : {"a", "b"}) request.mutable_acquire()->add_names(name);
  request.mutable_acquire()->set_up_to_ms(500);
  ask(request);
  world_.settle();
  (void)said();
  world_.erase("a/2");
  EXPECT_EQ(settled(), "2 lost a@4 DELETED");
  ask(acquire_of(2, 2, "a"));
  EXPECT_EQ(settled(), "2#2 claimed a@6");
  world_.now += milliseconds(500);
  world_.sessions().tick(world_.now);
  EXPECT_EQ(settled(), "2#1 error WOULD_BLOCK");
  EXPECT_EQ(create_of("b/2"), 0);
  EXPECT_EQ(create_of("a/2"), 6);
  world_.erase("a/1");
  EXPECT_EQ(settled(), "1 lost a@2 DELETED; 2 granted a@6");
}

// A claim that a later incarnation has requested again is not withdrawn for the earlier incarnation.
TEST_F(SessionsTest, WhatALaterIncarnationAskedForIsNotTakenBack) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "orders"));
  world_.settle();
  ask(acquire_of(2, 1, "orders"));
  world_.sessions().withdraw(world_.now, stream_, SessionId(2), 1);
  world_.delay_write();
  ASSERT_EQ(world_.writes_waiting(), 1U);  // the empty command that uses up the sequence number
  CommandBuilder elsewhere;
  elsewhere.put("orders/2", {}, LeaseId(2));
  world_.apply({.kind = keyspace::CommandKind::kInternal, .session = SessionId(2), .incarnation = 2, .sequence = 2},
               elsewhere.build());
  world_.settle();
  EXPECT_EQ(create_of("orders/2"), 3);
  world_.apply_late();
  world_.settle();
  EXPECT_EQ(create_of("orders/2"), 3);
}

// The limit on claims never blocks a release.
TEST_F(SessionsTest, AtTheBoundOfClaimsWhatIsHeldCanBeReleased) {
  TestWorld world({.claims_per_session_max = 2});
  const StreamId stream = world.sessions().open_stream();
  const auto ask = [&](const v1::SessionRequest& request) {
    world.sessions().request(world.now, stream, request);
    world.settle();
    std::string out;
    for (const v1::SessionResponse& each : std::exchange(world.sent[stream], {})) out += describe(each);
    return out;
  };
  (void)ask(open_of(1));
  EXPECT_EQ(ask(acquire_of(1, 1, "a")), "1#1 claimed a@2+");
  EXPECT_EQ(ask(acquire_of(1, 2, "b")), "1#2 claimed b@3+");
  EXPECT_EQ(ask(acquire_of(1, 3, "c")), "1#3 error OVERLOADED");
  EXPECT_EQ(ask(release_of(1, 4, "a", 2)), "1#4 released");
  EXPECT_EQ(ask(acquire_of(1, 5, "c")), "1#5 claimed c@5+");
}

// A session's lease can have other keys that sort before its claims.
TEST_F(SessionsTest, AllClaimsAreListedAmongManyKeys) {
  open(1);
  ask(acquire_of(1, 1, "orders"));
  world_.settle();
  (void)said();
  for (int i = 0; i < 3000; ++i) world_.put(fmt::format("data/{:04}", i), LeaseId(1));
  world_.sessions().close_stream(stream_);
  stream_ = world_.sessions().open_stream();
  ask(attach_of(1, 2));
  EXPECT_EQ(settled(), "1 attached orders@2+");
}

// A lease with many keys is scanned over several turns of the event loop.
TEST_F(SessionsTest, AClaimMadeWhileTheKeysAreLookedThroughIsListed) {
  open(1);
  for (int i = 0; i < 600; ++i) world_.put(fmt::format("key{:03}", i), LeaseId(1));
  ask(attach_of(1, 2));
  ASSERT_TRUE(world_.step());
  EXPECT_EQ(said(), "") << "it was asked for the first of them";
  // Create claims both before and after the scan's current position.
  world_.put("a/1", LeaseId(1));
  world_.put("z/1", LeaseId(1));
  world_.put("b/2", LeaseId(1));
  EXPECT_EQ(settled(), "1 attached a@602+ z@603+");
}

TEST_F(SessionsTest, ClosingEndsAllInOneRevision) {
  open(1);
  open(2);
  ask(acquire_of(1, 1, "a"));
  ask(acquire_of(1, 2, "b"));
  ask(acquire_of(2, 1, "a"));
  world_.settle();
  (void)said();
  const Revision before = world_.view().revision();
  v1::SessionRequest close = operation_of(1, 0);
  close.mutable_close();
  ask(close);
  EXPECT_EQ(settled(), "1 ended CLOSED; 1 closed; 2 granted a@4");
  EXPECT_EQ(world_.view().revision().value(), before.value() + 1);
}

TEST_F(SessionsTest, KeepAlivesOfAllInOneMessage) {
  for (const int64_t session : {1, 2, 3}) open(session);
  v1::SessionRequest keep;
  keep.mutable_keep_alive()->set_id(5);
  ask(keep);
  EXPECT_EQ(settled(), "0 kept 5 gone 0 failed 0");
  keep.mutable_keep_alive()->add_sessions(2);
  keep.mutable_keep_alive()->add_sessions(4);
  ask(keep);
  EXPECT_EQ(settled(), "0 kept 5 gone 0 failed 1");
}

TEST(SessionKeepAlives, NoMoreAreAskedAtOnceThanTheReplicaTakesAndAStreamHasSomeUnderWay) {
  TestWorld world({.keep_alives_under_way_max = 10});
  const StreamId stream = world.sessions().open_stream();
  v1::SessionRequest open;
  open.mutable_open()->set_secret(std::string(kSecret));
  open.mutable_open()->set_ttl_ms(10'000);
  for (int64_t session = 1; session <= 3; ++session) {
    open.set_session(session);
    world.sessions().request(world.now, stream, open);
  }
  world.settle();
  world.sent.clear();
  v1::SessionRequest keep;
  for (uint64_t id = 1; id <= 65; ++id) {
    keep.mutable_keep_alive()->set_id(id);
    world.sessions().request(world.now, stream, keep);
  }
  ASSERT_EQ(world.sent[stream].size(), 1U);
  EXPECT_EQ(describe(world.sent[stream].front()), "0 error OVERLOADED");
  EXPECT_EQ(world.keep_alives_waiting(), 10U);
  world.settle();
  EXPECT_EQ(world.sent[stream].size(), 65U);
  EXPECT_EQ(describe(world.sent[stream].back()), "0 kept 64 gone 0 failed 0");
}

TEST_F(SessionsTest, AnOwnerIsAskedAndForced) {
  open(1);
  ask(acquire_of(1, 1, "orders"));
  EXPECT_EQ(settled(), "1#1 claimed orders@2+");
  const std::string record = request_record_key("orders/1");
  CommandBuilder request;
  request.if_created("orders/1", Revision(2))
      .put_record(record, encode(RequestRecord{.token = 2, .note = "soon"}), LeaseId(1));
  world_.apply({.kind = keyspace::CommandKind::kInternal}, request.build());
  EXPECT_EQ(said(), "1 asked for orders@2 soon");
  ask(attach_of(1, 2));
  EXPECT_EQ(settled(), "1 attached orders@2+; 1 asked for orders@2 soon");
  CommandBuilder force;
  force.if_created("orders/1", Revision(2))
      .put_record(record, encode(RequestRecord{.token = 2, .forced = true, .note = "now"}), LeaseId(1))
      .erase("orders/1");
  world_.apply({.kind = keyspace::CommandKind::kInternal}, force.build());
  EXPECT_EQ(said(), "1 lost orders@2 FORCED now");
  // A forced release is reported on every attachment until the session acquires the lock again.
  ask(attach_of(1, 2));
  EXPECT_EQ(settled(), "1 lost orders@2 FORCED now; 1 attached");
  ask(acquire_of(1, 9, "orders"));
  (void)settled();
  ask(attach_of(1, 3));
  EXPECT_EQ(settled(), "1 attached orders@4+");
  // Releasing the claim also deletes its release request.
  ask(release_of(1, 10, "orders", 4));
  EXPECT_EQ(settled(), "1#10 released");
  EXPECT_EQ(world_.view().record(record), nullptr);
}

}  // namespace
}  // namespace conclave::layers
