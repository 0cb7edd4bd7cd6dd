#include "base/random.h"

#include <algorithm>
#include <array>
#include <numeric>
#include <vector>

#include <gtest/gtest.h>

namespace conclave {
namespace {

// The sequence must never change, or the recorded seeds would no longer reproduce their failures.
TEST(Random, SequenceIsFixed) {
  Random random(1);
  const std::array<uint64_t, 3> first{random.next(), random.next(), random.next()};
  Random again(1);
  EXPECT_EQ(again.next(), first[0]);
  EXPECT_EQ(first[0], 12966619160104079557ULL);
  Random other(2);
  EXPECT_NE(other.next(), first[0]);
}

TEST(Random, BelowIsUniform) {
  Random random(3);
  std::array<int, 7> counts{};
  for (int i = 0; i < 70000; ++i) ++counts[random.below(7)];
  for (int count : counts) EXPECT_NEAR(count, 10000, 500);
}

TEST(Random, BetweenIncludesBothEnds) {
  Random random(4);
  bool low = false;
  bool high = false;
  for (int i = 0; i < 1000; ++i) {
    const uint64_t draw = random.between(5, 8);
    ASSERT_TRUE(draw >= 5 && draw <= 8);
    low = low || draw == 5;
    high = high || draw == 8;
  }
  EXPECT_TRUE(low && high);
}

TEST(Random, ExponentialHasItsMean) {
  Random random(5);
  constexpr Duration kMean = std::chrono::microseconds(100);
  Duration sum{};
  for (int i = 0; i < 100000; ++i) {
    const Duration draw = random.exponential(kMean);
    ASSERT_GE(draw.count(), 0);
    ASSERT_LE(draw, kMean * 16);
    sum += draw;
  }
  EXPECT_NEAR(static_cast<double>((sum / 100000).count()), static_cast<double>(kMean.count()), 4000);
}

TEST(Random, WeightedFollowsTheWeights) {
  Random random(6);
  const std::array<uint32_t, 3> weights{1, 0, 3};
  std::array<int, 3> counts{};
  for (int i = 0; i < 40000; ++i) ++counts[random.weighted(weights)];
  EXPECT_EQ(counts[1], 0);
  EXPECT_NEAR(counts[0], 10000, 600);
}

TEST(Random, ShuffleKeepsAll) {
  Random random(8);
  std::vector<int> items(50);
  std::iota(items.begin(), items.end(), 0);
  random.shuffle(std::span(items));
  EXPECT_FALSE(std::ranges::is_sorted(items));
  std::ranges::sort(items);
  for (int i = 0; i < 50; ++i) EXPECT_EQ(items[static_cast<size_t>(i)], i);
}

}  // namespace
}  // namespace conclave
