#include "wal/log.h"

#include <filesystem>

#include <gtest/gtest.h>

#include "base/limits.h"
#include "env/posix/clock.h"
#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"

namespace conclave::wal {
namespace {

const Owner kOwner{.cluster = ClusterId(7), .node = NodeId(3)};
const GroupId kGroup(1);

Entry command(uint64_t index, uint64_t term, std::string_view text) {
  return {
      .index = LogIndex(index), .term = Term(term), .type = EntryType::kCommand, .payload = SharedBytes::copy_of(text)};
}

class LogTest : public testing::Test {
 protected:
  void SetUp() override {
    disk_ = env::PosixDisk::open_directory(path_).value();
  }
  Result<Log::Opened> open(LogOptions options = {}) {
    if (!options.owner.cluster.is_set()) options.owner = kOwner;
    options.segment_bytes = uint64_t{64} << 10;
    return Log::open(*disk_, options);
  }
  env::TemporaryDirectory directory_;
  const std::string path_ = directory_.path();
  std::unique_ptr<env::PosixDisk> disk_;
};

TEST_F(LogTest, SmallSegmentsHoldTheLargestEntriesAndKeepTheirSize) {
  const std::string largest(kEntryBytesMax, 'x');
  {
    auto opened = Log::open(*disk_, {.owner = kOwner, .segment_bytes = kSegmentBytesSmall}).value();
    for (uint64_t index = 1; index <= 2; ++index) {
      Batch batch;
      batch.append(kGroup, command(index, 1, largest));
      batch.vote(kGroup, {.term = Term(1), .incarnation = Incarnation(1)});
      batch.commit(kGroup, LogIndex(index), std::vector<DurableWatermark>(kWatermarksMax, {.node = NodeId(2)}));
      ASSERT_TRUE(opened.log->write(batch));
    }
  }
  auto opened = Log::open(*disk_, {.owner = kOwner}).value();
  EXPECT_EQ(opened.log->segment_bytes(), kSegmentBytesSmall);
  EXPECT_TRUE(opened.log->read(kGroup, LogIndex(2), LogIndex(2), 1).value().front().payload.view() == largest);
}

TEST_F(LogTest, WhatWasWrittenIsThereAgain) {
  {
    auto opened = open();
    ASSERT_TRUE(opened) << opened.error().message;
    EXPECT_TRUE(opened->recovery.created);
    EXPECT_TRUE(opened->recovery.groups.empty());
    Batch batch;
    batch.vote(
        kGroup,
        {.term = Term(2), .candidate = NodeId(3), .incarnation = Incarnation(1), .has_promised_not_to_vote = true});
    batch.append(kGroup, command(1, 2, "one"));
    batch.append(kGroup, command(2, 2, std::string(5000, 'x')));
    batch.append(GroupId(9), command(1, 1, ""));
    const std::vector<DurableWatermark> durable_watermarks = {{.node = NodeId(2),
                                                               .boot = BootNumber(9),
                                                               .incarnation = Incarnation(4),
                                                               .term = Term(2),
                                                               .last = {.term = Term(2), .index = LogIndex(1)}}};
    batch.commit(kGroup, LogIndex(1), durable_watermarks);
    ASSERT_TRUE(opened->log->write(batch));
    ASSERT_TRUE(opened->log->write_idle_mark());
  }
  auto opened = open();
  ASSERT_TRUE(opened) << opened.error().message;
  const Recovery& recovery = opened->recovery;
  EXPECT_FALSE(recovery.created);
  EXPECT_TRUE(recovery.findings.empty());
  ASSERT_EQ(recovery.groups.size(), 2U);
  const RecoveredState& group = recovery.groups[0];
  EXPECT_EQ(group.certainty, StateCertainty::kCertain);
  EXPECT_EQ(group.vote.term, Term(2));
  EXPECT_EQ(group.vote.candidate, NodeId(3));
  EXPECT_EQ(group.vote.incarnation, Incarnation(1));
  EXPECT_TRUE(group.vote.has_promised_not_to_vote);
  ASSERT_EQ(group.entries.size(), 2U);
  EXPECT_EQ(group.entries[1].payload.view(), std::string(5000, 'x'));
  EXPECT_EQ(group.last, (Position{.term = Term(2), .index = LogIndex(2)}));
  EXPECT_EQ(group.commit, LogIndex(1));
  ASSERT_EQ(group.durable_watermarks.size(), 1U);
  // The watermark must keep its boot number, or a healthy server could be mistaken for a rolled-back one.
  EXPECT_EQ(group.durable_watermarks[0].boot, BootNumber(9));
  EXPECT_EQ(group.durable_watermarks[0].incarnation, Incarnation(4));
  EXPECT_EQ(recovery.groups[1].entries.size(), 1U);
}

TEST_F(LogTest, AnAppendReplacesTheConflictingSuffix) {
  {
    auto opened = open().value();
    Batch batch;
    for (uint64_t i = 1; i <= 5; ++i) batch.append(kGroup, command(i, 1, "old"));
    ASSERT_TRUE(opened.log->write(batch));
    batch.clear();
    batch.append(kGroup, command(3, 2, "new"));
    ASSERT_TRUE(opened.log->write(batch));
  }
  const auto opened = open().value();
  const RecoveredState& group = opened.recovery.groups.at(0);
  ASSERT_EQ(group.entries.size(), 3U);
  EXPECT_EQ(group.entries[1].term, Term(1));
  EXPECT_EQ(group.entries[2].payload.view(), "new");
  EXPECT_EQ(group.last, (Position{.term = Term(2), .index = LogIndex(3)}));
}

TEST_F(LogTest, AForeignOrTwiceOpenedDirectoryIsRefused) {
  auto opened = open();
  ASSERT_TRUE(opened);
  auto second_disk = env::PosixDisk::open_directory(path_).value();
  EXPECT_EQ(Log::open(*second_disk, {.owner = kOwner}).error().code, ErrorCode::kLocked);
  opened->log.reset();
  LogOptions other_node{.owner = {.cluster = ClusterId(7), .node = NodeId(4)}};
  EXPECT_EQ(open(other_node).error().code, ErrorCode::kForeign);
  LogOptions other_cluster{.owner = {.cluster = ClusterId(8), .node = NodeId(3)}};
  EXPECT_EQ(open(other_cluster).error().code, ErrorCode::kForeign);
  EXPECT_TRUE(open());
}

TEST_F(LogTest, OldEntriesAreReadFromTheSegments) {
  auto opened = open().value();
  Batch batch;
  for (uint64_t i = 1; i <= 300; ++i) {
    batch.append(kGroup, command(i, 1 + i / 100, std::string(i, static_cast<char>('a' + i % 26))));
    if (i % 7 == 0) {
      ASSERT_TRUE(opened.log->write(batch));
      batch.clear();
    }
  }
  ASSERT_TRUE(opened.log->write(batch));
  EXPECT_GT(opened.log->space().live_segments, 1U);
  const auto some = opened.log->read(kGroup, LogIndex(90), LogIndex(110), 1U << 20);
  ASSERT_TRUE(some) << some.error().message;
  ASSERT_EQ(some->size(), 21U);
  EXPECT_EQ(some->front().index, LogIndex(90));
  EXPECT_EQ(some->back().term, Term(2));
  EXPECT_EQ(some->back().payload.view(), std::string(110, static_cast<char>('a' + 110 % 26)));
  EXPECT_EQ(opened.log->read(kGroup, LogIndex(90), LogIndex(110), 200)->size(), 2U);
  EXPECT_EQ(opened.log->read(kGroup, LogIndex(90), LogIndex(110), 0)->size(), 1U);
  EXPECT_EQ(opened.log->read(kGroup, LogIndex(301), LogIndex(302), 1).error().code, ErrorCode::kOutOfRange);
  EXPECT_EQ(opened.log->read(GroupId(5), LogIndex(1), LogIndex(2), 1).error().code, ErrorCode::kOutOfRange);
}

TEST_F(LogTest, ReleasedSegmentsAreUsedAgain) {
  auto opened = open().value();
  Batch batch;
  for (uint64_t i = 1; i <= 2000; ++i) {
    batch.clear();
    batch.append(kGroup, command(i, 1, std::string(300, 'x')));
    if (i > 10) batch.release(kGroup, LogIndex(i - 10));
    ASSERT_TRUE(opened.log->write(batch));
  }
  const Space space = opened.log->space();
  EXPECT_LE(space.live_segments, 3U);
  size_t files = 0;
  for (const auto& entry : std::filesystem::directory_iterator(path_ + "/wal"))
    files += entry.is_regular_file() ? 1 : 0;
  EXPECT_LE(files, 2U + 6U) << "two manifests, live and spare segments";
  opened.log.reset();
  const auto again = open().value();
  EXPECT_EQ(again.recovery.groups.at(0).entries.size(), 10U);
  EXPECT_EQ(again.recovery.groups.at(0).last.index, LogIndex(2000));
}

TEST_F(LogTest, LargeWritesMakeALateSpareBeforeTheirSegmentIsFull) {
  auto opened = Log::open(*disk_, {.owner = kOwner, .segment_bytes = uint64_t{1} << 20}).value();
  Log& log = *opened.log;
  const uint32_t before = log.space().spare_segments;
  ASSERT_TRUE(log.request_spare_segment());
  for (uint64_t i = 1; i <= 10; ++i) {
    EXPECT_EQ(log.space().spare_segments, before) << "a part with each write";
    Batch batch;
    batch.append(kGroup, command(i, 1, std::string(90'000, 'x')));
    ASSERT_TRUE(log.write(batch));
  }
  EXPECT_EQ(log.space().spare_segments, before + 1);
}

TEST_F(LogTest, SparesMayBeMadeBesideTheLog) {
  auto opened = open().value();
  Log& log = *opened.log;
  const uint32_t before = log.space().spare_segments;
  const auto slot = log.request_spare_segment();
  ASSERT_TRUE(slot);
  EXPECT_FALSE(log.request_spare_segment()) << "one at a time";
  SegmentMaker maker(*disk_, log.segment_bytes());
  while (!maker.step(*slot).value()) {
  }
  log.finish_spare_request(*slot, true);
  EXPECT_EQ(log.space().spare_segments, before + 1);
  const auto next = log.request_spare_segment();
  ASSERT_TRUE(next);
  EXPECT_NE(next, slot);
  log.finish_spare_request(*next, false);
  EXPECT_TRUE(log.full());
  // If the requested spare segment is not ready in time, the log creates one itself.
  const auto late = log.request_spare_segment();
  ASSERT_TRUE(late);
  Batch batch;
  for (uint64_t i = 1; i <= 1000; ++i) {
    batch.clear();
    batch.append(kGroup, command(i, 1, std::string(300, 'x')));
    ASSERT_TRUE(log.write(batch));
  }
  EXPECT_FALSE(log.full());
  log.finish_spare_request(*late, true);
  EXPECT_FALSE(log.full());
}

TEST_F(LogTest, TheProbeChoosesAndReportsAWritePath) {
  env::PosixClock clock;
  auto opened = open({.write_path = WritePath::kProbe, .clock = &clock});
  ASSERT_TRUE(opened) << opened.error().message;
  EXPECT_NE(opened->recovery.write_path, "");
  Batch batch;
  batch.append(kGroup, command(1, 1, "direct or not"));
  ASSERT_TRUE(opened->log->write(batch));
  opened->log.reset();
  EXPECT_EQ(open()->recovery.groups.at(0).entries.at(0).payload.view(), "direct or not");
}

TEST_F(LogTest, ABatchThatFitsInNoSegmentIsRefusedAndHarmless) {
  auto opened = open().value();
  Batch batch;
  batch.append(kGroup, command(1, 1, std::string(100'000, 'x')));
  EXPECT_EQ(opened.log->write(batch).error().code, ErrorCode::kInvalidArgument);
  batch.clear();
  batch.append(kGroup, command(1, 1, "small"));
  EXPECT_TRUE(opened.log->write(batch));
  EXPECT_EQ(opened.log->state(kGroup)->last.index, LogIndex(1));
}

TEST_F(LogTest, DiscardLeavesAnEmptyDirectory) {
  {
    auto opened = open().value();
    Batch batch;
    batch.append(kGroup, command(1, 1, "gone"));
    ASSERT_TRUE(opened.log->write(batch));
  }
  ASSERT_TRUE(Log::discard(*disk_));
  const auto opened = open().value();
  EXPECT_TRUE(opened.recovery.created);
}

TEST_F(LogTest, WhenNoManifestReadsTheSegmentsAreNotTakenForEmpty) {
  {
    auto opened = open().value();
    Batch batch;
    batch.append(kGroup, command(1, 1, "kept"));
    ASSERT_TRUE(opened.log->write(batch));
  }
  std::filesystem::remove(path_ + "/wal/manifest-a");
  std::filesystem::remove(path_ + "/wal/manifest-b");
  EXPECT_EQ(open().error().code, ErrorCode::kUnreadable);
}

}  // namespace
}  // namespace conclave::wal
