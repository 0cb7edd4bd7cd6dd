#include "server/recovery/restore.h"

#include <filesystem>
#include <fstream>

#include <gtest/gtest.h>

#include "api/etcd/snapshot_frame.h"
#include "env/posix/clock.h"
#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/command.h"
#include "keyspace/interface.h"
#include "keyspace/snapshot.h"
#include "node/storage/storage.h"
#include "server/data/data_directory.h"
#include "server/data/formation_files.h"
#include "server/recovery/snapshot_file.h"

namespace conclave::server {
namespace {

class RestoreTest : public testing::Test {
 protected:
  // Returns a snapshot with `keys` keys, in the format that a server sends.
  static std::string snapshot(uint64_t keys) {
    keyspace::Keyspace keyspace;
    for (uint64_t i = 1; i <= keys; ++i) {
      etcdserverpb::PutRequest request;
      request.set_key("key" + std::to_string(i));
      request.set_value(std::string(i % 700, 'v'));
      const SharedBytes command =
          keyspace::encode_command({.kind = keyspace::CommandKind::kPut}, request.SerializeAsString());
      EXPECT_TRUE(keyspace.apply(LogIndex(i), Term(1), command));
    }
    std::string bytes;
    keyspace::SnapshotReader reader(keyspace);
    while (!reader.read(bytes)) {
    }
    bytes.resize((bytes.size() + api::kSnapshotBlockBytes - 1) / api::kSnapshotBlockBytes * api::kSnapshotBlockBytes);
    return bytes + hash_of(bytes);
  }
  static std::string hash_of(const std::string& bytes) {
    api::Sha256 hash;
    hash.add(bytes);
    return hash.finish();
  }
  std::string write(const std::string& bytes) {
    std::string path = root_ + "/saved";
    std::ofstream(path, std::ios::binary) << bytes;
    return path;
  }

  env::TemporaryDirectory directory_;
  const std::string root_ = directory_.path();
};

TEST_F(RestoreTest, SnapshotsOfAnySizeAreRead) {
  for (const uint64_t keys : {0, 1, 2, 3, 40, 5000}) {
    const auto saved = verify_snapshot_file(write(snapshot(keys)));
    ASSERT_TRUE(saved) << keys << ": " << saved.error().message;
    EXPECT_EQ(saved->keys, static_cast<int64_t>(keys));
    EXPECT_EQ(saved->revision, static_cast<int64_t>(keys) + 1);
  }
}

TEST_F(RestoreTest, ServersOfOneFileAreOneCluster) {
  const std::string file = write(snapshot(40));
  const std::string join = "a=10.0.0.1:2380,b=10.0.0.2:2380";
  const auto a = restore({.file = file, .data = root_ + "/a", .name = "a", .join = join});
  const auto b = restore({.file = file, .data = root_ + "/b", .name = "b", .join = join});
  ASSERT_TRUE(a && b);
  EXPECT_EQ(a->cluster, b->cluster);
  EXPECT_GT(a->revision, kWallMicrosecondsMin);
  const auto disk = env::PosixDisk::open_directory(root_ + "/a").value();
  env::PosixClock clock;
  auto opened = node::Storage::open(*disk, clock, {.owner = {.cluster = a->cluster, .node = node_id_of("a")}}).value();
  node::RecoveredReplica& found = opened.replica.value();
  // The pause of grants takes one more entry.
  EXPECT_EQ(found.recovered.last, (Position{.term = Term(2), .index = LogIndex(41)}));
  EXPECT_EQ(keyspace::KeyspaceView(*found.keyspace).get("key7")->value, "vvvvvvv");
  // A different snapshot yields a different cluster id, even with the same servers.
  const auto other = restore({.file = write(snapshot(41)), .data = root_ + "/c", .name = "a", .join = join});
  ASSERT_TRUE(other);
  EXPECT_NE(other->cluster, a->cluster);
}

TEST_F(RestoreTest, AboveCountsIfTheClockIsNotAboveIt) {
  const std::string file = write(snapshot(40));
  const auto first = restore({.file = file, .data = root_ + "/first", .name = "a"});
  ASSERT_TRUE(first);
  const auto second = restore({.file = file, .data = root_ + "/second", .name = "a", .above = 2 * first->revision});
  ASSERT_TRUE(second);
  EXPECT_EQ(second->revision_before, 41);
  EXPECT_EQ(second->revision, 2 * first->revision + kRevisionGap);
  EXPECT_NE(second->cluster, first->cluster);
  const auto too_low = restore({.file = file, .data = root_ + "/low", .name = "a", .above = 7});
  ASSERT_TRUE(too_low);
  EXPECT_GE(too_low->revision, first->revision);
  EXPECT_LT(too_low->revision, first->revision + kRevisionGap);
}

TEST_F(RestoreTest, AnUnfinishedDirectoryIsRefusedAndMayBeRestoredAgain) {
  const RestoreOptions options{.file = write(snapshot(40)), .data = root_ + "/a", .name = "a"};
  const RequestedIdentity claim{.identity = {.name = "a"}};
  env::PosixClock clock;
  ASSERT_TRUE(restore(options));
  EXPECT_FALSE(restore(options)) << "a finished one is never overwritten";
  std::ofstream(options.data + "/restoring").close();
  EXPECT_TRUE(open_data_directory(options.data, clock, claim).error().message.ends_with("run it again"));
  std::ofstream(options.data + "/backup.db") << "precious";
  ASSERT_TRUE(restore(options));
  EXPECT_TRUE(std::filesystem::exists(options.data + "/backup.db"));
  EXPECT_EQ(open_data_directory(options.data, clock, claim).value().origin.kind, Origin::Kind::kPrepared);
}

// Each round stands for a crash after the directory was changed, but before its origin said so.
TEST_F(RestoreTest, BeginningAndDiscardingMayBeRepeated) {
  const std::string path = root_ + "/a";
  const RebuiltCluster prepared = restore({.file = write(snapshot(40)), .data = path, .name = "a"}).value();
  const RequestedIdentity claim{.identity = {.cluster = ClusterId(1), .node = node_id_of("a"), .name = "a"}};
  env::PosixClock clock;
  const auto open_with = [&](const Origin& origin) {
    EXPECT_TRUE(write_origin(*env::PosixDisk::open_directory(path).value(), origin));
    return open_data_directory(path, clock, claim).value();
  };
  EXPECT_TRUE(open_with({.kind = Origin::Kind::kPrepared}).identity.is_prepared);
  for (int round = 0; round < 2; ++round) {
    const DataDirectory begun =
        open_with({.kind = Origin::Kind::kContinuing, .generation = 77, .revision = prepared.revision + 5});
    const node::RecoveredReplica& replica = begun.opened.replica.value();
    EXPECT_EQ(begun.generation.number, 77U);
    EXPECT_EQ(replica.keyspace->revision().value(), prepared.revision + 5);
    EXPECT_EQ(replica.recovered.last.index, LogIndex(42));
    EXPECT_EQ(keyspace::KeyspaceView(*replica.keyspace).get("key7")->value, "vvvvvvv");
    EXPECT_EQ(read_origin(*begun.disk).value(), Origin());
    EXPECT_FALSE(read_identity(*begun.disk).value().is_prepared) << "an earlier release may now run on it";
  }
  for (int round = 0; round < 2; ++round) {
    const DataDirectory discarded = open_with({.kind = Origin::Kind::kDiscarding});
    EXPECT_TRUE(discarded.has_lost_data);
    EXPECT_EQ(discarded.identity.cluster, prepared.cluster);
  }
}

TEST_F(RestoreTest, AStreamMayBeSplitAnywhere) {
  const std::string good = snapshot(40);
  const auto whole = verify_snapshot_file(write(good));
  ASSERT_TRUE(whole);
  for (const size_t step : {1U, 31U, 512U, 544U, 545U, 100'000U}) {
    std::string content;
    SnapshotChecker checker("the stream", [&](ByteView piece) { content += piece; });
    for (size_t at = 0; at < good.size(); at += step) checker.add(ByteView(good).substr(at, step));
    const auto checked = checker.finish();
    ASSERT_TRUE(checked) << step;
    EXPECT_EQ(checked->revision, whole->revision);
    EXPECT_EQ(content, good.substr(0, good.find_last_not_of('\0', good.size() - api::kSnapshotHashBytes - 1) + 1));
  }
}

TEST_F(RestoreTest, BadFilesAreRejectedWithAReason) {
  const std::string good = snapshot(40);
  const auto why = [&](const std::string& bytes) {
    const auto begun = restore({.file = write(bytes), .data = root_ + "/new", .name = "a"});
    EXPECT_FALSE(begun);
    EXPECT_FALSE(std::filesystem::exists(root_ + "/new")) << "nothing is left behind";
    return begun ? "" : begun.error().message;
  };
  std::string damaged = good;
  damaged[1000] = static_cast<char>(damaged[1000] ^ 1);
  EXPECT_NE(why(damaged).find("is damaged"), std::string::npos);
  EXPECT_NE(why(good.substr(0, 1000)).find("not a whole snapshot"), std::string::npos);
  EXPECT_NE(why("").find("not a whole snapshot"), std::string::npos);
  std::string etcds(4096, '\0');
  etcds.replace(16, 4, "\xed\xda\x0c\xed");
  EXPECT_NE(why(etcds + hash_of(etcds)).find("etcd's own"), std::string::npos);
  const std::string noise(1024, 'x');
  EXPECT_NE(why(noise + hash_of(noise)), "") << "a right hash of something else";
  EXPECT_EQ(restore({.file = root_ + "/none", .data = root_ + "/new", .name = "a"}).error().code, ErrorCode::kIo);
  EXPECT_EQ(restore({.file = write(good), .data = root_ + "/new", .name = "a", .join = "b=h:1"}).error().code,
            ErrorCode::kInvalidArgument);
}

}  // namespace
}  // namespace conclave::server
