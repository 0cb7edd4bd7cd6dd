// Tests of shared locks and semaphores, both of the rule for holders and through the session protocol.
#include "coordination/claims/shared_lock_queue.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "coordination/claims/session_end.h"
#include "coordination/inspection/listing.h"
#include "coordination/testing/fake_backend.h"

namespace conclave::coordination {
namespace {

SharedLockQueue::Claim claim_at(int64_t create) {
  return {.create = Revision(create), .key = fmt::format("k{}", create)};
}

// The i-th claim holds the lock if it and all earlier claims allow at least i holders.
TEST(SharedLockQueue, HoldersAreAsTheRuleSays) {
  Random random(7);
  SharedLockQueue line;
  std::map<int64_t, uint32_t> claims;
  for (int64_t step = 1; step <= 3000; ++step) {
    if (claims.empty() || random.coin()) {
      const uint32_t draw = static_cast<uint32_t>(random.below(6));
      claims[step] = draw == 0 ? kUnlimitedHolders : draw;
      line.put(claim_at(step), claims[step]);
    } else {
      auto one = claims.begin();
      std::advance(one, random.below(claims.size()));
      line.erase(claim_at(one->first).key);
      claims.erase(one);
    }
    while (!line.compute_holders(1)) {
    }
    uint32_t least = kUnlimitedHolders;
    uint32_t place = 0;
    std::vector<SharedLockQueue::Claim> holders;
    for (const auto& [create, at_once] : claims) {
      least = std::min(least, at_once);
      const bool holds = ++place <= least;
      ASSERT_EQ(line.holds(claim_at(create)), holds) << step << " " << create;
      if (holds) continue;
      // The blocking claims precede the waiter, and their number equals the lowest holder limit involved.
      const std::vector<SharedLockQueue::Claim> blockers = line.blockers(claim_at(create), at_once);
      uint32_t allowed = at_once;
      for (const SharedLockQueue::Claim& elder : blockers) {
        ASSERT_LT(elder, claim_at(create));
        allowed = std::min(allowed, claims.at(elder.create.value()));
      }
      ASSERT_GE(blockers.size(), allowed);
    }
    ASSERT_EQ(line.claims(), claims.size());
  }
}

TEST(SharedLockQueue, TheNumberStandsInTheClaimsValue) {
  EXPECT_EQ(encode_holder_limit(0), "");
  EXPECT_EQ(encode_holder_limit(1), "");
  EXPECT_EQ(encode_holder_limit(20), std::string("\00020", 3));
  EXPECT_EQ(encode_holder_limit(kUnlimitedHolders), std::string("\0004294967295", 11));
  CheckedBackend backend;
  const auto number_of = [&](const std::string& value) {
    backend.put("orders/a", {}, value);
    return holder_limit_of(backend.view(), *backend.view().get("orders/a"));
  };
  EXPECT_EQ(number_of(encode_holder_limit(20)), 20U);
  EXPECT_EQ(number_of(encode_holder_limit(kUnlimitedHolders)), kUnlimitedHolders);
  for (const std::string& value : {std::string(), std::string("20"), std::string("\0", 1), std::string("\000020", 4),
                                   std::string("\00020x", 4), std::string("\0001001", 5), std::string("\0-5", 3)}) {
    EXPECT_EQ(number_of(value), 1U) << value;
  }
}

class SharedLocksTest : public testing::Test {
 protected:
  SharedLocksTest() {
    for (int64_t session = 1; session <= 6; ++session) stream_.open(session);
  }
  static v1::SessionRequest acquire_of(int64_t session, uint32_t at_once, bool tries = false, uint64_t sequence = 1) {
    v1::SessionRequest request = TestStream::operation_of(session, sequence);
    request.mutable_acquire()->add_names("orders");
    request.mutable_acquire()->set_at_once(at_once);
    if (tries) request.mutable_acquire()->set_try_(true);
    return request;
  }
  std::string round_trip(const v1::SessionRequest& request) {
    stream_.send_request(request);
    return stream_.responses();
  }
  std::string released(int64_t session, int64_t token) {
    v1::SessionRequest request = TestStream::operation_of(session, 2);
    request.mutable_release()->set_name("orders");
    request.mutable_release()->set_token(token);
    return round_trip(request);
  }

  CheckedBackend backend_;
  TestStream stream_{backend_};
};

TEST_F(SharedLocksTest, ReadersTogetherAWriterAlone) {
  EXPECT_EQ(round_trip(acquire_of(1, kUnlimitedHolders)), "1#1 claimed orders@2+");
  EXPECT_EQ(round_trip(acquire_of(2, kUnlimitedHolders)), "2#1 claimed orders@3+");
  EXPECT_EQ(round_trip(acquire_of(3, 1)), "3#1 claimed orders@4");
  EXPECT_EQ(round_trip(acquire_of(4, kUnlimitedHolders)), "4#1 claimed orders@5") << "it does not overtake the writer";
  EXPECT_EQ(released(1, 2), "1#2 released");
  EXPECT_EQ(released(2, 3), "2#2 released; 3 granted orders@4");
  EXPECT_EQ(released(3, 4), "3#2 released; 4 granted orders@5");
}

TEST_F(SharedLocksTest, ANewNumberTakesEffectClaimByClaim) {
  for (int64_t session = 1; session <= 3; ++session) {
    EXPECT_TRUE(round_trip(acquire_of(session, 3)).ends_with("+"));
  }
  EXPECT_EQ(round_trip(acquire_of(4, 5)), "4#1 claimed orders@5") << "those before it allow three";
  EXPECT_EQ(round_trip(acquire_of(5, 5)), "5#1 claimed orders@6");
  EXPECT_EQ(released(2, 3), "2#2 released; 4 granted orders@5");
  EXPECT_EQ(released(1, 2), "1#2 released; 5 granted orders@6");
  EXPECT_EQ(released(3, 4), "3#2 released");
  EXPECT_EQ(round_trip(acquire_of(6, 5)), "6#1 claimed orders@10+") << "all that are left allow five";
}

TEST_F(SharedLocksTest, ATryTakesWhatIsFreeAtOnce) {
  EXPECT_EQ(round_trip(acquire_of(1, 2, true)), "1#1 claimed orders@2+");
  EXPECT_EQ(round_trip(acquire_of(2, 2, true)), "2#1 claimed orders@3+");
  EXPECT_EQ(round_trip(acquire_of(3, 2, true)), "3#1 error WOULD_BLOCK");
  EXPECT_EQ(round_trip(acquire_of(3, kUnlimitedHolders, true, 2)), "3#2 error WOULD_BLOCK") << "the others allow two";
  EXPECT_EQ(round_trip(acquire_of(3, 1, true, 3)), "3#3 error WOULD_BLOCK");
}

TEST_F(SharedLocksTest, ClientsOfTheRecipeAreAlone) {
  backend_.put("orders/theirs");
  EXPECT_EQ(round_trip(acquire_of(1, kUnlimitedHolders)), "1#1 claimed orders@3");
  EXPECT_EQ(round_trip(acquire_of(2, kUnlimitedHolders)), "2#1 claimed orders@4");
  backend_.erase("orders/theirs");
  EXPECT_EQ(stream_.responses(), "1 granted orders@3; 2 granted orders@4");
}

TEST_F(SharedLocksTest, AtMostAThousandHoldOne) {
  EXPECT_EQ(round_trip(acquire_of(2, 1001)), "2#1 error INVALID_REQUEST");
}

TEST_F(SharedLocksTest, AWaitThatIsOverTakesBackWhatWaitsAndNothingElse) {
  EXPECT_EQ(round_trip(acquire_of(1, 2)), "1#1 claimed orders@2+");
  EXPECT_EQ(round_trip(acquire_of(2, 2)), "2#1 claimed orders@3+");
  v1::SessionRequest wait = acquire_of(3, 2);
  wait.mutable_acquire()->set_up_to_ms(100);
  EXPECT_EQ(round_trip(wait), "3#1 claimed orders@4");
  // The lock becomes free while the claim is being withdrawn.
  backend_.now += std::chrono::milliseconds(100);
  backend_.coordinator().tick(backend_.now);
  EXPECT_EQ(backend_.writes_waiting(), 1U);
  backend_.erase("orders/2");
  EXPECT_EQ(stream_.responses(), "2 lost orders@3 DELETED; 3 granted orders@4") << "what was granted stays";
  wait = acquire_of(4, 2);
  wait.mutable_acquire()->set_up_to_ms(100);
  EXPECT_EQ(round_trip(wait), "4#1 claimed orders@6");
  backend_.now += std::chrono::milliseconds(100);
  backend_.coordinator().tick(backend_.now);
  EXPECT_EQ(stream_.responses(), "4#1 error WOULD_BLOCK");
}

TEST_F(SharedLocksTest, EveryHolderThatExpiresKeepsItsPlaceForTheDelay) {
  for (int64_t session = 1; session <= 3; ++session) {
    v1::SessionRequest request = acquire_of(session, 2);
    request.mutable_acquire()->set_lock_delay_ms(5000);
    (void)round_trip(request);
  }
  for (const int64_t session : {2, 3}) {
    const auto end = encode_expiry_with_lock_delay(backend_.view(), LeaseId(session));
    ASSERT_EQ(end.has_value(), session == 2) << "the third waits, and goes at once";
    if (end) backend_.apply({.kind = keyspace::CommandKind::kInternal, .term = Term(1)}, *end);
  }
  EXPECT_TRUE(backend_.view().get("orders/2")) << "held back, though it was not the oldest";
  EXPECT_FALSE(validity_of(backend_.view(), "orders", 3).valid()) << "by nobody who may act on it";
  EXPECT_TRUE(validity_of(backend_.view(), "orders", 2).valid());
}

TEST_F(SharedLocksTest, PeopleSeeHoldersAndWaiters) {
  for (int64_t session = 1; session <= 4; ++session) (void)round_trip(acquire_of(session, 2));
  ClaimScan scan("orders");
  while (!scan.step(backend_.view(), 1)) {
  }
  const v1::LockDescription lock = scan.lock(backend_.view());
  EXPECT_EQ(lock.owner().token(), 2);
  ASSERT_EQ(lock.holders_size(), 2);
  EXPECT_EQ(lock.holders(1).token(), 3);
  EXPECT_EQ(lock.holders(1).at_once(), 2U);
  EXPECT_EQ(lock.holding(), 2);
  ASSERT_EQ(lock.waiters_size(), 2);
  EXPECT_EQ(lock.waiting(), 2);
  EXPECT_TRUE(validity_of(backend_.view(), "orders", 3).valid());
  EXPECT_FALSE(validity_of(backend_.view(), "orders", 4).valid());
}

}  // namespace
}  // namespace conclave::coordination
