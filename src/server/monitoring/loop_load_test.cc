#include "server/monitoring/loop_load.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::milliseconds;

TEST(LoopLoadTest, ALoopThatHardlySleepsHasNoTimeToSpareUntilItRests) {
  LoopLoad load;
  Instant now;
  Duration asleep{};
  const auto has_time_after = [&](int samples, milliseconds asleep_of_100) {
    for (; samples > 0; --samples) load.sample(now += milliseconds(100), asleep += asleep_of_100);
    return load.has_time_to_spare();
  };
  EXPECT_TRUE(has_time_after(50, milliseconds(30)));
  EXPECT_TRUE(has_time_after(1, milliseconds(0)));
  EXPECT_FALSE(has_time_after(10, milliseconds(10)));
  EXPECT_TRUE(has_time_after(2, milliseconds(90)));
}

}  // namespace
}  // namespace conclave::server
