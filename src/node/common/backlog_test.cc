#include "node/common/backlog.h"

#include <gtest/gtest.h>

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

constexpr Instant kBacklogStart{seconds(1000)};
constexpr Term kBacklogTerm{3};

TEST(Backlog, AgeIsThatOfTheOldestProposal) {
  Backlog backlog;
  EXPECT_EQ(backlog.age(kBacklogStart, kBacklogTerm), Duration::zero());
  backlog.record_proposed(kBacklogStart, kBacklogTerm, LogIndex(10), 100);
  backlog.record_proposed(kBacklogStart + seconds(1), kBacklogTerm, LogIndex(12), 50);
  EXPECT_EQ(backlog.bytes(kBacklogTerm), 150U);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(3), kBacklogTerm), seconds(3));
  backlog.record_applied(kBacklogTerm, LogIndex(9), 60);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(3), kBacklogTerm), seconds(3)) << "the tenth waits";
  backlog.record_applied(kBacklogTerm, LogIndex(10), 40);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(3), kBacklogTerm), seconds(2));
  EXPECT_EQ(backlog.bytes(kBacklogTerm), 50U);
  backlog.record_applied(kBacklogTerm, LogIndex(12), 50);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(3), kBacklogTerm), Duration::zero());
  EXPECT_EQ(backlog.bytes(kBacklogTerm), 0U);
}

TEST(Backlog, AgeStaysLowUnderSteadyLoad) {
  Backlog backlog;
  for (uint64_t i = 0; i < 10'000; ++i) {
    const Instant now = kBacklogStart + milliseconds(i);
    backlog.record_proposed(now, kBacklogTerm, LogIndex(100 + i), 1);
    if (i < 50) continue;
    backlog.record_applied(kBacklogTerm, LogIndex(50 + i), 1);
    EXPECT_GE(backlog.age(now, kBacklogTerm), milliseconds(49));
    EXPECT_LE(backlog.age(now, kBacklogTerm), milliseconds(49) + Backlog::kAgeResolution);
  }
}

TEST(Backlog, AnEarlierTermCountsNoMore) {
  Backlog backlog;
  backlog.record_proposed(kBacklogStart, kBacklogTerm, LogIndex(10), 100);
  EXPECT_EQ(backlog.bytes(Term(4)), 0U);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(1), Term(4)), Duration::zero());
  backlog.record_proposed(kBacklogStart + seconds(2), Term(4), LogIndex(7), 30);
  backlog.record_applied(kBacklogTerm, LogIndex(6), 100);
  EXPECT_EQ(backlog.bytes(Term(4)), 30U);
  EXPECT_EQ(backlog.age(kBacklogStart + seconds(5), Term(4)), seconds(3));
}

}  // namespace
}  // namespace conclave::node
