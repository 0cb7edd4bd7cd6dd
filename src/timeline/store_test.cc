#include "timeline/store.h"

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iterator>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "env/posix/disk.h"
#include "env/testing/forwarding_disk.h"
#include "env/testing/obscured_disk.h"
#include "env/testing/temporary_directory.h"
#include "timeline/steady_wall_clock.h"

namespace conclave::timeline {
namespace {

namespace fs = std::filesystem;

constexpr int64_t kStartMs = 1'800'000'000'000;
constexpr StreamId kLocks = stream_of(0, false);
constexpr StreamId kTasks = stream_of(0, true);

Moment moment_of(uint64_t index) {
  const int64_t ms = kStartMs + static_cast<int64_t>(index) * 1000;
  return {index, ms, ms};
}

std::string contents_of(const fs::path& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

class CountingDisk final : public env::ForwardingDisk {
 public:
  using ForwardingDisk::ForwardingDisk;
  Result<std::unique_ptr<env::File>> open(std::string_view path, env::OpenOptions options) override {
    if (options.mode == env::OpenMode::kRead) ++reads;
    if (fails && options.mode != env::OpenMode::kRead) return fail(ErrorCode::kIo, "broken");
    return ForwardingDisk::open(path, options);
  }
  size_t reads = 0;
  bool fails = false;
};

// Entry N is N seconds after the start.
class StoreTest : public ::testing::Test {
 protected:
  void reopen(uint64_t generation = 5) {
    store_.emplace(disk_, limits_, 3, generation);
    index_ = store_->last().index;
    batch_ = {.after = store_->last()};
  }
  void SetUp() override { reopen(); }

  Record begin(std::string_view name, Kind kind = Kind::kLock) {
    ++index_;
    return {
        .kind = kind, .name = name, .token = static_cast<int64_t>(index_), .session = 9, .begin = moment_of(index_)};
  }
  Record begin_long(std::string_view name) {
    const Record record = begin(name);
    encode(record, batch_.opened[kLocks]);
    return record;
  }
  void end(Record record, StreamId stream = kLocks) {
    record.cause = Cause::kReleased;
    record.end = moment_of(++index_);
    encode(record, batch_.ended[stream]);
  }
  void hold(const std::string& name, StreamId stream = kLocks, size_t times = 1) {
    while (times-- > 0) end(begin(name, has_tasks(stream) ? Kind::kTask : Kind::kLock), stream);
  }
  void write(bool is_closing = false) {
    const int64_t now_ms = moment_of(index_).latest_ms;
    batch_.through = {index_, now_ms};
    store_->write(
        std::span(&batch_, 1),
        {.now_ms = now_ms, .current_ms = now_ms, .generation = 5, .free_bytes_min = 1 << 20, .is_closing = is_closing});
    batch_ = {.after = batch_.through};
  }
  void skip_to(uint64_t index) {
    index_ = index;
    batch_ = {.after = {index, moment_of(index).latest_ms}, .lists_all_open = true};
  }
  // Returns the records as "NAME BEGIN-END CAUSE", and then the gaps that the query is told of.
  std::vector<std::string> ask(const Query& query = {}) {
    const Answer answer = store_->query(query);
    std::vector<std::string> lines;
    for (const std::string& bytes : answer.records) {
      const Record record = decoded(bytes);
      lines.push_back(
          fmt::format("{} {}-{} {}", record.name, record.begin.index, record.end.index, to_string(record.cause)));
    }
    for (const Gap& gap : gaps_of_page(query, answer)) {
      lines.push_back(fmt::format("gap {}-{} {}", gap.after.index, gap.through.index, to_string(gap.cause)));
    }
    return lines;
  }
  static Query at(uint64_t index) {
    return {.since_ms = moment_of(index).latest_ms, .until_ms = moment_of(index).latest_ms};
  }
  [[nodiscard]] fs::path folder() const { return fs::path(directory_.path()) / kTimelineDirectory; }

  env::TemporaryDirectory directory_;
  std::unique_ptr<env::Disk> real_disk_ = env::PosixDisk::open_directory(directory_.path()).value();
  env::ObscuredDisk obscured_{*real_disk_};
  CountingDisk disk_{obscured_};
  Limits limits_;
  std::optional<Store> store_;
  uint64_t index_ = 0;
  Batch batch_;
};

using Lines = std::vector<std::string>;

TEST_F(StoreTest, FindsRecordsByNameTokenHolderAndTime) {
  hold("a");
  hold("mail/1", kTasks);
  Record noted = begin("a/b");
  noted.description = "web-3 412 billing.py";
  end(noted);
  begin_long("a");
  write();
  EXPECT_EQ(ask({.name = "a"}), (Lines{"a 7-0 ", "a 1-2 released"}));
  EXPECT_EQ(ask({.name = "mail"}), Lines{"mail/1 3-4 released"});
  EXPECT_EQ(ask({.prefix = "a/b"}), Lines{"a/b 5-6 released"});
  EXPECT_EQ(ask({.holder = "web-3"}), Lines{"a/b 5-6 released"});
  EXPECT_EQ(ask({.token = 3}), Lines{"mail/1 3-4 released"});
  EXPECT_EQ(ask(at(6)), Lines{"a/b 5-6 released"});
  EXPECT_EQ(ask(at(900)), Lines{"a 7-0 "});
  EXPECT_EQ(ask({.as_of = 5}), (Lines{"a/b 5-0 ", "mail/1 3-4 released", "a 1-2 released"}));
}

TEST_F(StoreTest, RemembersTheStartOfAGrantThroughARestart) {
  Record grant = begin_long("a");
  write();
  reopen();
  grant.begin = {.index = 1, .earliest_ms = 0, .latest_ms = kStartMs + 99'000};
  end(grant);
  write();
  EXPECT_EQ(decoded(store_->query({}).records.at(0)).begin, moment_of(1));
}

TEST_F(StoreTest, AGrantThatEndedInAGapSaysSo) {
  begin_long("a");
  write();
  skip_to(50);
  write();
  EXPECT_EQ(ask(), (Lines{"a 1-50 unknown", "gap 1-50 not_recorded"}));
  EXPECT_EQ(ask(at(60)), Lines{});
}

TEST_F(StoreTest, AGrantWhoseEndIsLostIsNotShownAsOpenWhileTheLogIsReplayed) {
  const Record lost = begin_long("lost");
  const Record lasting = begin_long("lasting");
  write();
  disk_.fails = true;
  end(lost);
  write();
  disk_.fails = false;
  write(true);
  reopen();
  store_->write({}, {.generation = 5});
  EXPECT_EQ(ask(), Lines{"gap 2-3 disk"});
  batch_.lists_all_open = true;
  encode(lasting, batch_.opened[kLocks]);
  write();
  EXPECT_EQ(ask(), (Lines{"lost 1-3 unknown", "lasting 2-0 ", "gap 2-3 disk"}));
}

TEST_F(StoreTest, AGrantEndsInTheStreamInWhichItBegan) {
  const Record grant = begin_long("a");
  write(true);
  reopen();
  disk_.fails = true;
  end(grant, stream_of(7, false));
  write();
  disk_.fails = false;
  write(true);
  reopen();
  store_->write({}, {.generation = 5});
  EXPECT_EQ(ask(), Lines{"gap 1-2 disk"}) << "it is not shown as open";
  skip_to(50);
  write();
  EXPECT_EQ(decoded(store_->query({}).records.at(0)).lost_after, 1U);
}

TEST_F(StoreTest, AFloodPushesOutOnlyItsOwnLike) {
  limits_.bytes_max = 256 << 10;
  reopen();
  hold("small/lock", stream_of(1, false));
  hold("big/lock", stream_of(2, false));
  for (int round = 0; round < 40; ++round) {
    hold("big/queue/task", stream_of(2, true), 500);
    write();
    EXPECT_LE(store_->bytes(), limits_.bytes_max);
  }
  EXPECT_EQ(ask({.name = "small/lock", .namespaces = {1}}), Lines{"small/lock 1-2 released"});
  EXPECT_EQ(ask({.name = "big/lock", .kinds = set_of(Kind::kLock), .namespaces = {2}}), Lines{"big/lock 3-4 released"});
  const Lines pushed_out = ask({.token = 5, .namespaces = {2}});
  ASSERT_EQ(pushed_out.size(), 1U);
  EXPECT_TRUE(pushed_out[0].starts_with("gap 0-") && pushed_out[0].ends_with(" size")) << pushed_out[0];
  uint64_t on_disk = 0;
  for (const auto& file : fs::directory_iterator(folder())) on_disk += file.file_size();
  EXPECT_LE(on_disk, limits_.bytes_max);
}

TEST_F(StoreTest, OldRecordsGoButAGrantThatLastsStays) {
  limits_.age_max = std::chrono::seconds(100);
  reopen();
  hold("old");
  begin_long("leader");
  write();
  index_ = 500;
  write();
  write();
  reopen();
  write();
  EXPECT_EQ(ask(), (Lines{"leader 3-0 ", "gap 0-3 age"}));
}

TEST_F(StoreTest, FilesThatCannotBeReadForAWhileAreKept) {
  hold("kept");
  write(true);
  for (const auto fault : {env::ObscuredDisk::Fault::kAbsent, env::ObscuredDisk::Fault::kUnreadable}) {
    obscured_.obscure(fault, "timeline/manifest");
    EXPECT_FALSE(Store::check_manifests(disk_));
    obscured_.obscure(fault, "timeline/0");
    EXPECT_TRUE(Store::check_manifests(disk_));
    reopen();
    write();
    ASSERT_EQ(ask().size(), 1U);
    EXPECT_TRUE(ask().front().starts_with("gap 0-2"));
    obscured_.reveal();
    index_ += 20;
    write();
    EXPECT_EQ(ask(), Lines{"kept 1-2 released"});
  }
}

TEST_F(StoreTest, AClockThatJumpsAheadDeletesNothingForAnHour) {
  hold("kept");
  write();
  SteadyWallClock wall(limits_.age_max);
  const auto write_at = [&](int64_t minute, int64_t error_ms) {
    const int64_t now_ms = kStartMs + minute * 60'000 + error_ms;
    store_->write({},
                  {.now_ms = now_ms, .is_clock_steady = wall.is_steady(Instant(std::chrono::minutes(minute)), now_ms)});
  };
  constexpr int64_t kYearMs = int64_t{365} * 86'400'000;
  write_at(0, kYearMs);
  write_at(1, 0);
  write_at(100, kYearMs);
  write_at(159, kYearMs);
  EXPECT_EQ(ask(), Lines{"kept 1-2 released"});
  write_at(160, kYearMs);
  EXPECT_EQ(ask(), Lines{"gap 0-2 age"});
}

TEST_F(StoreTest, AFullDiskGetsItsRoomBack) {
  hold("early");
  const Record held = begin_long("held");
  write();
  disk_.full = true;
  end(held);
  write();
  EXPECT_EQ(store_->bytes(), 0U);
  disk_.full = false;
  hold("late");
  write();
  EXPECT_EQ(ask(), (Lines{"late 5-6 released", "gap 0-4 disk"}));
}

TEST_F(StoreTest, TheGapOfAFailedWriteReachesBackToTheStartOfItsGrants) {
  const Record held = begin_long("held");
  index_ = 20;
  write();
  disk_.fails = true;
  end(held);
  write();
  EXPECT_EQ(ask(at(10)), Lines{"gap 20-21 disk"});
}

TEST_F(StoreTest, AnotherGenerationStartsEmpty) {
  hold("a");
  write(true);
  reopen(6);
  write();
  EXPECT_EQ(ask(), Lines{});
  EXPECT_EQ(store_->bytes(), 0U);
}

TEST_F(StoreTest, ATeamSeesNeitherOtherNamesNorADeletedNamespace) {
  hold("team/old", stream_of(1, false));
  hold("team/new", stream_of(2, false));
  hold("team/from-default");
  hold("other");
  write();
  Query query{.namespaces = {2}, .readable = keyspace::KeySet()};
  query.readable->add(keyspace::KeyRange::of("team/", "team0"));
  EXPECT_EQ(ask(query), (Lines{"team/from-default 5-6 released", "team/new 3-4 released"}));
}

TEST_F(StoreTest, PagesHaveEachRecordOnceInBothOrders) {
  for (int round = 0; round < 10; ++round) {
    hold("a", kLocks, 300);
    hold("q/t", kTasks, 200);
    write();
  }
  for (const bool is_oldest_first : {false, true}) {
    Query query{.is_oldest_first = is_oldest_first, .limit = 700};
    std::set<RecordPosition> places;
    for (bool has_more = true; has_more;) {
      const Answer answer = store_->query(query);
      for (const std::string& record : answer.records) EXPECT_TRUE(places.insert(decoded(record).position()).second);
      (is_oldest_first ? query.after : query.before) = decoded(answer.records.back()).position();
      has_more = answer.has_more;
    }
    EXPECT_EQ(places.size(), 5000U);
  }
}

TEST_F(StoreTest, AQueryForOneNameReadsOnlyAFewChunks) {
  for (int task = 0; task < 100'000; ++task) {
    hold(fmt::format("mail/{}", task), kTasks);
    if (task % 5000 == 4999) write();
  }
  disk_.reads = 0;
  EXPECT_EQ(ask({.name = "mail/777"}), Lines{"mail/777 1555-1556 released"});
  EXPECT_LE(disk_.reads, 8U) << "of about a hundred";
  disk_.reads = 0;
  EXPECT_EQ(store_->query({.name = "mail"}).records.size(), 100U);
  EXPECT_LE(disk_.reads, 2U);
}

// Each file is changed at every byte, cut at every length, and deleted, both before a start and while the store runs.
TEST_F(StoreTest, AnyDamageIsAGapAndNeverAWrongRecord) {
  for (int round = 0; round < 2; ++round) {
    hold("a", kLocks, 2);
    hold("q/t", kTasks);
    write(round == 0);
  }
  const std::vector<std::string> all = store_->query({}).records;
  std::map<fs::path, std::string> files;
  for (const auto& file : fs::directory_iterator(folder())) files[file.path()] = contents_of(file.path());
  const auto check = [&] {
    const Answer answer = store_->query({.as_of = 12});
    for (const std::string& record : answer.records) EXPECT_EQ(std::ranges::count(all, record), 1);
    for (const std::string& record : all) {
      const uint64_t index = decoded(record).end.index;
      const auto hides = [index](const Gap& gap) { return gap.overlaps(index - 1, index); };
      EXPECT_TRUE(std::ranges::count(answer.records, record) == 1 || std::ranges::any_of(answer.gaps, hides)) << index;
    }
  };
  const auto start = [&] {
    reopen();
    store_->write({}, {.generation = 5});
  };
  const auto try_with = [&](const fs::path& path, const std::optional<std::string>& damaged) {
    for (const auto& [name, bytes] : files) std::ofstream(name, std::ios::binary) << bytes;
    start();
    fs::remove(path);
    if (damaged) std::ofstream(path, std::ios::binary) << *damaged;
    check();
    start();
    check();
  };
  for (const auto& [path, bytes] : files) {
    SCOPED_TRACE(path);
    try_with(path, std::nullopt);
    for (size_t offset = 0; offset < bytes.size() && !HasFailure(); ++offset) {
      std::string changed = bytes;
      changed[offset] ^= 0x10;
      try_with(path, changed);
      try_with(path, bytes.substr(0, offset));
    }
  }
}

// The files of version 1 were written once, by this test with CONCLAVE_REWRITE=1. Never write them again.
TEST_F(StoreTest, WritesAndReadsTheFrozenFiles) {
  const fs::path frozen = "../../tests/formats/compat/golden/timeline-1";
  const Record full{.kind = Kind::kTask,
                    .cause = Cause::kFailed,
                    .name = "emails/8f3a",
                    .token = 8812,
                    .session = -2,
                    .begin = {.index = 1, .earliest_ms = kStartMs - 500, .latest_ms = kStartMs},
                    .end = moment_of(2),
                    .waited_ms = 200,
                    .attempt = 3,
                    .description = "web-3 412 billing.py",
                    .worker = "worker-7",
                    .user = "ada",
                    .note = "a note",
                    .by = "root",
                    .detail = "no such address"};
  encode(full, batch_.ended[stream_of(4, true)]);
  index_ = 2;
  begin_long("lost");
  write();
  skip_to(10);
  begin_long("held");
  write(true);
  // NOLINTNEXTLINE(concurrency-mt-unsafe): nothing changes the environment
  if (std::getenv("CONCLAVE_REWRITE") != nullptr && !fs::exists(frozen)) fs::copy(folder(), frozen);
  for (const auto& file : fs::directory_iterator(folder())) {
    EXPECT_EQ(contents_of(file.path()), contents_of(frozen / file.path().filename())) << file.path();
  }

  fs::remove_all(folder());
  fs::copy(frozen, folder());
  reopen();
  write();
  EXPECT_EQ(ask(), (Lines{"held 11-0 ", "lost 3-10 unknown", "emails/8f3a 1-2 failed", "gap 3-10 not_recorded"}));
  EXPECT_EQ(decoded(store_->query({.token = 8812}).records.at(0)), full);
}

}  // namespace
}  // namespace conclave::timeline
