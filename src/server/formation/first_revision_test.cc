#include "server/formation/first_revision.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

constexpr int64_t kNow = kWallMicrosecondsMin + 5;

TEST(FirstRevisionTest, ItIsTheClockWithoutAGap) {
  EXPECT_EQ(first_revision({.saved_revision = 41, .wall_microseconds = kNow}).value(), kNow);
  EXPECT_EQ(first_revision({.saved_revision = kNow - 1, .wall_microseconds = kNow}).value(), kNow);
  EXPECT_EQ(first_revision({.saved_revision = 41, .above = kRevisionGap, .wall_microseconds = kNow}).value(), kNow);
}

TEST(FirstRevisionTest, AClockThatIsPlainlyWrongNeedsAbove) {
  for (FirstRevisionInputs inputs : {FirstRevisionInputs{.saved_revision = kNow, .wall_microseconds = kNow},
                                     FirstRevisionInputs{.saved_revision = 41, .wall_microseconds = 1'000'000}}) {
    const Result<int64_t> refused = first_revision(inputs);
    ASSERT_FALSE(refused);
    EXPECT_TRUE(refused.error().message.contains("--above"));
    inputs.above = 7;
    EXPECT_EQ(first_revision(inputs).value(), inputs.saved_revision + kRevisionGap);
  }
}

TEST(FirstRevisionTest, RevisionsNeverOverflow) {
  EXPECT_FALSE(first_revision({.saved_revision = INT64_MAX, .above = 1, .wall_microseconds = kNow}));
}

}  // namespace
}  // namespace conclave::server
