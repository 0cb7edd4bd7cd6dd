#include "server/data/slow_write_monitor.h"

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

using std::chrono::milliseconds;

Instant at_ms(int64_t ms) {
  return Instant(milliseconds(ms));
}

TEST(SlowWriteMonitor, ReportsTheStartAndTheEndOnce) {
  wal::WriteGauge gauge;
  SlowWriteMonitor slow;
  EXPECT_FALSE(slow.poll(at_ms(0), gauge));
  gauge.begin(at_ms(100));
  EXPECT_FALSE(slow.poll(at_ms(1000), gauge));
  const auto told = slow.poll(at_ms(1300), gauge);
  ASSERT_TRUE(told);
  EXPECT_NE(told->find("1.200 s"), std::string::npos) << *told;
  EXPECT_FALSE(slow.poll(at_ms(5000), gauge)) << "once";
  gauge.end(at_ms(6100));
  const auto ended = slow.poll(at_ms(6200), gauge);
  ASSERT_TRUE(ended);
  EXPECT_NE(ended->find("6.000 s"), std::string::npos) << *ended;
  EXPECT_FALSE(slow.poll(at_ms(6300), gauge));
}

TEST(SlowWriteMonitor, TheNextOneIsAnother) {
  wal::WriteGauge gauge;
  SlowWriteMonitor slow;
  gauge.begin(at_ms(0));
  EXPECT_TRUE(slow.poll(at_ms(1500), gauge));
  gauge.end(at_ms(1600));
  gauge.begin(at_ms(1700));
  EXPECT_TRUE(slow.poll(at_ms(1800), gauge)) << "the end of the first";
  EXPECT_FALSE(slow.poll(at_ms(2000), gauge));
  EXPECT_TRUE(slow.poll(at_ms(2800), gauge)) << "the second";
}

TEST(WriteGauge, CountsByHowLongWritesTook) {
  wal::WriteGauge gauge;
  for (const int64_t ms : {1, 2, 3, 8192, 9000}) {
    gauge.begin(at_ms(0));
    gauge.end(at_ms(ms));
  }
  EXPECT_EQ(gauge.count(0), 1U);
  EXPECT_EQ(gauge.count(1), 1U);
  EXPECT_EQ(gauge.count(2), 1U);
  EXPECT_EQ(gauge.count(13), 1U);
  EXPECT_EQ(gauge.count(14), 1U);
  EXPECT_EQ(gauge.sum(), milliseconds(17'198));
}

}  // namespace
}  // namespace conclave::server
