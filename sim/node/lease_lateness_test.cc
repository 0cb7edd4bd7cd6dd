#include "sim/node/lease_lateness.h"

#include <gtest/gtest.h>

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class LeaseLatenessTest : public testing::Test {
 protected:
  // Checks a sample taken `time_ms` after the start. All leases have a TTL of one second.
  std::string check(int64_t time_ms, const std::vector<std::pair<int64_t, std::optional<int64_t>>>& remaining,
                    bool can_propose = true) {
    LeaseLatenessCheck::Sample sample{.now = begin + milliseconds(time_ms), .can_propose = can_propose};
    for (const auto& [id, remaining_ms] : remaining) {
      sample.leases.push_back({.id = LeaseId(id), .ttl_ms = ttl_ms, .remaining_ms = remaining_ms});
    }
    return lateness.check(sample);
  }
  const Instant begin{seconds(1000)};
  int64_t ttl_ms = 1'000;
  LeaseLatenessCheck lateness{node::LeaseClock::Options{}};
};

TEST_F(LeaseLatenessTest, ATenthOfASecondIsInTime) {
  EXPECT_EQ(check(0, {{1, 100}}), "");
  EXPECT_EQ(check(150, {{1, 0}}), "");
  EXPECT_EQ(check(200, {{1, 0}}), "");
  EXPECT_NE(check(202, {{1, 0}}), "");
}

TEST_F(LeaseLatenessTest, LongLeaseMayBeFivePercentLate) {
  ttl_ms = 60'000;
  EXPECT_EQ(check(0, {{1, 100}}), "");
  EXPECT_EQ(check(3'100, {{1, 0}}), "");
  EXPECT_NE(check(3'102, {{1, 0}}), "");
}

TEST_F(LeaseLatenessTest, ProposedOrRenewedLeaseIsNotLate) {
  EXPECT_EQ(check(0, {{1, 100}, {2, 100}}), "");
  EXPECT_EQ(check(150, {{1, 0}, {2, 0}}), "");
  EXPECT_EQ(check(190, {{1, std::nullopt}, {2, 1'000}}), "");
  EXPECT_EQ(check(1'000, {{1, std::nullopt}, {2, 190}}), "");
}

TEST_F(LeaseLatenessTest, FailedProposalRestartsTheMeasurement) {
  EXPECT_EQ(check(0, {{1, 0}}), "");
  EXPECT_EQ(check(90, {{1, std::nullopt}}), "");
  EXPECT_EQ(check(180, {{1, 0}}), "");
  EXPECT_EQ(check(270, {{1, 0}}), "");
  EXPECT_NE(check(290, {{1, 0}}), "");
}

TEST_F(LeaseLatenessTest, FrozenLeaderIsNotLate) {
  EXPECT_EQ(check(0, {{1, 100}}), "");
  EXPECT_EQ(check(5'000, {{1, 0}}, false), "");
  EXPECT_EQ(check(5'050, {{1, 0}}), "");
  EXPECT_NE(check(5'150, {{1, 0}}), "");
}

TEST_F(LeaseLatenessTest, RateLimitExtendsTheAllowance) {
  lateness = LeaseLatenessCheck({.expiries_per_second = 100, .inherited_expiries_per_second = 10});
  EXPECT_EQ(check(0, {{1, 0}, {2, 0}, {3, 0}}), "");
  EXPECT_EQ(check(400, {{2, 0}, {3, 0}}), "");
  EXPECT_EQ(check(500, {{3, 0}}), "");
  EXPECT_NE(check(510, {{3, 0}}), "");
}

TEST_F(LeaseLatenessTest, DetectsDeadlineBeyondTtl) {
  EXPECT_EQ(check(0, {{1, 1'021}}), "");
  EXPECT_NE(check(0, {{1, 1'030}}), "");
}

}  // namespace
}  // namespace conclave::sim
