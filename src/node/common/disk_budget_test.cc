#include "node/common/disk_budget.h"

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

class DiskBudgetTest : public ::testing::Test {
 protected:
  static constexpr uint64_t kSegment = wal::kSegmentBytesDefault;

  void SetUp() override { group_.elect(); }
  void measure_for(int count) {
    for (; count > 0; --count) {
      group_.replica(1).on_storage(group_.now, space_);
      group_.advance(std::chrono::seconds(1));
    }
  }
  const DiskBudget& budget() { return group_.replica(1).disk_budget(); }

  testing::Group group_{1};
  SpaceMeasured space_{.segment_bytes = kSegment, .snapshot_count = 2};
};

TEST_F(DiskBudgetTest, TheMissingSpaceCoversASnapshotThatIsBeingReceived) {
  space_.incoming_snapshot_bytes = 30 * kSegment;
  space_.unfinished_snapshot_bytes = 10 * kSegment;
  measure_for(1);
  EXPECT_EQ(budget().missing_bytes(), (20 + 8) * kSegment);
}

TEST_F(DiskBudgetTest, TheMissingSpaceCoversWhatRootHasTakenFromItsReserve) {
  measure_for(1);
  const uint64_t missing = budget().missing_bytes();
  space_.used_reserve_bytes = 5 * kSegment;
  measure_for(1);
  EXPECT_EQ(budget().missing_bytes(), missing + (5 * kSegment));
}

TEST_F(DiskBudgetTest, ADiskWithoutASizeLacksNothing) {
  space_.free_bytes = env::kFreeBytesUnknown;
  measure_for(1);
  EXPECT_EQ(budget().free_bytes(), std::nullopt);
  EXPECT_EQ(budget().missing_bytes(), 0U);
  EXPECT_EQ(budget().state_of_files(), StorageState::kOk);
}

TEST_F(DiskBudgetTest, AShortfallCountsOnlyBelowASegmentOrWhileTheFirstSnapshotIsDue) {
  space_.incoming_snapshot_bytes = 3 * kSegment;
  const auto lacks_space_with = [this](uint64_t free_bytes) {
    space_.free_bytes = free_bytes;
    group_.replica(1).on_storage(group_.now, space_);
    return budget().state_of_files() == StorageState::kNoSnapshotRoom;
  };
  EXPECT_TRUE(lacks_space_with(kSegment - 1));
  EXPECT_FALSE(lacks_space_with(kSegment));
  space_.log.end_of_segment = LogIndex(1);
  EXPECT_TRUE(lacks_space_with(kSegment));
  EXPECT_FALSE(lacks_space_with(3 * kSegment));
}

TEST_F(DiskBudgetTest, TheTimelineStaysWhileASnapshotIsAboutToFreeTheLog) {
  space_.log.end_of_segment = LogIndex(1);
  measure_for(60);
  EXPECT_EQ(budget().free_bytes_asked_of_timeline(group_.now), 0U);
  space_.has_snapshot_failed = true;
  measure_for(11);
  EXPECT_EQ(budget().free_bytes_asked_of_timeline(group_.now), budget().state_bytes() + kSegment);
}

// Returns how many puts, of about 1 KiB, pass between two snapshots once the history is large.
int puts_between_snapshots(bool is_memory_ample, uint64_t free_segments) {
  testing::Group group(1, {.snapshot_threshold_bytes = 100'000});
  group.elect();
  Replica& replica = group.replica(1);
  replica.set_memory_ample(is_memory_ample);
  const uint64_t segment = wal::kSegmentBytesDefault;
  SpaceMeasured space{.segment_bytes = segment, .snapshot_count = 2};
  space.free_bytes = free_segments * segment;
  replica.on_storage(group.now, space);
  const auto put_until_snapshot = [&] {
    int puts = 0;
    for (group.member(1).snapshots_begun = 0; group.member(1).snapshots_begun == 0; group.settle(), ++puts)
      (void)group.put(1, std::string(1000, 'k'));
    replica.on_storage(group.now, SnapshotStored{});
    return puts;
  };
  for (int snapshot = 0; snapshot < 20; ++snapshot) (void)put_until_snapshot();
  return put_until_snapshot();
}

TEST(SnapshotThresholdTest, ALargeStateIsWrittenLessOftenOnlyWithAmpleMemoryAndDisk) {
  const int usual = puts_between_snapshots(false, 100);
  EXPECT_NEAR(usual, 100, 10);
  EXPECT_NEAR(puts_between_snapshots(true, 100), 4 * usual, 10);
  EXPECT_EQ(puts_between_snapshots(true, 15), usual);
}

}  // namespace
}  // namespace conclave::node
