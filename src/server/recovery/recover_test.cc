#include "server/recovery/recover.h"

#include <algorithm>
#include <filesystem>
#include <set>

#include <gtest/gtest.h>

#include "env/posix/clock.h"
#include "env/posix/disk.h"
#include "env/testing/temporary_directory.h"
#include "etcd/rpc.pb.h"
#include "keyspace/commands/command.h"
#include "keyspace/interface.h"
#include "keyspace/keyspace.h"
#include "node/storage/storage.h"
#include "server/data/catch_up_mark.h"
#include "server/data/data_directory.h"
#include "server/data/formation_files.h"

namespace conclave::server {
namespace {

constexpr ClusterId kOldCluster{77};

class RecoverTest : public testing::Test {
 protected:
  RecoverTest() {
    for (const char* name : {"n1", "n2", "n3"}) voters_.push_back(node_id_of(name));
    std::ranges::sort(voters_);
  }

  static SharedBytes put(const std::string& key, const std::string& value) {
    etcdserverpb::PutRequest request;
    request.set_key(key);
    request.set_value(value);
    return keyspace::encode_command({.kind = keyspace::CommandKind::kPut}, request.SerializeAsString());
  }

  // Creates a data directory whose log has exactly `puts` writes.
  std::string make(const std::string& name, uint64_t puts, uint64_t term = 3, ClusterId cluster = kOldCluster) {
    const std::string path = root_ + "/" + name;
    std::filesystem::create_directory(path);
    const auto disk = env::PosixDisk::open_directory(path).value();
    const NodeId id = node_id_of(name);
    EXPECT_TRUE(write_identity(*disk, {.cluster = cluster, .node = id, .name = name, .boot = BootNumber(9)}));
    env::PosixClock clock;
    auto opened = node::Storage::open(
                      *disk, clock, {.owner = {.cluster = cluster, .node = id}, .segment_bytes = wal::kSegmentBytesMin})
                      .value();
    const Membership membership = Membership::of_voters(voters_);
    wal::Batch batch = node::Storage::bootstrap_batch(id, membership);
    for (uint64_t i = 0; i < puts; ++i) {
      batch.append(node::kRaftGroup, {.index = LogIndex(2 + i),
                                      .term = Term(term),
                                      .type = EntryType::kCommand,
                                      .payload = put("key" + std::to_string(i), "value" + std::to_string(i))});
    }
    batch.vote(node::kRaftGroup, {.term = Term(term), .incarnation = membership.incarnation_of(id)});
    opened.storage->add(node::PersistJob{.sequence = WriteSequence(1), .batch = std::move(batch)});
    std::vector<node::StorageResult> results;
    EXPECT_TRUE(opened.storage->work(results));
    return path;
  }
  [[nodiscard]] RecoverOptions options(const std::string& from, const std::string& name) const {
    return {.from = from, .data = root_ + "/new-" + name, .name = name, .join = "a=10.0.0.1:2380,b=10.0.0.2:2380"};
  }

  env::TemporaryDirectory directory_;
  const std::string root_ = directory_.path();
  std::vector<NodeId> voters_;
};

TEST_F(RecoverTest, TheMostAdvancedComesFirstAndAQuorumMissesNothing) {
  std::vector<Survivor> survivors = {inspect_survivor(make("n1", 5)).value(), inspect_survivor(make("n2", 7)).value()};
  const RecoveryPlan plan = plan_recovery(survivors).value();
  EXPECT_EQ(plan.survivors.front().identity.name, "n2");
  EXPECT_EQ(plan.survivors.front().last_readable, LogIndex(8));
  EXPECT_EQ(plan.members, 3U);
  EXPECT_EQ(plan.surviving_voters, 2U);
  EXPECT_TRUE(plan.complete);
  survivors.pop_back();
  EXPECT_FALSE(plan_recovery(survivors)->complete) << "one of three";
}

TEST_F(RecoverTest, AServerThatAwaitsItsReadmissionIsNoPartOfAQuorum) {
  Survivor emptied = inspect_survivor(make("n2", 0)).value();
  emptied.incarnation = Incarnation(1'798'560'000'000);
  const RecoveryPlan plan = plan_recovery({inspect_survivor(make("n1", 5)).value(), emptied}).value();
  EXPECT_EQ(plan.surviving_voters, 1U);
  EXPECT_FALSE(plan.complete);
}

TEST_F(RecoverTest, ALaterTermIsMoreAdvancedThanALongerLog) {
  const RecoveryPlan plan =
      plan_recovery({inspect_survivor(make("n1", 9, 3)).value(), inspect_survivor(make("n2", 2, 4)).value()}).value();
  EXPECT_EQ(plan.survivors.front().identity.name, "n2");
}

TEST_F(RecoverTest, ADamagedLogCountsUpToItsDamage) {
  Survivor damaged = inspect_survivor(make("n1", 27)).value();
  const Survivor shorter = inspect_survivor(make("n2", 7)).value();
  const auto best = [&] { return plan_recovery({damaged, shorter})->survivors.front().identity.name; };
  damaged.last_readable = LogIndex(17);
  EXPECT_EQ(best(), "n1");
  EXPECT_FALSE(plan_recovery({damaged, shorter})->complete);
  ASSERT_EQ(warnings_about(damaged).size(), 1U);
  EXPECT_TRUE(warnings_about(damaged).front().ends_with("loses entries 18 to 28"));
  damaged.last_readable = shorter.last_readable;
  EXPECT_EQ(best(), "n2");
  EXPECT_TRUE(warnings_about(shorter).empty());
}

TEST_F(RecoverTest, ARemovedServerIsWarnedOfAndCanBeComparedWithABackup) {
  Survivor removed = inspect_survivor(make("n1", 5)).value();
  EXPECT_EQ(removed.revision, 6);
  removed.identity.removed = true;
  ASSERT_EQ(warnings_about(removed).size(), 1U);
  EXPECT_TRUE(warnings_about(removed).front().contains("was removed"));
}

TEST_F(RecoverTest, ASourceThatNeverCaughtUpIsWarnedOf) {
  RecoverOptions from_standby = options(make("n1", 2), "a");
  ASSERT_TRUE(add_catch_up_mark(*env::PosixDisk::open_directory(from_standby.from).value()));
  std::string warned;
  from_standby.warn = [&warned](const std::string& text) { warned += text; };
  ASSERT_TRUE(recover(from_standby));
  EXPECT_TRUE(warned.contains("ever caught up"));
}

TEST_F(RecoverTest, ADivergedServerComesLast) {
  Survivor longer = inspect_survivor(make("n1", 9)).value();
  longer.identity.diverged_at = LogIndex(8);
  const Survivor shorter = inspect_survivor(make("n2", 7)).value();
  EXPECT_EQ(plan_recovery({longer, shorter})->survivors.front().identity.name, "n2");
  EXPECT_FALSE(plan_recovery({longer, shorter})->complete) << "the longer log may hold what was acknowledged";
  longer.last = shorter.last;
  longer.last_readable = shorter.last_readable;
  EXPECT_TRUE(plan_recovery({longer, shorter})->complete) << "what it promised it remembers";
  EXPECT_FALSE(plan_recovery({longer})->complete);
}

TEST_F(RecoverTest, ServersOfTwoClustersAreNotMixed) {
  const auto plan = plan_recovery(
      {inspect_survivor(make("n1", 1)).value(), inspect_survivor(make("n2", 1, 3, ClusterId(78))).value()});
  ASSERT_FALSE(plan);
  EXPECT_EQ(plan.error().code, ErrorCode::kInvalidArgument);
}

TEST_F(RecoverTest, ANewClusterHasTheStateFarAboveTheOldRevisions) {
  const std::string from = make("n1", 5);
  const RebuiltCluster a = recover(options(from, "a")).value();
  const RebuiltCluster b = recover(options(from, "b")).value();
  EXPECT_EQ(a.cluster, b.cluster);
  EXPECT_NE(a.cluster, kOldCluster);
  EXPECT_NE(a.cluster, cluster_id_of(parse_join(options(from, "a").join).value()));
  EXPECT_EQ(a.revision_before, 6);
  EXPECT_GT(a.revision, kWallMicrosecondsMin);
  std::set<uint64_t> digests;
  for (const std::string name : {"a", "b"}) {
    // Each directory was prepared at a time of its own. Its server begins at the revision that they all agree on.
    const std::string path = root_ + "/new-" + name;
    const Origin begun{.kind = Origin::Kind::kContinuing, .generation = 1, .revision = b.revision + 1};
    ASSERT_TRUE(write_origin(*env::PosixDisk::open_directory(path).value(), begun));
    env::PosixClock clock;
    DataDirectory directory = open_data_directory(path, clock, {.identity = {.name = name}}).value();
    const Identity& identity = directory.identity;
    EXPECT_EQ(identity.node, node_id_of(name));
    EXPECT_EQ(identity.cluster, a.cluster);
    node::RecoveredReplica& found = directory.opened.replica.value();
    EXPECT_EQ(found.recovered.certainty, StateCertainty::kCertain);
    EXPECT_EQ(found.recovered.last, (Position{.term = Term(4), .index = LogIndex(8)}));
    EXPECT_EQ(found.recovered.commit, LogIndex(8));
    EXPECT_TRUE(found.recovered.snapshot.membership.is_voter(identity.node, found.recovered.vote.incarnation));
    EXPECT_EQ(found.recovered.snapshot.membership.members().size(), 2U);
    keyspace::Keyspace& keyspace = *found.keyspace;
    EXPECT_EQ(keyspace.revision().value(), begun.revision);
    EXPECT_EQ(keyspace.compacted_revision(), begun.revision);
    EXPECT_EQ(keyspace::KeyspaceView(keyspace).get("key4")->value, "value4");
    digests.insert(keyspace.digest());
  }
  EXPECT_EQ(digests.size(), 1U) << "every server of the new cluster begins with the same state";
}

TEST_F(RecoverTest, ErrorsLeaveTheDirectoriesUntouched) {
  const std::string from = make("n1", 1);
  EXPECT_EQ(inspect_survivor(root_ + "/none").error().code, ErrorCode::kNotFound);
  RecoverOptions unnamed = options(from, "c");
  EXPECT_EQ(recover(unnamed).error().code, ErrorCode::kInvalidArgument);
  RecoverOptions onto_itself = options(from, "a");
  onto_itself.data = from;
  EXPECT_EQ(recover(onto_itself).error().code, ErrorCode::kInvalidArgument);
  const auto disk = env::PosixDisk::open_directory(from).value();
  const auto lock = disk->lock().value();
  EXPECT_EQ(inspect_survivor(from).error().code, ErrorCode::kLocked);
}

}  // namespace
}  // namespace conclave::server
