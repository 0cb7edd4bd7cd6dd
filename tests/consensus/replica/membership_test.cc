// Tests members that rejoin, with logs so short that they must catch up from a snapshot.
#include <gtest/gtest.h>

#include "tests/consensus/replica/cluster.h"

namespace conclave::node {
namespace {

using namespace std::chrono_literals;

// The log is compacted, so the server learns only from a snapshot that it is a member again.
TEST(Membership, AServerThatWasRemovedAndIsAddedAgainServes) {
  constexpr NodeId kFirst{1};
  constexpr NodeId kThird{3};
  ClusterOptions options;
  options.replica.feature_level_max = 12;  // A higher level never uses an id again.
  options.replica.snapshot_threshold_bytes = 1200;
  options.storage.segment_bytes = wal::kSegmentBytesMin;
  Cluster cluster(options);
  for (uint64_t id = 1; id <= 3; ++id) cluster.start(NodeId(id));
  ASSERT_TRUE(cluster.run_until([&] { return cluster.leader().is_set() && cluster.is_quiet(); }, 10s));

  cluster.change_members(kFirst, {.kind = MemberChangeKind::kRemove, .id = kThird});
  ASSERT_TRUE(cluster.run_until([&] { return cluster.replica(kThird).is_removed(); }, 10s));
  // Add the server again while it is disconnected.
  cluster.cut_off(kThird);
  cluster.change_members(kFirst, {.kind = MemberChangeKind::kAddLearner, .id = kThird});
  ASSERT_TRUE(cluster.run_until([&] { return cluster.is_member(kThird) && cluster.is_answered(); }, 10s));
  const uint64_t before = cluster.replica(kFirst).counters().snapshots_taken;
  for (int i = 1; cluster.replica(kFirst).counters().snapshots_taken < before + 3; ++i) {
    ASSERT_LT(i, 1000);
    cluster.put(kFirst, "key", std::to_string(i) + std::string(300, ' '));
    ASSERT_TRUE(cluster.run_until([&] { return cluster.is_answered(); }, 10s));
  }
  cluster.reconnect(kThird);
  ASSERT_TRUE(cluster.run_until(
      [&] { return cluster.replica(kThird).counters().snapshots_installed > 0 && cluster.is_quiet(); }, 10s));
  EXPECT_FALSE(cluster.replica(kThird).is_removed());
  cluster.put(kThird, "key", "by the one that came back");
  EXPECT_TRUE(cluster.run_until([&] { return cluster.is_answered(); }, 10s));
  EXPECT_EQ(cluster.describe_divergence(), "");
  EXPECT_EQ(cluster.check_history(), "");
  EXPECT_EQ(cluster.violation(), "");
}

}  // namespace
}  // namespace conclave::node
