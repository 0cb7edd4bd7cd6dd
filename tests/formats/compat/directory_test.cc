// Opens golden/1/data, a data directory that a server of feature level 1 wrote. It has an identity, a snapshot, and
// segments with a vote, entries and a commit mark. This file also has the calls that produced it. server_test.py starts
// a real server on it.
#include <gtest/gtest.h>

#include "base/crc32c.h"
#include "keyspace/interface.h"
#include "keyspace/snapshot.h"
#include "node/storage/storage.h"
#include "server/data/identity.h"
#include "sim/disk/trace_disk.h"
#include "tests/formats/compat/golden.h"
#include "tests/formats/compat/values.h"

namespace conclave::compat {
namespace {

using sim::TraceDisk;
using sim::TraceImage;

constexpr std::string_view kData = "data";
const NodeId kSelf = node_id_of("n1");
const wal::Owner kStoredOwner{.cluster = ClusterId(0x1122334455667788), .node = kSelf};
constexpr BootNumber kStoredBoot{1'764'115'200'000};
constexpr Term kVoteTerm{2};
// The snapshot covers this many commands. The rest are only in the log.
constexpr size_t kInSnapshot = 9;
constexpr LogIndex kReleased{4};

class StandingClock final : public env::Clock {
 public:
  [[nodiscard]] Instant now() override { return Instant(); }
  [[nodiscard]] int64_t wall_milliseconds() override { return 0; }
};

Membership alone() {
  return Membership::of_voters({&kSelf, 1});
}

node::StorageOptions options() {
  return {.owner = kStoredOwner, .segment_bytes = wal::kSegmentBytesMin, .compress_snapshots = false};
}

void work(node::Storage& storage, node::StorageJob job) {
  std::vector<node::StorageResult> results;
  storage.add(std::move(job));
  while (storage.has_work()) {
    const Status done = storage.work(results);
    ASSERT_TRUE(done) << done.error().message;
  }
}

Position command_at(size_t i) {
  return {.term = kTerm, .index = kFirstCommand + i};
}

TraceImage write_directory() {
  TraceDisk disk;
  StandingClock clock;
  EXPECT_TRUE(server::write_identity(
      disk, {.cluster = kStoredOwner.cluster, .node = kStoredOwner.node, .name = "n1", .boot = kStoredBoot}));
  {
    auto opened = node::Storage::open(disk, clock, options()).value();
    node::Storage& storage = *opened.storage;
    uint64_t sequence = 0;
    const auto persist = [&](wal::Batch batch) {
      work(storage, node::PersistJob{.sequence = WriteSequence(++sequence), .batch = std::move(batch)});
    };
    persist(node::Storage::bootstrap_batch(kSelf, alone()));
    const std::vector<WrittenCommand> commands = written_commands();
    for (size_t i = 0; i < commands.size(); ++i) {
      if (i == kInSnapshot) {
        keyspace::Keyspace keyspace;
        apply_commands(keyspace, 0, kInSnapshot);
        std::string content;
        keyspace::SnapshotReader reader(keyspace);
        while (!reader.read(content)) {
        }
        const SnapshotMetadata metadata{.last = command_at(i - 1), .membership = alone()};
        work(storage, node::SnapshotBeginJob{.metadata = metadata});
        work(storage, node::SnapshotContentJob{.content = std::move(content), .last = true});
        wal::Batch batch;
        batch.snapshot(node::kRaftGroup, metadata);
        batch.commit(node::kRaftGroup, metadata.last.index, {});
        batch.release(node::kRaftGroup, kReleased);
        persist(std::move(batch));
      }
      wal::Batch batch;
      batch.append(
          node::kRaftGroup,
          {.index = command_at(i).index, .term = kTerm, .type = EntryType::kCommand, .payload = commands[i].bytes()});
      persist(std::move(batch));
    }
    wal::Batch batch;
    batch.vote(node::kRaftGroup, {.term = kVoteTerm, .candidate = kSelf, .incarnation = Incarnation(1)});
    batch.append(node::kRaftGroup,
                 {.index = command_at(commands.size()).index, .term = kVoteTerm, .type = EntryType::kNoop});
    persist(std::move(batch));
    std::vector<node::StorageResult> results;
    while (storage.run_idle_work(true, results).value()) {
    }
  }
  TraceImage image = disk.current();
  // This file only reserves space and is not part of the format.
  image.files.erase("identity.new");
  return image;
}

TraceImage golden_directory() {
  TraceImage image;
  image.directories = {"wal", "snapshots"};
  image.files = read_golden_directory(kData);
  return image;
}

TEST(Directory, IsWrittenAsItWas) {
  const TraceImage image = write_directory();
  if (is_rewriting()) {
    for (const auto& [path, bytes] : image.files) expect_golden(std::string(kData) + "/" + path, bytes);
  }
  const auto golden = read_golden_directory(kData);
  EXPECT_EQ(golden.size(), image.files.size());
  for (const auto& [path, bytes] : image.files) {
    ASSERT_TRUE(golden.contains(path)) << path;
    EXPECT_TRUE(golden.at(path) == bytes) << path << ": other bytes than were written once";
  }
}

TEST(Directory, WhatWasWrittenIsOpened) {
  TraceDisk disk(golden_directory());
  StandingClock clock;
  const auto identity = server::read_identity(disk);
  ASSERT_TRUE(identity) << identity.error().message;
  EXPECT_EQ(identity->cluster, kStoredOwner.cluster);
  EXPECT_EQ(identity->node, kStoredOwner.node);
  EXPECT_EQ(identity->name, "n1");
  EXPECT_EQ(identity->boot, kStoredBoot);

  auto opened = node::Storage::open(disk, clock, options());
  ASSERT_TRUE(opened) << opened.error().message;
  EXPECT_FALSE(opened->data_discarded) << opened->discard_reason;
  EXPECT_TRUE(opened->recovery.findings.empty());
  EXPECT_GT(opened->recovery.segments, 1U);
  ASSERT_TRUE(opened->replica);
  node::RecoveredReplica& found = opened->replica.value();
  const RecoveredState& recovered = found.recovered;
  const size_t count = written_commands().size();
  EXPECT_EQ(recovered.certainty, StateCertainty::kCertain);
  EXPECT_EQ(recovered.vote, (Vote{.term = kVoteTerm, .candidate = kSelf, .incarnation = Incarnation(1)}));
  EXPECT_EQ(recovered.snapshot, (SnapshotMetadata{.last = command_at(kInSnapshot - 1), .membership = alone()}));
  EXPECT_EQ(recovered.commit, command_at(kInSnapshot - 1).index);
  EXPECT_EQ(recovered.last, (Position{.term = kVoteTerm, .index = command_at(count).index}));
  EXPECT_EQ(found.keyspace->applied(), command_at(kInSnapshot - 1).index);

  // Replaying the log on top of the snapshot must give the state after all commands.
  for (const Entry& entry : recovered.entries) {
    if (entry.index <= found.keyspace->applied() || entry.type != EntryType::kCommand) continue;
    bool done = found.keyspace->apply(entry.index, entry.term, entry.payload);
    while (!done) done = found.keyspace->run_slice();
    EXPECT_EQ(found.keyspace->reply().error, keyspace::ErrorId::kNone) << entry.index.value();
  }
  keyspace::Keyspace applied;
  apply_commands(applied, 0, count);
  EXPECT_EQ(found.keyspace->digest(), applied.digest());
  EXPECT_EQ(keyspace::KeyspaceView(*found.keyspace).get("last")->value, "the newest");
}

// Raises the version and corrects the checksum, as if a later release had written the manifest.
void raise_manifest_version(std::string& bytes) {
  ++bytes[4];
  const size_t covered = load_le<uint32_t>(bytes.data() + 8) - 4;
  store_le(bytes.data() + covered, crc32c(ByteView(bytes).substr(0, covered)));
}

// A later version is not corruption, so the directory must stay usable for the release that wrote it.
TEST(Directory, OneOfALaterVersionIsRefusedAndLeftAsItIs) {
  TraceImage image = golden_directory();
  raise_manifest_version(image.files.at("wal/manifest-a"));
  raise_manifest_version(image.files.at("wal/manifest-b"));
  TraceDisk disk(image);
  StandingClock clock;
  const auto opened = node::Storage::open(disk, clock, options());
  ASSERT_FALSE(opened);
  EXPECT_EQ(opened.error().code, ErrorCode::kVersion);
  EXPECT_EQ(opened.error().message, "manifest of version 2");
  EXPECT_EQ(disk.current().hash(), image.hash());
}

}  // namespace
}  // namespace conclave::compat
