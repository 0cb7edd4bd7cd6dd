// Tests the log with full disks, failed writes, and damage that must still be reported after a restart.
#include <gtest/gtest.h>

#include "env/testing/forwarding_disk.h"
#include "sim/disk/trace_disk.h"
#include "tests/consensus/wal/model.h"
#include "wal/log.h"
#include "wal/manifest.h"
#include "wal/queue.h"
#include "wal/record.h"
#include "wal/replay.h"

namespace conclave::wal {
namespace {

using sim::TraceDisk;
using sim::TraceImage;

const Owner kOwner{.cluster = ClusterId(7), .node = NodeId(3)};
const GroupId kGroup(1);
constexpr uint64_t kSegmentBytes = uint64_t{32} << 10;

LogOptions options() {
  return {.owner = kOwner, .segment_bytes = kSegmentBytes};
}

Entry command(uint64_t index, uint64_t term, size_t bytes) {
  return {.index = LogIndex(index),
          .term = Term(term),
          .type = EntryType::kCommand,
          .payload = SharedBytes::copy_of(std::string(bytes, static_cast<char>('a' + index % 26)))};
}

TEST(Faults, AfterAFailedWriteNothingIsTakenEver) {
  // Fail each disk call in turn.
  for (uint64_t failing = 0;; ++failing) {
    TraceDisk disk;
    auto opened = Log::open(disk, options()).value();
    disk.fail_after(failing, ErrorCode::kIo);
    Model acknowledged;
    Model next;
    History history(5, {.groups = 2});
    Batch batch;
    bool failed = false;
    for (int i = 0; i < 30; ++i) {
      history.next(batch, next);
      const Status written = opened.log->write(batch);
      if (failed) {
        ASSERT_FALSE(written) << "acknowledged after a failure";
        ASSERT_EQ(written.error().code, ErrorCode::kIo);
        continue;
      }
      if (written) {
        acknowledged = next;
        continue;
      }
      failed = true;
      EXPECT_TRUE(opened.log->failed());
      EXPECT_EQ(opened.log->write_idle_mark().error().code, ErrorCode::kIo);
      EXPECT_EQ(opened.log->maintain_spare_segments().error().code, ErrorCode::kIo);
    }
    if (!failed) {
      EXPECT_GT(failing, 30U);
      return;
    }
    // All acknowledged data must survive the failed call.
    std::vector<bool> kept(disk.unsynced_change_count());
    TraceDisk after(disk.crash(kept));
    const auto again = Log::open(after, options());
    ASSERT_TRUE(again) << again.error().message;
    EXPECT_EQ(difference(acknowledged, as_model(again->recovery)), "") << "call " << failing;
  }
}

TEST(Faults, AFullDiskRefusesAndRecoversByItself) {
  TraceDisk disk;
  auto opened = Log::open(disk, options()).value();
  Log& log = *opened.log;
  while (log.maintain_spare_segments().value()) {
  }
  const uint64_t had = log.space().live_segments + log.space().spare_segments;
  disk.set_capacity(0);
  Batch batch;
  uint64_t index = 0;
  Status written;
  while (written) {
    batch.clear();
    batch.append(kGroup, command(++index, 1, 2000));
    written = log.write(batch);
    ASSERT_LT(index, 1000U);
  }
  EXPECT_EQ(written.error().code, ErrorCode::kNoSpace);
  EXPECT_FALSE(log.failed());
  EXPECT_TRUE(log.space().full);
  EXPECT_EQ(log.space().spare_segments, 2U) << "the reserve";
  EXPECT_EQ(log.state(kGroup)->last.index, LogIndex(index - 1)) << "nothing of the refused batch";
  // Votes and releases still succeed by using the reserved space.
  batch.clear();
  batch.vote(kGroup, {.term = Term(9), .candidate = NodeId(3), .incarnation = Incarnation(1)});
  batch.set_urgency(Urgency::kUrgent);
  ASSERT_TRUE(log.write(batch));
  batch.clear();
  batch.append(kGroup, command(index, 1, 10));
  batch.set_urgency(Urgency::kUrgent);
  ASSERT_TRUE(log.write(batch));
  batch.clear();
  batch.release(kGroup, LogIndex(index - 1));
  batch.set_urgency(Urgency::kUrgent);
  ASSERT_TRUE(log.write(batch));
  // The released segments are recycled, so writes need no new disk space.
  while (log.maintain_spare_segments().value()) {
  }
  for (int i = 0; i < 100; ++i) {
    batch.clear();
    batch.append(kGroup, command(++index, 9, 2000));
    batch.release(kGroup, LogIndex(index - 1));
    const Status again = log.write(batch);
    ASSERT_TRUE(again) << again.error().message;
  }
  EXPECT_LE(log.space().live_segments + log.space().spare_segments, had);
}

TEST(Faults, ADiskStaysFullWhileSparesOnlyRefillTheReserve) {
  TraceDisk disk;
  auto opened = Log::open(disk, options()).value();
  Log& log = *opened.log;
  while (log.maintain_spare_segments().value()) {
  }
  disk.set_capacity(0);
  Batch batch;
  uint64_t index = 0;
  uint64_t end_of_first_segment = 0;
  while (log.space().spare_segments >= kReserveSegments) {
    if (log.space().live_segments == 1) end_of_first_segment = index;
    batch.clear();
    batch.append(kGroup, command(++index, 1, 2000));
    batch.set_urgency(Urgency::kUrgent);
    ASSERT_TRUE(log.write(batch));
  }
  ASSERT_TRUE(log.full());
  batch.clear();
  batch.release(kGroup, LogIndex(end_of_first_segment));
  ASSERT_TRUE(log.write(batch));
  ASSERT_TRUE(log.free_released_segments());
  ASSERT_EQ(log.space().spare_segments, kReserveSegments);
  EXPECT_TRUE(log.full());
}

TEST(Faults, ALogIsFullFromItsOpeningUntilItHasAllItsSpares) {
  TraceDisk memory;
  env::ForwardingDisk disk(memory);
  EXPECT_FALSE(Log::open(disk, options()).value().log->full());
  disk.full = true;
  auto opened = Log::open(disk, options()).value();
  Log& log = *opened.log;
  disk.full = false;
  ASSERT_EQ(log.space().spare_segments, 0U);
  while (const auto slot = log.request_spare_segment()) {
    EXPECT_TRUE(log.full()) << log.space().spare_segments << " spares";
    SegmentMaker maker(disk, log.segment_bytes());
    while (!maker.step(*slot).value()) {
    }
    log.finish_spare_request(*slot, true);
  }
  EXPECT_FALSE(log.full());
}

// Simulates a copy-on-write file system, on which deleting a file fails when the disk is full.
class NoSpaceToRemove final : public env::ForwardingDisk {
 public:
  using ForwardingDisk::ForwardingDisk;
  uint64_t refused = 0;

  Status remove(std::string_view path) override {
    if (!full) return ForwardingDisk::remove(path);
    ++refused;
    return fail(ErrorCode::kNoSpace, "remove {}: no space", path);
  }
};

// A deletion fails with ENOSPC during a segment switch. Later small batches must not go to the sealed segment.
TEST(Faults, NoSpaceInTheMiddleOfARollLosesNothing) {
  TraceDisk memory;
  NoSpaceToRemove disk(memory);
  auto opened = Log::open(disk, options()).value();
  Log& log = *opened.log;
  Model acknowledged;
  Batch batch;
  uint64_t index = 0;
  const auto write = [&](size_t bytes) {
    const Entry entry = command(index + 1, 1, bytes);
    batch.clear();
    batch.append(kGroup, entry);
    const Status written = log.write(batch);
    if (!written) return written;
    ++index;
    acknowledged.append(kGroup, entry);
    return written;
  };
  while (log.space().live_segments < 10) ASSERT_TRUE(write(2000));
  while (log.maintain_spare_segments().value()) {
  }
  batch.clear();
  batch.release(kGroup, LogIndex(index - 1));
  ASSERT_TRUE(log.write(batch));
  acknowledged.release(kGroup, LogIndex(index - 1));
  disk.full = true;
  for (int i = 0; i < 60; ++i) {
    // The log may refuse a write, but it must not lose an accepted write.
    const Status written = write(i % 2 == 0 ? 3000 : 10);
    ASSERT_TRUE(written || written.error().code == ErrorCode::kNoSpace) << written.error().message;
  }
  EXPECT_GT(disk.refused, 0U);
  EXPECT_FALSE(log.failed());
  opened = {};
  const auto again = Log::open(memory, options());
  ASSERT_TRUE(again) << again.error().message;
  Model found = as_model(again->recovery);
  found.groups[kGroup.value()].released_through = acknowledged.groups[kGroup.value()].released_through;
  EXPECT_EQ(difference(acknowledged, found), "");
}

// Returns a disk whose last batch was fully written and then corrupted, with no idle mark after it.
TraceImage with_corrupt_last_batch() {
  TraceDisk disk;
  {
    auto opened = Log::open(disk, options()).value();
    Batch batch;
    batch.vote(kGroup, {.term = Term(1), .candidate = NodeId(3), .incarnation = Incarnation(1)});
    batch.append(kGroup, command(1, 1, 100));
    EXPECT_TRUE(opened.log->write(batch));
    batch.clear();
    batch.append(kGroup, command(2, 1, 1500));
    EXPECT_TRUE(opened.log->write(batch));
  }
  TraceImage image = disk.current();
  // Corrupt the body of the second batch, in the third sector of the second block.
  image.files["wal/segment-00000001"][kBlockBytes + 2 * kSectorBytes + 100] ^= 1;
  return image;
}

TEST(Faults, AnUncertainEndStaysUncertainUntilALaterIncarnation) {
  TraceDisk disk(with_corrupt_last_batch());
  for (int restart = 0; restart < 3; ++restart) {
    auto opened = Log::open(disk, options()).value();
    const RecoveredState& group = opened.recovery.groups.at(0);
    EXPECT_EQ(group.certainty, StateCertainty::kLastBatchUncertain) << restart;
    EXPECT_EQ(group.last.index, LogIndex(2));
    ASSERT_EQ(opened.recovery.holes.size(), 1U);
    EXPECT_EQ(opened.recovery.holes[0].index, LogIndex(2));
    EXPECT_EQ(opened.recovery.holes[0].term, Term(1));
    EXPECT_TRUE(opened.recovery.holes[0].payload_checksum) << "its header was readable";
    // Write after one restart, so that the uncertainty is also stored in a segment's first batch.
    if (restart == 1) {
      Batch batch;
      batch.vote(kGroup, {.term = Term(2)});
      ASSERT_TRUE(opened.log->write(batch));
    }
  }
  {
    auto opened = Log::open(disk, options()).value();
    Batch batch;
    batch.fill(kGroup, command(2, 1, 1500));
    batch.vote(kGroup, {.term = Term(2), .incarnation = Incarnation(2)});
    ASSERT_TRUE(opened.log->write(batch));
  }
  const auto opened = Log::open(disk, options()).value();
  EXPECT_EQ(opened.recovery.groups.at(0).certainty, StateCertainty::kCertain);
  EXPECT_TRUE(opened.recovery.holes.empty());
  EXPECT_EQ(opened.recovery.groups.at(0).entries.at(1), command(2, 1, 1500));
}

TEST(Faults, AnIdleMarkMakesTheSameDamageAHole) {
  TraceImage image = with_corrupt_last_batch();
  image.files["wal/segment-00000001"][kBlockBytes + 2 * kSectorBytes + 100] ^= 1;  // undo the damage
  TraceDisk disk(image);
  {
    auto opened = Log::open(disk, options()).value();
    Batch batch;
    batch.append(kGroup, command(3, 1, 1500));
    ASSERT_TRUE(opened.log->write(batch));
    EXPECT_TRUE(opened.log->needs_idle_mark());
    ASSERT_TRUE(opened.log->write_idle_mark());
    EXPECT_FALSE(opened.log->needs_idle_mark());
  }
  TraceImage rotten = disk.current();
  const Manifest manifest = decode_manifest(rotten.files["wal/manifest-a"]).value();
  rotten.files[segment_path(manifest.segments.back().slot)][2 * kSectorBytes + 100] ^= 1;
  TraceDisk again(rotten);
  const auto opened = Log::open(again, options()).value();
  EXPECT_EQ(opened.recovery.groups.at(0).certainty, StateCertainty::kCertain);
  ASSERT_EQ(opened.recovery.holes.size(), 1U);
  EXPECT_EQ(opened.recovery.holes[0].index, LogIndex(3));
}

TEST(Faults, RepairingAHoleKeepsLaterEntries) {
  TraceDisk disk;
  {
    auto opened = Log::open(disk, options()).value();
    for (uint64_t i = 1; i <= 4; ++i) {
      Batch batch;
      batch.append(kGroup, command(i, 1, 1500));
      ASSERT_TRUE(opened.log->write(batch));
    }
  }
  TraceImage rotten = disk.current();
  rotten.files["wal/segment-00000001"][kBlockBytes + 2 * kSectorBytes + 100] ^= 1;
  TraceDisk again(rotten);
  {
    auto opened = Log::open(again, options()).value();
    ASSERT_EQ(opened.recovery.holes.size(), 1U);
    ASSERT_EQ(opened.recovery.holes[0].index, LogIndex(2));
    EXPECT_EQ(opened.log->read(kGroup, LogIndex(2), LogIndex(2), 1).error().code, ErrorCode::kUnreadable);
    Batch batch;
    batch.fill(kGroup, command(2, 1, 1500));
    ASSERT_TRUE(opened.log->write(batch));
    EXPECT_EQ(opened.log->read(kGroup, LogIndex(1), LogIndex(4), 1U << 20)->size(), 4U);
  }
  const auto opened = Log::open(again, options()).value();
  EXPECT_TRUE(opened.recovery.holes.empty());
  ASSERT_EQ(opened.recovery.groups.at(0).entries.size(), 4U);
  for (uint64_t i = 1; i <= 4; ++i) EXPECT_EQ(opened.recovery.groups.at(0).entries[i - 1], command(i, 1, 1500));
}

TEST(Faults, AHoleCoveredByASnapshotIsIgnored) {
  TraceDisk disk(with_corrupt_last_batch());
  LogOptions with_snapshot = options();
  with_snapshot.snapshots = {{.group = kGroup, .last = {.term = Term(1), .index = LogIndex(2)}}};
  const auto opened = Log::open(disk, with_snapshot).value();
  EXPECT_TRUE(opened.recovery.holes.empty());
  EXPECT_TRUE(opened.recovery.groups.at(0).entries.empty());
  EXPECT_EQ(opened.recovery.groups.at(0).last.index, LogIndex(2));
}

TEST(Faults, MoreLostEntriesThanLostBytesCouldHoldAreNotBelieved) {
  // Replay one unreadable block, followed by a batch that claims the given last index.
  const auto tell = [](uint64_t last) {
    Replay replay;
    replay.begin_segment(
        {.segment_identity = {.seed = 1, .slot = 1, .first_batch_number = 1, .end_batch_number = 9}, .sequence = 1}, {},
        false);
    replay.on_gap(0, kSectorsPerBlock);
    BatchHead head{.full = true, .number = 2, .start_sector = kSectorsPerBlock, .sectors = kSectorsPerBlock};
    GroupState reported;
    reported.group = kGroup;
    reported.last = {.term = Term(1), .index = LogIndex(last)};
    reported.terms = {{.first = LogIndex(1), .term = Term(1)}};
    head.directory.push_back(reported);
    BatchBody body;
    replay.on_batch(head, body, BatchVerdict::kIntact);
    replay.finish({}, false);
    return replay.status() ? replay.groups()[kGroup].holes.size() : SIZE_MAX;
  };
  constexpr uint64_t kMost = kBlockBytes / kRecordHeaderBytes;
  EXPECT_EQ(tell(kMost), kMost);
  EXPECT_EQ(tell(kMost + 1), SIZE_MAX);
  EXPECT_EQ(tell(uint64_t{1} << 22), SIZE_MAX);
}

TEST(Faults, AHoleWhoseBatchIsLostIsToldAgainAfterTheSegmentsAroundItWereReleased) {
  TraceDisk disk;
  {
    auto opened = Log::open(disk, options()).value();
    Batch batch;
    for (uint64_t i = 1; i <= 30; ++i) {
      batch.clear();
      batch.append(kGroup, command(i, 1, 1500));
      ASSERT_TRUE(opened.log->write(batch));
    }
  }
  // Overwrite a whole batch, including both copies of its head.
  TraceImage rotten = disk.current();
  std::string& segment = rotten.files["wal/segment-00000001"];
  std::fill_n(segment.begin() + 2 * kBlockBytes, kBlockBytes, '\x55');
  TraceDisk again(rotten);
  uint64_t last = 30;
  for (int start = 0; start < 4; ++start) {
    auto opened = Log::open(again, options()).value();
    ASSERT_EQ(opened.recovery.holes.size(), 1U) << start;
    EXPECT_EQ(opened.recovery.holes[0].index, LogIndex(3));
    EXPECT_EQ(opened.recovery.holes[0].term, Term(1));
    const RecoveredState& group = opened.recovery.groups.at(0);
    EXPECT_EQ(group.certainty, StateCertainty::kCertain);
    EXPECT_EQ(group.entries.front().index, LogIndex(start == 0 ? 1 : 3));
    EXPECT_EQ(group.last.index, LogIndex(last));
    EXPECT_EQ(opened.log->read(kGroup, LogIndex(3), LogIndex(3), 1).error().code, ErrorCode::kUnreadable);
    Batch batch;
    batch.release(kGroup, LogIndex(2));
    for (int i = 0; i < 20; ++i) {
      batch.append(kGroup, command(++last, 1, 1500));
      ASSERT_TRUE(opened.log->write(batch));
      batch.clear();
    }
  }
  // Once the hole is repaired and released, its segment can be recycled.
  auto opened = Log::open(again, options()).value();
  Batch batch;
  batch.fill(kGroup, command(3, 1, 1500));
  batch.release(kGroup, LogIndex(last));
  ASSERT_TRUE(opened.log->write(batch));
  while (opened.log->maintain_spare_segments().value()) {
  }
  EXPECT_LE(opened.log->space().live_segments, 2U);
}

TEST(Faults, WatermarksAndCommitSurviveTheReleaseOfTheirSegment) {
  TraceDisk disk;
  {
    auto opened = Log::open(disk, options()).value();
    Batch batch;
    const std::vector<DurableWatermark> durable_watermarks = {{.node = NodeId(2),
                                                               .incarnation = Incarnation(1),
                                                               .term = Term(1),
                                                               .last = {.term = Term(1), .index = LogIndex(1)}}};
    batch.append(kGroup, command(1, 1, 10));
    batch.commit(kGroup, LogIndex(1), durable_watermarks);
    batch.vote(kGroup, {.term = Term(4), .candidate = NodeId(2), .incarnation = Incarnation(1)});
    ASSERT_TRUE(opened.log->write(batch));
    for (uint64_t i = 2; i < 200; ++i) {
      batch.clear();
      batch.append(kGroup, command(i, 4, 1000));
      batch.release(kGroup, LogIndex(i - 1));
      ASSERT_TRUE(opened.log->write(batch));
    }
    EXPECT_LE(opened.log->space().live_segments, 3U);
  }
  const auto opened = Log::open(disk, options()).value();
  const RecoveredState& group = opened.recovery.groups.at(0);
  EXPECT_EQ(group.vote.candidate, NodeId(2));
  EXPECT_EQ(group.commit, LogIndex(1));
  ASSERT_EQ(group.durable_watermarks.size(), 1U);
}

class StepClock final : public env::Clock {
 public:
  Instant now() override { return Instant(Duration(++now_ * 1000)); }
  int64_t wall_milliseconds() override { return 0; }

 private:
  int64_t now_ = 0;
};

TEST(Queue, QueuedBatchesAreCombinedInOrder) {
  TraceDisk disk;
  auto opened = Log::open(disk, options()).value();
  StepClock clock;
  WriteGauge gauge;
  Queue queue;
  Batch batch;
  for (uint64_t i = 1; i <= 5; ++i) {
    batch.append(kGroup, command(i, 1, 10));
    queue.push(batch, WriteSequence(i));
    EXPECT_TRUE(batch.empty());
  }
  EXPECT_GT(queue.bytes(), 0U);
  const uint64_t calls = disk.calls();
  std::optional<WriteSequence> done;
  ASSERT_TRUE(queue.flush(*opened.log, done, clock, &gauge));
  EXPECT_EQ(disk.calls(), calls + 1) << "one write for all";
  EXPECT_EQ(done, WriteSequence(5));
  EXPECT_TRUE(queue.empty());
  EXPECT_EQ(queue.bytes(), 0U);
  EXPECT_EQ(gauge.running_for(clock.now()), Duration(0));
  EXPECT_GT(gauge.last(), Duration(0));
  gauge.begin(clock.now());
  EXPECT_GT(gauge.running_for(clock.now()), Duration(0));
}

TEST(Queue, OnAFullDiskOnlyTheUrgentOnesAtTheFrontAreWritten) {
  TraceDisk disk;
  auto opened = Log::open(disk, options()).value();
  StepClock clock;
  while (opened.log->maintain_spare_segments().value()) {
  }
  disk.set_capacity(0);
  Batch batch;
  uint64_t index = 0;
  do {
    batch.clear();
    batch.append(kGroup, command(++index, 1, 2000));
  } while (opened.log->write(batch));
  Queue queue;
  std::optional<WriteSequence> done;
  const auto push_vote = [&](uint64_t sequence) {
    Batch vote;
    vote.vote(kGroup, {.term = Term(sequence), .incarnation = Incarnation(1)});
    vote.set_urgency(Urgency::kUrgent);
    queue.push(vote, WriteSequence(sequence));
  };
  push_vote(1);
  queue.push(batch, WriteSequence(2));  // the entries that were refused
  push_vote(3);
  const Status flushed = queue.flush(*opened.log, done, clock, nullptr);
  ASSERT_FALSE(flushed);
  EXPECT_EQ(flushed.error().code, ErrorCode::kNoSpace);
  EXPECT_EQ(done, WriteSequence(1)) << "nothing passes a refused one";
  disk.set_capacity(UINT64_MAX);
  ASSERT_TRUE(queue.flush(*opened.log, done, clock, nullptr));
  EXPECT_EQ(done, WriteSequence(3));
  EXPECT_EQ(opened.log->state(kGroup)->vote.term, Term(3));
}

}  // namespace
}  // namespace conclave::wal
