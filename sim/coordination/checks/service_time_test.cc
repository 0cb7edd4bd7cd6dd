#include "sim/coordination/checks/service_time.h"

#include <gtest/gtest.h>

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class ServiceTimeTest : public testing::Test {
 protected:
  enum class Leader : uint8_t { kPrompt, kStuck, kRefusing, kNone };
  void run(Duration time, Leader kind) {
    for (const Instant until = now + time; now < until;) {
      now += ServiceTime::kSampleInterval;
      leader.last = leader.last.next();
      if (kind != Leader::kStuck) leader.applied = leader.last;
      if (kind == Leader::kRefusing) ++leader.failed_writes;
      service.add_sample(now, kind == Leader::kNone ? std::nullopt : std::optional(leader));
    }
  }

  Instant now{seconds(1)};
  ServiceTime::Leader leader{.term = Term(1)};
  ServiceTime service;
};

TEST_F(ServiceTimeTest, ADelayMayBeLateByItsMarginAndASecond) {
  run(seconds(1), Leader::kPrompt);
  const Instant began = now;
  run(milliseconds(11'200), Leader::kPrompt);
  EXPECT_FALSE(service.is_overdue(began, seconds(10)));
  run(milliseconds(50), Leader::kPrompt);
  EXPECT_TRUE(service.is_overdue(began, seconds(10)));
}

TEST_F(ServiceTimeTest, ANewLeaderGetsTheOutageAndAnotherSecond) {
  run(seconds(1), Leader::kPrompt);
  const Instant began = now;
  run(seconds(6), Leader::kPrompt);
  run(seconds(100), Leader::kNone);
  leader.term = Term(2);
  run(milliseconds(6400), Leader::kPrompt);
  EXPECT_FALSE(service.is_overdue(began, seconds(10)));
  run(milliseconds(50), Leader::kPrompt);
  EXPECT_TRUE(service.is_overdue(began, seconds(10)));
}

TEST_F(ServiceTimeTest, NothingIsOverdueUntilTheLeaderCommitsAgain) {
  for (const Leader kind : {Leader::kStuck, Leader::kRefusing}) {
    run(seconds(1), Leader::kPrompt);
    const Instant began = now;
    run(seconds(100), kind);
    run(milliseconds(400), Leader::kPrompt);
    EXPECT_FALSE(service.is_overdue(began, seconds(10)));
    run(milliseconds(400), Leader::kPrompt);
    EXPECT_TRUE(service.is_overdue(began, seconds(10)));
  }
}

TEST_F(ServiceTimeTest, OnlyAGapWithinATermIsAStall) {
  run(seconds(1), Leader::kPrompt);
  const Instant began = now;
  run(seconds(5), Leader::kPrompt);
  EXPECT_EQ(service.stalled_since(began), Duration());
  run(seconds(3), Leader::kNone);
  run(seconds(5), Leader::kPrompt);
  // It takes four samples to show that the leader is prompt again.
  EXPECT_EQ(service.stalled_since(began), milliseconds(3200));
  EXPECT_EQ(service.stalled_since(began + seconds(7)), milliseconds(1200));
  EXPECT_EQ(service.stalled_since(now - seconds(1)), Duration());
  run(seconds(100), Leader::kNone);
  leader.term = Term(2);
  run(seconds(5), Leader::kPrompt);
  EXPECT_EQ(service.stalled_since(began), milliseconds(3200));
}

}  // namespace
}  // namespace conclave::sim
