// Restarts one log many times on the simulated disk, with power losses, torn sectors, killed processes and bit rot.
#include <array>
#include <map>

#include <gtest/gtest.h>

#include <fmt/format.h>

#include "sim/disk/disk.h"
#include "tests/consensus/wal/model.h"
#include "wal/log.h"
#include "wal/snapshot.h"

namespace conclave::wal {
namespace {

const Owner kOwner{.cluster = ClusterId(7), .node = NodeId(3)};
LogOptions options() {
  return {.owner = kOwner, .segment_bytes = uint64_t{32} << 10};
}

TEST(Lives, PowerAndProcessesEndAtAnyCall) {
  uint64_t lives = 0;
  uint64_t with = 0;
  for (uint64_t seed = 1; seed <= 60; ++seed) {
    sim::Scheduler scheduler;
    sim::Decisions decisions(seed);
    decisions.enable(sim::FaultKind::kTornWrite);
    decisions.enable(sim::FaultKind::kUnsyncedLost);
    decisions.enable(sim::FaultKind::kNameLost);
    sim::SimDisk disk(scheduler, decisions, 0, {});
    disk.faults_per_million()[sim::FaultKind::kTornWrite] = 300'000;
    Random random(seed);
    History history(seed, {.groups = 1 + seed % 3, .payload_max = 900});
    Model acknowledged;
    Model in_flight;
    Batch batch;
    for (int life = 0; life < 25; ++life) {
      ++lives;
      disk.crash_after(random.below(60));
      auto opened = Log::open(disk, options());
      if (!opened) {
        ASSERT_EQ(opened.error().code, ErrorCode::kCrashed) << seed << ": " << opened.error().message;
      } else {
        const Model found = as_model(opened->recovery);
        for (const RecoveredState& group : opened->recovery.groups)
          ASSERT_EQ(group.certainty, StateCertainty::kCertain) << seed;
        if (const std::string without = difference(acknowledged, found); !without.empty()) {
          ASSERT_EQ(difference(in_flight, found), "") << "seed " << seed << " life " << life << ", and not " << without;
          ++with;
          acknowledged = in_flight;
        }
        in_flight = acknowledged;
        for (;;) {
          history.next(batch, in_flight);
          const Status written = opened->log->write(batch);
          if (!written) {
            ASSERT_EQ(written.error().code, ErrorCode::kCrashed) << written.error().message;
            break;
          }
          // The write is acknowledged once its simulated latency has elapsed.
          scheduler.run_until(disk.busy_until());
          acknowledged = in_flight;
          if (random.chance(1, 5) && !opened->log->write_idle_mark()) break;
          scheduler.run_until(disk.busy_until());
        }
        // The next recovery determines whether the history continues with or without the in-flight batch.
      }
      opened = fail(ErrorCode::kCrashed, "over");
      disk.crash(random.chance(1, 4) ? sim::CrashMode::kProcessKilled : sim::CrashMode::kPowerLoss);
      disk.restart();
    }
  }
  fmt::print("{} lives, {} began with the batch under way when the one before ended\n", lives, with);
  EXPECT_GT(with, 20U);
}

// A failed sync ends the process. Its successor finds the unwritten pages in the cache, and then the machine reboots.
class AfterAFailedSync : public ::testing::TestWithParam<uint64_t> {
 protected:
  AfterAFailedSync() { decisions.enable(sim::FaultKind::kSyncError); }
  void fail_syncs() { disk.faults_per_million()[sim::FaultKind::kSyncError] = 1'000'000; }
  void restart(sim::CrashMode mode) {
    scheduler.run_until(disk.busy_until());
    disk.faults_per_million() = {};
    disk.crash(mode);
    disk.restart();
  }

  sim::Scheduler scheduler;
  sim::Decisions decisions{GetParam()};
  sim::SimDisk disk{scheduler, decisions, 0, {}};
};

TEST_P(AfterAFailedSync, TheLogShowsOnlyWhatOutlivesAReboot) {
  History history(GetParam(), {.payload_max = 900});
  Model model;
  Batch batch;
  auto opened = Log::open(disk, options()).value();
  history.next(batch, model);
  ASSERT_TRUE(opened.log->write(batch));
  fail_syncs();
  history.next(batch, model);
  ASSERT_FALSE(opened.log->write(batch));
  restart(sim::CrashMode::kProcessKilled);
  const Model shown = as_model(Log::open(disk, options()).value().recovery);
  restart(sim::CrashMode::kPowerLoss);
  const Recovery found = Log::open(disk, options()).value().recovery;
  EXPECT_EQ(difference(shown, as_model(found)), "");
  EXPECT_TRUE(found.findings.empty());
}

TEST_P(AfterAFailedSync, ATransferResumesFromWhatTheDiskHas) {
  const SnapshotMetadata metadata{.last = {.term = Term(1), .index = LogIndex(9)},
                                  .membership = Membership::of_voters(std::array{kOwner.node})};
  const SnapshotHeader header{.cluster = kOwner.cluster, .group = GroupId(1), .metadata = metadata};
  const auto writer = SnapshotWriter::begin(disk, header, false).value();
  ASSERT_TRUE(writer->append(std::string(20'000, 'x')));
  const SnapshotName name = writer->finish().value();
  const std::string bytes = SnapshotSender::open(disk, name).value()->read(0, 1U << 20).value();
  ASSERT_TRUE(disk.remove(snapshot_path(name)));

  auto receiver = SnapshotReceiver::begin(disk, kOwner.cluster, name).value();
  ASSERT_TRUE(receiver->append(0, bytes));
  fail_syncs();
  ASSERT_FALSE(receiver->check());
  restart(sim::CrashMode::kProcessKilled);
  receiver = SnapshotReceiver::begin(disk, kOwner.cluster, name).value();
  ASSERT_TRUE(receiver->resume().value());
  ASSERT_TRUE(receiver->append(receiver->offset(), ByteView(bytes).substr(receiver->offset())));
  ASSERT_TRUE(receiver->check().value_or(false));
  ASSERT_TRUE(receiver->finish());
  restart(sim::CrashMode::kPowerLoss);
  EXPECT_TRUE(check_snapshot(disk, name));
}

INSTANTIATE_TEST_SUITE_P(Seeds, AfterAFailedSync, ::testing::Range(uint64_t{1}, uint64_t{9}));

TEST(Lives, RotAtRestIsNeverTakenForData) {
  uint64_t holes = 0;
  uint64_t uncertain = 0;
  uint64_t sound = 0;
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    sim::Scheduler scheduler;
    sim::Decisions decisions(seed);
    sim::SimDisk disk(scheduler, decisions, 0, {});
    Random random(seed);
    History history(seed, {.groups = 2, .payload_max = 900});
    Model truth;
    std::map<std::array<uint64_t, 3>, Entry> once;  // every entry ever written, keyed by group, index and term
    Batch batch;
    {
      auto opened = Log::open(disk, options()).value();
      for (uint64_t i = random.between(5, 40); i > 0; --i) {
        history.next(batch, truth);
        for (const Operation& operation : batch.operations()) {
          if (operation.kind != ChangeKind::kEntries) continue;
          once[{operation.group.value(), operation.index.value(), operation.term.value()}] = {
              .index = operation.index, .term = operation.term, .type = operation.type, .payload = operation.payload};
        }
        ASSERT_TRUE(opened.log->write(batch));
      }
      ASSERT_TRUE(opened.log->write_idle_mark());
      scheduler.run_until(disk.busy_until());
    }
    disk.crash(sim::CrashMode::kPowerLoss);
    disk.restart();
    static constexpr sim::FaultKind kKinds[] = {sim::FaultKind::kCorruptSector, sim::FaultKind::kUnreadableSector,
                                                sim::FaultKind::kStaleSector};
    disk.damage_random_sectors(kKinds[random.below(3)], random.between(1, 4), random);
    const auto opened = Log::open(disk, options());
    if (!opened) {
      // Opening may fail only because both manifests are unreadable.
      ASSERT_EQ(opened.error().code, ErrorCode::kUnreadable) << seed << ": " << opened.error().message;
      continue;
    }
    bool in_doubt = opened->recovery.may_have_lost_groups;
    const Model found = as_model(opened->recovery);
    for (const RecoveredState& recovered : opened->recovery.groups) {
      const uint64_t id = recovered.group.value();
      const ModelGroup& group = found.groups.at(id);
      const bool certain = recovered.certainty == StateCertainty::kCertain;
      in_doubt = in_doubt || !certain;
      for (const auto& [index, entry] : group.entries) {
        if (entry.type == EntryType::kHole) continue;
        const auto written = once.find({id, index, entry.term.value()});
        ASSERT_NE(written, once.end()) << seed;
        ASSERT_EQ(written->second, entry) << seed;
        if (!certain) continue;
        ASSERT_TRUE(truth.groups[id].entries.contains(index)) << seed;
        ASSERT_EQ(truth.groups[id].entries[index], entry) << seed;
      }
      if (!certain) continue;
      ASSERT_EQ(group.last, truth.groups[id].last) << seed;
      ASSERT_EQ(group.vote, truth.groups[id].vote) << seed;
      ASSERT_EQ(group.entries.size(), truth.groups[id].entries.size()) << seed;
    }
    uncertain += in_doubt ? 1 : 0;
    holes += !in_doubt && !opened->recovery.holes.empty() ? 1 : 0;
    sound += !in_doubt && opened->recovery.holes.empty() ? 1 : 0;
    if (opened->recovery.holes.empty() && !in_doubt) {
      EXPECT_EQ(difference(truth, found), "") << seed;
    }
  }
  fmt::print("rot at rest: {} sound, {} with holes, {} uncertain\n", sound, holes, uncertain);
  EXPECT_GT(holes, 10U);
}

}  // namespace
}  // namespace conclave::wal
