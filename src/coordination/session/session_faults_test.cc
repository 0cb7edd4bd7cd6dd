// Tests of sessions with expired owners, lagging servers and invalid requests.
#include "coordination/testing/sessions_fixture.h"

namespace conclave::coordination {
namespace {

// ---- Lock delay ----

TEST_F(SessionsTest, AnOwnersClaimLingersAndAWaitersDoesNot) {
  for (const int64_t session : {1, 2, 3}) open(session);
  for (const int64_t session : {1, 2}) {
    v1::SessionRequest request = acquire_of(session, 1, "orders");
    request.mutable_acquire()->set_lock_delay_ms(5000);
    send_request(request);
  }
  send_request(acquire_of(3, 1, "orders"));
  EXPECT_EQ(run_until_idle(), "1#1 claimed orders@2+; 2#1 claimed orders@3; 3#1 claimed orders@4");
  EXPECT_FALSE(has_lock_delay(backend_.view(), LeaseId(3)));
  EXPECT_TRUE(has_lock_delay(backend_.view(), LeaseId(2)));
  EXPECT_FALSE(encode_expiry_with_lock_delay(backend_.view(), LeaseId(2)));  // the delay does not apply to a waiter
  const auto body = encode_expiry_with_lock_delay(backend_.view(), LeaseId(1));
  ASSERT_TRUE(body);
  backend_.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1), .lease = LeaseId(1)}, *body);
  EXPECT_EQ(responses(), "1 ended EXPIRED");
  const auto claim = backend_.view().get("orders/1");
  ASSERT_TRUE(claim);
  EXPECT_EQ(claim->create.value(), 2);
  EXPECT_EQ(backend_.view().lease(claim->lease)->ttl_ms, 5000);
  EXPECT_FALSE(backend_.view().lease(LeaseId(1)));
  backend_.expire(claim->lease.value());
  EXPECT_EQ(responses(), "2 granted orders@3");
}

// The longest names, a delay of its own for each, and waits behind several holders make the largest command.
TEST_F(SessionsTest, ASessionAtTheLimitOfClaimsExpiresWithAllItsDelays) {
  const uint32_t count = CoordinatorOptions().claims_per_session_max;
  const auto name_of_lock = [](uint32_t number) { return fmt::format("{:0512}", number); };
  for (const int64_t session : {1, 2, 3, 4}) {
    open(session);
    for (uint32_t number = 1; number <= (session == 4 ? count : 300); ++number) {
      v1::SessionRequest request = acquire_of(session, number, name_of_lock(number));
      request.mutable_acquire()->set_at_once(3);
      request.mutable_acquire()->set_lock_delay_ms(1000 + number);
      send_request(request);
      ASSERT_FALSE(run_until_idle().contains("error"));
    }
  }
  const auto body = encode_expiry_with_lock_delay(backend_.view(), LeaseId(4));
  ASSERT_TRUE(body);
  EXPECT_LT(body->size(), kEntryBytesMax - 1024);
  backend_.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1), .lease = LeaseId(4)}, *body);
  EXPECT_FALSE(backend_.view().lease(LeaseId(4)));
  EXPECT_EQ(create_revision_of(name_of_lock(1) + "/4"), 0);
  for (uint32_t number = 301; number <= count; ++number) ASSERT_NE(create_revision_of(name_of_lock(number) + "/4"), 0);
}

// The waiter gets the lock after its expiry was planned, so the expiry must fail and be planned again with the delay.
TEST_F(SessionsTest, AWaiterThatBecameOwnerIsNotEndedAsOne) {
  for (const int64_t session : {1, 2}) open(session);
  send_request(acquire_of(1, 1, "a"));
  for (const std::string name : {"a", "b"}) {
    v1::SessionRequest request = acquire_of(2, name == "a" ? 1 : 2, name);
    request.mutable_acquire()->set_lock_delay_ms(5000);
    send_request(request);
  }
  backend_.settle();
  const auto body = encode_expiry_with_lock_delay(backend_.view(), LeaseId(2));
  ASSERT_TRUE(body);
  backend_.erase("a/1");
  backend_.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1), .lease = LeaseId(2)}, *body);
  EXPECT_TRUE(backend_.view().lease(LeaseId(2)));
  const auto again = encode_expiry_with_lock_delay(backend_.view(), LeaseId(2));
  backend_.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1), .lease = LeaseId(2)}, *again);
  EXPECT_FALSE(backend_.view().lease(LeaseId(2)));
  EXPECT_NE(create_revision_of("a/2"), 0);
  EXPECT_NE(create_revision_of("b/2"), 0);
}

// ---- A server that lags ----

TEST_F(SessionsTest, ALaggingServerHandsItsSessionsOverStreamByStream) {
  for (const int64_t session : {1, 2, 3}) open(session);
  const StreamId second = backend_.open_stream();
  const StreamId third = backend_.open_stream();
  (void)backend_.open_stream();  // a stream without sessions
  for (const int64_t session : {4, 5}) send_on(second, open_of(session));
  send_on(third, open_of(6));
  backend_.settle();
  (void)responses_of(second);
  (void)responses_of(third);
  send_request(acquire_of(1, 1, "orders"));
  send_on(second, acquire_of(4, 1, "orders"));
  backend_.settle();
  (void)responses();
  (void)responses_of(second);
  EXPECT_EQ(backend_.coordinator().waiters(), 1U);
  backend_.coordinator().set_lagging(backend_.now, true);
  EXPECT_EQ(backend_.coordinator().next_deadline(), backend_.now);
  backend_.coordinator().tick(backend_.now);
  EXPECT_EQ(responses(), "1 ended MOVED; 2 ended MOVED; 3 ended MOVED");
  EXPECT_EQ(responses_of(second), "");
  // At 300 sessions a second, redirecting three takes 10 ms.
  EXPECT_EQ(backend_.coordinator().next_deadline(), backend_.now + milliseconds(10));
  // A session that attaches again stays on this server and keeps its lock.
  send_request(attach_of(1, 2));
  EXPECT_EQ(run_until_idle(), "1 attached orders@2+");
  backend_.now += milliseconds(10);
  backend_.coordinator().set_lagging(backend_.now, true);
  backend_.coordinator().tick(backend_.now);
  EXPECT_EQ(responses_of(second), "4 ended MOVED; 5 ended MOVED");
  EXPECT_EQ(backend_.coordinator().waiters(), 0U);
  EXPECT_NE(create_revision_of("orders/4"), 0) << "nothing is given up";
  send_on(second, acquire_of(4, 2, "other"));
  backend_.settle();
  EXPECT_EQ(responses_of(second), "4#2 error NOT_ATTACHED");
  // Once the server has caught up, it redirects no more sessions.
  backend_.coordinator().set_lagging(backend_.now, false);
  EXPECT_EQ(backend_.coordinator().next_deadline(), kNever);
  EXPECT_EQ(responses_of(third), "");
  EXPECT_EQ(backend_.coordinator().redirected_sessions(), 5U);
  EXPECT_EQ(backend_.coordinator().attached(), 2U);
  // If the server lags again, the rate limit from the last redirect still applies.
  backend_.coordinator().set_lagging(backend_.now, true);
  EXPECT_GT(backend_.coordinator().next_deadline(), backend_.now);
  backend_.now += milliseconds(10);
  backend_.coordinator().close_stream(stream_);
  backend_.coordinator().tick(backend_.now);
  EXPECT_EQ(responses_of(third), "6 ended MOVED");
  EXPECT_EQ(backend_.coordinator().attached(), 0U);
}

// ---- Bad input ----

TEST_F(SessionsTest, BadNamesAndSizesAreRefusedBeforeTheLog) {
  open(1);
  const uint64_t index = backend_.index();
  uint64_t sequence = 0;
  for (const std::string& name : {std::string(), std::string(513, 'n'), std::string("a\0b", 3), std::string("\xff"),
                                  std::string("/.conclave/x")}) {
    send_request(acquire_of(1, ++sequence, name));
    EXPECT_EQ(run_until_idle(), fmt::format("1#{} error INVALID_NAME", sequence));
  }
  v1::SessionRequest request = acquire_of(1, ++sequence, "orders");
  request.mutable_acquire()->set_note(std::string(257, 'n'));
  send_request(request);
  request = acquire_of(1, ++sequence, "orders");
  request.mutable_acquire()->set_lock_delay_ms(60'001);
  send_request(request);
  request = campaign_of(1, ++sequence, "orders", 0);
  request.mutable_campaign()->set_value(std::string(65'537, 'v'));
  send_request(request);
  send_request(acquire_of(1, 0, "orders"));
  ++sequence;
  send_request(cancel_of(1, sequence, sequence, "orders"));
  send_request(operation_of(1, ++sequence));
  EXPECT_EQ(run_until_idle(),
            "1#6 error INVALID_REQUEST; 1#7 error INVALID_REQUEST; 1#8 error INVALID_REQUEST; 1 error INVALID_REQUEST; "
            "1#9 error INVALID_REQUEST; 1#10 error INVALID_REQUEST");
  EXPECT_EQ(backend_.index(), index);
}

TEST_F(SessionsTest, TooManyUnderWayAreRefused) {
  open(1);
  for (uint64_t sequence = 1; sequence <= 64; ++sequence)
    send_request(acquire_of(1, sequence, fmt::format("n{}", sequence)));
  EXPECT_EQ(responses(), "");
  send_request(acquire_of(1, 65, "n65"));
  EXPECT_EQ(responses(), "1#65 error OVERLOADED");
}

TEST(ClaimRecord, RecordsAreReadBackAndOthersRefused) {
  ClaimRecord claim{.kind = ClaimKind::kElection, .lock_delay_ms = 60'000, .note = "n"};
  ClaimRecord claim_back;
  ASSERT_TRUE(decode(encode(claim), claim_back));
  EXPECT_EQ(claim, claim_back);
  for (const int32_t priority : {0, 1, -1, INT32_MAX, INT32_MIN}) {
    const CandidateRecord candidate{.priority = priority, .value = "v"};
    CandidateRecord back;
    ASSERT_TRUE(decode(encode(candidate), back));
    EXPECT_EQ(candidate, back);
    // Both record types keep the candidate's priority and age, and reject an encoded log index of zero.
    const ClaimRecord bound{.kind = ClaimKind::kElection, .priority = priority, .campaign_index = LogIndex(300)};
    ASSERT_TRUE(decode(encode(bound), claim_back));
    EXPECT_EQ(bound, claim_back);
    const CandidateRecord returned{.priority = priority, .value = "v", .campaign_index = LogIndex(300)};
    ASSERT_TRUE(decode(encode(returned), back));
    EXPECT_EQ(returned, back);
    EXPECT_FALSE(decode(encode(candidate) + std::string(1, '\0'), back));
    EXPECT_FALSE(decode(encode(claim) + std::string("\x05\0", 2), claim_back));
    EXPECT_FALSE(decode(encode(claim) + "\x05", claim_back));
  }
  const ReleaseRequestRecord request{.token = 9, .forced = true, .note = "x"};
  ReleaseRequestRecord request_back;
  ASSERT_TRUE(decode(encode(request), request_back));
  EXPECT_EQ(request, request_back);
  for (const std::string& bad : {std::string(), std::string("\x02"), encode(claim) + "x", encode(claim).substr(0, 3)}) {
    EXPECT_FALSE(decode(bad, claim_back));
    CandidateRecord candidate;
    EXPECT_FALSE(decode(bad, candidate));
    EXPECT_FALSE(decode(bad, request_back));
  }
  std::string name;
  SessionId session;
  ASSERT_TRUE(decode_candidate_key(candidate_record_key("a/b", SessionId(0x7f)), name, session));
  EXPECT_EQ(name, "a/b");
  EXPECT_EQ(session, SessionId(0x7f));
  for (const std::string& bad :
       {std::string("candidate/"), std::string("candidate/a\0", 12), std::string("candidate/a"),
        std::string("candidate/a\0zz", 14), std::string("claim/a\0001", 9)}) {
    EXPECT_FALSE(decode_candidate_key(bad, name, session)) << bad;
  }
}

}  // namespace
}  // namespace conclave::coordination
