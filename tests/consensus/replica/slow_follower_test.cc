// Lone writes make snapshots frequent. A follower on a slow link must still get to the end of one.
#include <gtest/gtest.h>

#include "tests/consensus/replica/cluster.h"

namespace conclave::node {
namespace {

class SlowFollowerTest : public ::testing::Test {
 protected:
  static constexpr NodeId kLeader{1};
  static constexpr NodeId kFollower{3};
  // Each takes at least a block.
  static constexpr int kWritesPerSnapshot = kLogBytesPerSnapshotMin / kBlockBytes;

  // With chunks this small, a transfer lasts as long as many snapshots' worth of writes.
  static ClusterOptions slow_link_options() {
    ClusterOptions options;
    options.replica.snapshot_threshold_bytes = kLogBytesPerSnapshotMin;
    options.storage = {.segment_bytes = uint64_t{64} << 10, .chunk_bytes = 16, .compress_snapshots = false};
    return options;
  }

  void SetUp() override {
    for (uint64_t id = 1; id <= 3; ++id) cluster_.start(NodeId(id));
    ASSERT_TRUE(cluster_.run_until([this] { return cluster_.leader() == kLeader; }, std::chrono::seconds(10)));
    cluster_.cut_off(kFollower);
    cluster_.put(kLeader, "large", std::string(20'000, 'x'));
    write(5 * kWritesPerSnapshot / 2);
    ASSERT_GE(snapshots(), 2U) << "an absent follower holds up no snapshot";
    cluster_.reconnect(kFollower);
  }
  void write(int count) {
    for (; count > 0; --count) {
      cluster_.put(kLeader, "key", std::to_string(++written_));
      ASSERT_TRUE(cluster_.run_until([this] { return cluster_.is_answered(); }, std::chrono::seconds(10)));
    }
  }
  [[nodiscard]] uint64_t snapshots() const { return cluster_.replica(kLeader).counters().snapshots_taken; }
  [[nodiscard]] uint64_t installs() const { return cluster_.replica(kFollower).counters().snapshots_installed; }

  Cluster cluster_{slow_link_options()};
  int written_ = 0;
};

TEST_F(SlowFollowerTest, SnapshotsWaitForItAndThenGoOn) {
  const uint64_t before = snapshots();
  write(3 * kWritesPerSnapshot);
  ASSERT_EQ(installs(), 0U) << "the link is not slow enough for this test";
  for (int round = 0; round < 30 && installs() == 0; ++round) write(kWritesPerSnapshot);
  write(2 * kWritesPerSnapshot);
  EXPECT_EQ(installs(), 1U);
  EXPECT_LT(cluster_.replica(kLeader).applied() - cluster_.replica(kFollower).applied(), 10U);
  EXPECT_GT(snapshots(), before);
}

TEST_F(SlowFollowerTest, TheyWaitBeyondTheWarningButNotUntilTheDiskIsFull) {
  cluster_.leave_free(kLeader, 2 * kLogBytesPerSnapshotMin);
  const uint64_t before = snapshots();
  bool has_warned = false;
  for (int i = 0; i < 4 * kWritesPerSnapshot; ++i) {
    write(1);
    has_warned |= snapshots() == before && cluster_.replica(kLeader).disk_budget().missing_bytes() > 0;
    ASSERT_GT(cluster_.free_bytes(kLeader), slow_link_options().storage.segment_bytes) << i;
  }
  EXPECT_TRUE(has_warned);
}

}  // namespace
}  // namespace conclave::node
