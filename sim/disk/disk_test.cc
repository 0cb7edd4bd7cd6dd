#include "sim/disk/disk.h"

#include <set>

#include <gtest/gtest.h>

namespace conclave::sim {
namespace {

using env::OpenMode;
using std::chrono::milliseconds;
using std::chrono::seconds;

std::string sectors(size_t count, char fill) {
  return std::string(count * kSectorBytes, fill);
}

// Run-length encodes bytes ("abbb" becomes "a1b3") to keep test output short.
std::string run_length_encode(ByteView bytes) {
  std::string text;
  for (size_t i = 0; i < bytes.size();) {
    const size_t end = std::min(bytes.find_first_not_of(bytes[i], i), bytes.size());
    text += fmt::format("{}{} ", bytes[i] == 0 ? '0' : bytes[i], end - i);
    i = end;
  }
  return text;
}
std::set<std::string> run_length_encode_all(const std::set<std::string>& all) {
  std::set<std::string> set;
  for (const std::string& each : all) set.insert(run_length_encode(each));
  return set;
}

std::set<std::string> expected_crash_states(std::initializer_list<std::string> all) {
  std::set<std::string> set;
  for (const std::string& each : all) set.insert(each == "absent" ? each : run_length_encode(each));
  return set;
}

// A disk with fixed times and, unless a test turns one on, without faults.
class SimDiskTest : public testing::Test {
 protected:
  SimDiskTest() {
    for (size_t i = 0; i < kFaultKindCount; ++i) decisions_.enable(static_cast<FaultKind>(i));
  }
  std::unique_ptr<env::File> create(std::string_view path) {
    auto file = disk_.open(path, {.mode = OpenMode::kCreate});
    EXPECT_TRUE(file);
    return std::move(*file);
  }
  std::unique_ptr<env::File> open(std::string_view path) {
    auto file = disk_.open(path, {.mode = OpenMode::kWrite});
    EXPECT_TRUE(file) << file.error().message;
    return file ? std::move(*file) : nullptr;
  }
  // A file whose name and bytes are durable.
  std::unique_ptr<env::File> durable(std::string_view path, ByteView bytes) {
    auto file = create(path);
    EXPECT_TRUE(file->write_durable(0, bytes));
    EXPECT_TRUE(disk_.sync_directory(""));
    wait_for_disk();
    return file;
  }
  void wait_for_disk() { scheduler_.run_until(disk_.busy_until()); }
  void always_inject(FaultKind kind) { disk_.faults_per_million()[kind] = 1'000'000; }
  void never_inject(FaultKind kind) { disk_.faults_per_million()[kind] = 0; }
  void lose_power() {
    disk_.crash(CrashMode::kPowerLoss);
    disk_.restart();
  }
  std::string read(env::File& file, uint64_t offset, size_t bytes) {
    std::string content(bytes, '?');
    const Status status = file.read(offset, std::span<char>(content));
    return status ? content : "error " + std::string(to_string(status.error().code));
  }
  std::string read_all(std::string_view path) {
    auto file = open(path);
    return file == nullptr ? "none" : read(*file, 0, file->size().value());
  }
  std::set<std::string> crash_states(std::string_view path) {
    std::set<std::string> states;
    EXPECT_TRUE(disk_.for_each_crash_state(100'000, [&](const DiskImage& image) {
      states.insert(image.has(path) ? run_length_encode(image.content(path)) : "absent");
    }));
    return states;
  }

  Scheduler scheduler_;
  Decisions decisions_{11};
  SimDisk disk_{scheduler_, decisions_, 0, {}};
};

TEST_F(SimDiskTest, BehavesAsADirectoryOfFiles) {
  EXPECT_EQ(disk_.open("a", {}).error().code, ErrorCode::kNotFound);
  auto file = create("a");
  EXPECT_EQ(disk_.open("a", {.mode = OpenMode::kCreate}).error().code, ErrorCode::kAlreadyExists);
  EXPECT_TRUE(file->write(700, "hello"));
  EXPECT_EQ(file->size(), 705U);
  EXPECT_EQ(read(*file, 698, 7), std::string("\0\0hello", 7));
  EXPECT_EQ(read(*file, 700, 6), "error " + std::string(to_string(ErrorCode::kOutOfRange)));
  EXPECT_TRUE(file->resize(702));
  EXPECT_TRUE(file->resize(710));
  EXPECT_EQ(read(*file, 700, 10), std::string("he\0\0\0\0\0\0\0\0", 10));
  EXPECT_TRUE(disk_.create_directory("d"));
  EXPECT_EQ(disk_.create_directory("d").error().code, ErrorCode::kAlreadyExists);
  EXPECT_EQ(disk_.open("e/x", {.mode = OpenMode::kCreate}).error().code, ErrorCode::kNotFound);
  create("d/x");
  EXPECT_TRUE(disk_.rename("a", "d/b"));
  EXPECT_EQ(disk_.list("").value(), std::vector<std::string>({"d"}));
  EXPECT_EQ(disk_.list("d").value(), std::vector<std::string>({"b", "x"}));
  EXPECT_TRUE(disk_.remove("d/x"));
  EXPECT_EQ(disk_.remove("d/x").error().code, ErrorCode::kNotFound);
  EXPECT_EQ(disk_.rename("d", "f").error().code, ErrorCode::kInvalidArgument);
  auto reader = disk_.open("d/b", {}).value();
  EXPECT_EQ(reader->write(0, "x").error().code, ErrorCode::kInvalidArgument);
}

TEST_F(SimDiskTest, TheLockEndsWithItsHolderOrItsProcess) {
  auto lock = disk_.lock();
  ASSERT_TRUE(lock);
  EXPECT_EQ(disk_.lock().error().code, ErrorCode::kLocked);
  lock->reset();
  auto again = disk_.lock();
  ASSERT_TRUE(again);
  lose_power();
  auto third = disk_.lock();
  EXPECT_TRUE(third);
  again->reset();  // releasing a dead process's lock must not release the new process's lock
  EXPECT_EQ(disk_.lock().error().code, ErrorCode::kLocked);
}

TEST_F(SimDiskTest, UnsyncedSectorsKeepAnySubsetAndNeverTear) {
  auto file = durable("f", sectors(3, 'a'));
  ASSERT_TRUE(file->write(0, sectors(2, 'b')));
  ASSERT_TRUE(file->write(kSectorBytes, sectors(1, 'c')));
  wait_for_disk();
  std::set<std::string> expected;
  for (char first : {'a', 'b'}) {
    for (char second : {'a', 'b', 'c'}) expected.insert(sectors(1, first) + sectors(1, second) + sectors(1, 'a'));
  }
  EXPECT_EQ(crash_states("f"), run_length_encode_all(expected));
  ASSERT_TRUE(file->sync());
  wait_for_disk();
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(1, 'b') + sectors(1, 'c') + sectors(1, 'a')}));
}

TEST_F(SimDiskTest, ASyncHoldsOnlyOnceItsTimeHasPassed) {
  auto file = durable("f", sectors(1, 'a'));
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'b')));
  EXPECT_GT(disk_.time_until_idle(), Duration(0));
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(1, 'a'), sectors(1, 'b')}));
  // A call that has not begun when power is lost has no effect.
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'c')));
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(1, 'a'), sectors(1, 'b')}));
  EXPECT_FALSE(disk_.is_damaged("f", 0, 512));
  wait_for_disk();
  EXPECT_EQ(disk_.time_until_idle(), Duration(0));
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(1, 'c')}));
}

TEST_F(SimDiskTest, WritesDoNotSurviveALostTruncation) {
  auto file = durable("f", sectors(2, 'a'));
  ASSERT_TRUE(file->resize(0));
  ASSERT_TRUE(file->write(0, sectors(1, 'b')));
  wait_for_disk();
  // The write may survive only if the truncation before it does.
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(2, 'a'), "", sectors(1, '\0'), sectors(1, 'b')}));
}

TEST_F(SimDiskTest, NamesAreDurableOnlyWithTheirDirectory) {
  auto file = create("new");
  ASSERT_TRUE(file->write_durable(0, "bytes"));
  wait_for_disk();
  EXPECT_EQ(crash_states("new"), expected_crash_states({"absent", "bytes"}));
  ASSERT_TRUE(disk_.sync_directory(""));
  wait_for_disk();
  EXPECT_EQ(crash_states("new"), expected_crash_states({"bytes"}));
  ASSERT_TRUE(disk_.rename("new", "name"));
  std::set<std::string> lists;
  EXPECT_TRUE(disk_.for_each_crash_state(1000, [&](const DiskImage& image) {
    std::string list;
    for (const std::string& path : image.paths()) list += path + " ";
    lists.insert(list);
  }));
  EXPECT_EQ(lists, std::set<std::string>({"new ", "name "}));  // exactly one of the two names survives
  ASSERT_TRUE(disk_.remove("name"));
  EXPECT_EQ(crash_states("name"), expected_crash_states({"absent", "bytes"}));
  ASSERT_TRUE(disk_.sync_directory(""));
  wait_for_disk();
  EXPECT_EQ(disk_.durable_image().paths(), std::vector<std::string>());
}

TEST_F(SimDiskTest, AFileInADirectoryThatWasLostIsLostWithIt) {
  ASSERT_TRUE(disk_.create_directory("d"));
  auto file = create("d/f");
  ASSERT_TRUE(file->write_durable(0, "x"));
  ASSERT_TRUE(disk_.sync_directory("d"));
  wait_for_disk();
  EXPECT_EQ(crash_states("d/f"), expected_crash_states({"absent", "x"}));
  ASSERT_TRUE(disk_.sync_directory(""));
  wait_for_disk();
  EXPECT_TRUE(disk_.durable_image().has("d"));
}

TEST_F(SimDiskTest, ReplacingByRenameIsAtomic) {
  durable("f", "old");
  auto file = create("f.new");
  ASSERT_TRUE(file->write_durable(0, "new"));
  wait_for_disk();
  ASSERT_TRUE(disk_.rename("f.new", "f"));
  EXPECT_EQ(crash_states("f"), expected_crash_states({"old", "new"}));
}

TEST_F(SimDiskTest, ARealLossOfPowerLeavesOneOfTheStatesListed) {
  std::set<std::string> seen;
  for (int round = 0; round < 60; ++round) {
    if (round > 0) {
      ASSERT_TRUE(disk_.remove("f"));
    }
    auto file = durable("f", sectors(3, 'a'));
    ASSERT_TRUE(file->write(0, sectors(1, 'b')));
    ASSERT_TRUE(file->write(1024, sectors(2, 'c')));
    wait_for_disk();
    const std::set<std::string> listed = crash_states("f");
    lose_power();
    const std::string found = run_length_encode(read_all("f"));
    EXPECT_TRUE(listed.contains(found)) << found;
    seen.insert(found);
    EXPECT_TRUE(disk_.damage().empty());
  }
  EXPECT_GE(seen.size(), 6U);  // no sectors, all sectors, and several subsets
}

TEST_F(SimDiskTest, TheDeathOfAProcessKeepsTheCacheButNotCallsToCome) {
  auto file = durable("f", sectors(1, 'a'));
  ASSERT_TRUE(file->write(0, sectors(1, 'b')));
  wait_for_disk();
  ASSERT_TRUE(file->sync());
  ASSERT_TRUE(file->write(0, sectors(1, 'c')));
  disk_.crash(CrashMode::kProcessKilled);
  EXPECT_EQ(file->read(0, {}).error().code, ErrorCode::kCrashed);
  EXPECT_EQ(disk_.list("").error().code, ErrorCode::kCrashed);
  disk_.restart();
  EXPECT_EQ(file->sync().error().code, ErrorCode::kCrashed);  // the handle predates the restart
  EXPECT_EQ(read_all("f"), sectors(1, 'b'));
}

TEST_F(SimDiskTest, ASyncOfTheNextProcessDoesNotWaitForOneThatHangs) {
  // A process is killed while its sync hangs. The next process syncs successfully, and power fails before the first
  // sync would have completed. The data of the second sync must survive.
  auto file = durable("f", sectors(2, 'a'));
  disk_.hang_until(scheduler_.now() + seconds(10));
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'b')));
  ASSERT_TRUE(file->sync());
  disk_.crash(CrashMode::kProcessKilled);
  disk_.clear_transient_faults();
  disk_.restart();
  file = open("f");
  ASSERT_TRUE(file->write_durable(512, sectors(1, 'c')));
  wait_for_disk();
  lose_power();
  EXPECT_EQ(run_length_encode(read_all("f")), run_length_encode(sectors(1, 'b') + sectors(1, 'c')));
}

TEST_F(SimDiskTest, CrashAfterInterruptsTheChosenCall) {
  auto file = durable("f", sectors(1, 'a'));
  disk_.crash_after(1);
  EXPECT_TRUE(file->write(0, sectors(1, 'b')));
  EXPECT_EQ(file->sync().error().code, ErrorCode::kCrashed);
  EXPECT_TRUE(disk_.has_crashed_in_call());
  EXPECT_EQ(file->write(0, "x").error().code, ErrorCode::kCrashed);
  // At this instant the write has begun, the sync has not.
  EXPECT_EQ(crash_states("f"), expected_crash_states({sectors(1, 'a'), sectors(1, 'b')}));
  lose_power();
  EXPECT_FALSE(disk_.is_crashed());
  const std::string found = read_all("f");
  EXPECT_TRUE(found == sectors(1, 'a') || found == sectors(1, 'b'));
}

TEST_F(SimDiskTest, CorruptionIsListedAndCanBeSwitchedOff) {
  auto file = durable("f", sectors(4, 'a'));
  Random random(1);
  ASSERT_TRUE(disk_.corrupt("f", 2, random));
  EXPECT_FALSE(disk_.corrupt("f", 4, random));
  EXPECT_FALSE(disk_.corrupt("g", 0, random));
  EXPECT_NE(read(*file, 1024, 512), sectors(1, 'a'));
  EXPECT_EQ(read(*file, 512, 512), sectors(1, 'a'));
  EXPECT_EQ(disk_.damage(), (std::vector<DamagedRange>{{"f", 1024, 512, FaultKind::kCorruptSector, true}}));
  EXPECT_TRUE(disk_.is_damaged("f", 1500, 1));
  EXPECT_FALSE(disk_.is_damaged("f", 1536, 512));
  std::string pristine(512, '?');
  ASSERT_TRUE(disk_.read_undamaged("f", 1024, pristine));
  EXPECT_EQ(pristine, sectors(1, 'a'));
  disk_.set_faults_visible(false);
  EXPECT_EQ(read(*file, 1024, 512), sectors(1, 'a'));
  disk_.set_faults_visible(true);
  // Overwriting the sector repairs it.
  ASSERT_TRUE(file->write_durable(1024, sectors(1, 'z')));
  EXPECT_EQ(read(*file, 1024, 512), sectors(1, 'z'));
  wait_for_disk();
  EXPECT_TRUE(disk_.damage().empty());
  lose_power();
  EXPECT_EQ(read_all("f"), sectors(2, 'a') + sectors(1, 'z') + sectors(1, 'a'));
}

TEST_F(SimDiskTest, UnreadableSectorsFailTheReadThatMeetsThem) {
  auto file = durable("f", sectors(3, 'a'));
  ASSERT_TRUE(disk_.make_unreadable("f", 1));
  std::string into(3 * 512, '?');
  EXPECT_EQ(file->read(0, into).error().code, ErrorCode::kUnreadable);
  EXPECT_EQ(read(*file, 0, 512), sectors(1, 'a'));
  EXPECT_EQ(disk_.damage().size(), 1U);
}

TEST_F(SimDiskTest, ALostWriteLeavesTheOldContent) {
  auto file = durable("f", sectors(1, 'a'));
  always_inject(FaultKind::kStaleSector);
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'b')));
  never_inject(FaultKind::kStaleSector);
  wait_for_disk();
  EXPECT_EQ(disk_.damage(), (std::vector<DamagedRange>{{"f", 0, 512, FaultKind::kStaleSector, true}}));
  EXPECT_EQ(read(*file, 0, 512), sectors(1, 'a'));
  std::string pristine(512, '?');
  ASSERT_TRUE(disk_.read_undamaged("f", 0, pristine));
  EXPECT_EQ(pristine, sectors(1, 'b'));
}

TEST_F(SimDiskTest, AMisdirectedWriteDamagesTwoPlaces) {
  auto file = durable("f", sectors(16, 'a'));
  always_inject(FaultKind::kMisdirectedWrite);
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'b')));
  never_inject(FaultKind::kMisdirectedWrite);
  wait_for_disk();
  const std::vector<DamagedRange> damage = disk_.damage();
  EXPECT_EQ(read(*file, 0, 512), sectors(1, 'a'));
  ASSERT_EQ(damage.size(), 2U);
  EXPECT_EQ(damage[0].kind, FaultKind::kMisdirectedWrite);
  EXPECT_EQ(read(*file, damage[1].offset, 512), sectors(1, 'b'));
}

TEST_F(SimDiskTest, AMisdirectedReadGivesOtherBytesOnce) {
  std::string content;
  for (char c = 'a'; c < 'q'; ++c) content += sectors(1, c);
  auto file = durable("f", content);
  always_inject(FaultKind::kMisdirectedRead);
  bool wrong = false;
  for (int i = 0; i < 5; ++i) wrong = wrong || read(*file, 0, 512) != sectors(1, 'a');
  EXPECT_TRUE(wrong);
  never_inject(FaultKind::kMisdirectedRead);
  EXPECT_EQ(read(*file, 0, 512), sectors(1, 'a'));
  EXPECT_TRUE(disk_.damage().empty());
}

TEST_F(SimDiskTest, ALyingSyncIsBelievedUntilPowerIsLost) {
  auto file = durable("f", sectors(4, 'a'));
  always_inject(FaultKind::kLyingSync);
  ASSERT_TRUE(file->write_durable(0, sectors(4, 'b')));
  never_inject(FaultKind::kLyingSync);
  wait_for_disk();
  EXPECT_TRUE(disk_.damage().empty());
  EXPECT_EQ(disk_.durable_image().content("f"), sectors(4, 'b'));  // the image holds the acknowledged bytes
  lose_power();
  // Exactly the lost sectors are reported as damaged.
  const std::string found = read_all("f");
  for (size_t sector = 0; sector < 4; ++sector) {
    EXPECT_EQ(disk_.is_damaged("f", sector * 512, 512), found[sector * 512] == 'a') << sector;
  }
  std::string pristine(4 * 512, '?');
  ASSERT_TRUE(disk_.read_undamaged("f", 0, pristine));
  EXPECT_EQ(pristine, sectors(4, 'b'));
}

TEST_F(SimDiskTest, AfterAFailedSyncTheNextSucceedsAndMeansNothing) {
  auto file = durable("f", sectors(8, 'a'));
  ASSERT_TRUE(file->write(0, sectors(8, 'b')));
  always_inject(FaultKind::kSyncError);
  EXPECT_EQ(file->sync().error().code, ErrorCode::kIo);
  never_inject(FaultKind::kSyncError);
  EXPECT_TRUE(file->sync());
  wait_for_disk();
  EXPECT_EQ(read(*file, 0, 8 * 512), sectors(8, 'b'));  // the data is still in the page cache
  const std::string durable_bytes = disk_.durable_image().content("f");
  lose_power();
  EXPECT_EQ(read_all("f"), durable_bytes);
  EXPECT_TRUE(disk_.damage().empty());  // the data was never acknowledged, so its loss is not damage
}

// Regression test for seed 1000214 of the node suite, where a failed sync changed the disk although its process had
// been killed before the call began.
TEST_F(SimDiskTest, ASyncThatWasNeverBegunCannotFail) {
  for (const CrashMode mode : {CrashMode::kProcessKilled, CrashMode::kPowerLoss}) {
    const std::string name = mode == CrashMode::kProcessKilled ? "p" : "q";
    auto file = durable(name, sectors(8, 'a'));
    // Keep the disk busy, so that the following calls begin in the future.
    ASSERT_TRUE(disk_.sync_directory(""));
    ASSERT_TRUE(file->write(0, sectors(8, 'b')));
    always_inject(FaultKind::kSyncError);
    for (int i = 0; i < 3; ++i) EXPECT_EQ(file->sync().error().code, ErrorCode::kIo);
    never_inject(FaultKind::kSyncError);
    disk_.crash(mode);
    disk_.restart();
    EXPECT_EQ(read_all(name), sectors(8, 'a'));
  }
}

TEST_F(SimDiskTest, ATornSectorIsHalfNewAndOnlyWithTheFault) {
  always_inject(FaultKind::kTornWrite);
  bool torn = false;
  for (int round = 0; round < 40 && !torn; ++round) {
    if (round > 0) {
      ASSERT_TRUE(disk_.remove("f"));
    }
    auto file = durable("f", sectors(1, 'a'));
    ASSERT_TRUE(file->write(0, sectors(1, 'b')));
    lose_power();
    const std::string found = read_all("f");
    const size_t split = found.find('a');
    torn = found != sectors(1, 'a') && found != sectors(1, 'b');
    if (!torn) continue;
    EXPECT_EQ(found, std::string(split, 'b') + std::string(512 - split, 'a'));
    EXPECT_EQ(disk_.damage(), (std::vector<DamagedRange>{{"f", 0, 512, FaultKind::kTornWrite, true}}));
  }
  EXPECT_TRUE(torn);
}

TEST_F(SimDiskTest, AFullDiskRefusesGrowthOnlyAndRecovers) {
  auto file = durable("f", sectors(2, 'a'));
  disk_.set_capacity(disk_.used_bytes() + 512);
  EXPECT_EQ(disk_.free_bytes(), 512U);
  EXPECT_TRUE(file->write(0, sectors(3, 'b')));
  EXPECT_EQ(file->write(3 * 512, "x").error().code, ErrorCode::kNoSpace);
  EXPECT_EQ(file->resize(4 * 512).error().code, ErrorCode::kNoSpace);
  EXPECT_TRUE(file->write_durable(0, sectors(3, 'c')));
  disk_.set_capacity(1U << 20);
  EXPECT_TRUE(file->write(3 * 512, "x"));
}

TEST_F(SimDiskTest, HungAndSlowDisksTakeTheirTime) {
  auto file = durable("f", sectors(1, 'a'));
  const Instant until = scheduler_.now() + seconds(10);
  disk_.hang_until(until);
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'b')));
  EXPECT_GE(disk_.busy_until(), until);
  EXPECT_LT(disk_.busy_until(), until + milliseconds(100));
  wait_for_disk();
  disk_.slow_until(scheduler_.now() + seconds(100), 1000);
  for (int i = 0; i < 10; ++i) ASSERT_TRUE(file->write_durable(0, sectors(1, 'c')));
  EXPECT_GT(disk_.time_until_idle(), milliseconds(500));
  disk_.clear_transient_faults();
  wait_for_disk();
  ASSERT_TRUE(file->write_durable(0, sectors(1, 'd')));
  EXPECT_LT(disk_.time_until_idle(), milliseconds(50));
}

TEST_F(SimDiskTest, WriteErrorsLeaveAPart) {
  auto file = durable("f", sectors(4, 'a'));
  always_inject(FaultKind::kWriteError);
  EXPECT_EQ(file->write(0, sectors(4, 'b')).error().code, ErrorCode::kIo);
  never_inject(FaultKind::kWriteError);
  const std::string found = read(*file, 0, 4 * 512);
  const size_t split = std::min(found.find('a'), found.size());
  EXPECT_EQ(found, std::string(split, 'b') + std::string(found.size() - split, 'a'));
}

TEST_F(SimDiskTest, MissingLostAndRolledBack) {
  auto file = durable("f", "one");
  const DiskImage image = disk_.durable_image();
  ASSERT_TRUE(file->write_durable(0, "two"));
  wait_for_disk();
  EXPECT_EQ(image.content("f"), "one");  // the image is unaffected by later writes
  ASSERT_TRUE(disk_.lose_file("f"));
  EXPECT_EQ(disk_.open("f", {}).error().code, ErrorCode::kNotFound);
  EXPECT_TRUE(disk_.list("").value().empty());
  EXPECT_EQ(disk_.damage(), (std::vector<DamagedRange>{{"f", 0, 3, FaultKind::kMissingFile, true}}));
  EXPECT_EQ(disk_.whole_disk_fault(), WholeDiskFault::kNone);
  disk_.crash(CrashMode::kPowerLoss);
  disk_.roll_back(image);
  disk_.restart();
  EXPECT_EQ(read_all("f"), "one");
  EXPECT_EQ(disk_.whole_disk_fault(), WholeDiskFault::kRolledBack);
  disk_.crash(CrashMode::kPowerLoss);
  disk_.erase_all_content();
  disk_.restart();
  EXPECT_TRUE(disk_.list("").value().empty());
  EXPECT_EQ(disk_.whole_disk_fault(), WholeDiskFault::kLost);
  EXPECT_TRUE(disk_.was_ever_damaged());
}

TEST_F(SimDiskTest, RandomDamageStaysWithinFilesAndIsAllListed) {
  durable("a", sectors(5, 'a'));
  durable("b", sectors(1, 'x') + sectors(2, 'y'));
  Random random(3);
  for (FaultKind kind : {FaultKind::kCorruptSector, FaultKind::kUnreadableSector, FaultKind::kStaleSector}) {
    EXPECT_LE(disk_.damage_random_sectors(kind, 3, random), 3U);
  }
  uint64_t bytes = 0;
  for (const DamagedRange& range : disk_.damage()) bytes += range.bytes;
  EXPECT_GT(bytes, 0U);
  for (const auto& [path, count] : {std::pair("a", 5), std::pair("b", 3)}) {
    auto file = open(path);
    for (int sector = 0; sector < count; ++sector) {
      const auto offset = static_cast<uint64_t>(sector) * 512;
      std::string pristine(512, '?');
      ASSERT_TRUE(disk_.read_undamaged(path, offset, pristine));
      EXPECT_EQ(read(*file, offset, 512) != pristine, disk_.is_damaged(path, offset, 512)) << path << sector;
    }
  }
}

TEST_F(SimDiskTest, AcknowledgedIsWhatASyncCovered) {
  auto file = create("f");
  ASSERT_TRUE(file->write(0, sectors(2, 'a')));
  wait_for_disk();
  EXPECT_FALSE(disk_.was_acknowledged("f", 0));
  ASSERT_TRUE(file->sync());
  EXPECT_FALSE(disk_.was_acknowledged("f", 0));  // the sync has not completed yet
  wait_for_disk();
  EXPECT_TRUE(disk_.was_acknowledged("f", 1));
  EXPECT_FALSE(disk_.was_acknowledged("f", 2));
}

}  // namespace
}  // namespace conclave::sim
