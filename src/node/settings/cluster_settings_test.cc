#include "node/settings/cluster_settings.h"

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

using std::chrono::seconds;
using testing::Group;

constexpr uint64_t kFloor = kFeatureLevelMin;

// A cluster of a release from below the floor, with its level held and a lease of two seconds. All servers are stopped.
class BelowTheFloorTest : public ::testing::Test {
 protected:
  BelowTheFloorTest() {
    group_.put_record(group_.elect(), kFeatureLevelHeldSettingKey, kSettingOn);
    group_.grant(group_.leader(), 7, 2000);
    group_.advance(seconds(1));
    for (uint64_t id = 1; id <= 3; ++id) group_.crash(id);
  }
  void start_upgraded(uint64_t id) {
    group_.member(id).feature_level_max = kFloor;
    group_.restart(id);
  }
  bool has_lease(uint64_t id) { return group_.replica(id).keyspace().lease(LeaseId(7)).has_value(); }

  Group group_{3, {.feature_level_max = kFloor - 1}};
};

TEST_F(BelowTheFloorTest, TheLevelRisesDespiteAHoldAMissingVoterAndFullDisks) {
  for (const uint64_t id : {1, 2}) {
    start_upgraded(id);
    group_.replica(id).on_storage(group_.now, LogStateChanged{.is_full = true});
  }
  EXPECT_EQ(group_.replica(group_.elect()).feature_level_raised_from(), kFloor - 1);
  for (const uint64_t id : {1, 2}) EXPECT_EQ(group_.replica(id).feature_level(), kFloor);
}

TEST_F(BelowTheFloorTest, RequestsWaitForTheRise) {
  for (const uint64_t id : {1, 2, 3}) start_upgraded(id);
  const RequestId put = group_.put(1, "a");
  const RequestId read = group_.read(2);
  group_.elect();
  EXPECT_EQ(group_.kind(put), "applied");
  EXPECT_EQ(group_.kind(read), "ready");
  const Replica& leader = group_.replica(group_.leader());
  EXPECT_EQ(leader.keyspace().system_record(kFeatureLevelRecordKey)->last_write_index.next(), leader.applied());
  EXPECT_TRUE(has_lease(1));
  group_.advance(seconds(5));
  EXPECT_FALSE(has_lease(1));
}

// The previous release supports the floor, but keeps to a hold below it.
TEST_F(BelowTheFloorTest, AFollowerServesNobodyWhileItsLeaderStaysThere) {
  group_.restart(1);
  group_.restart(2);
  group_.elect();
  start_upgraded(3);
  const RequestId put = group_.put(3, "a");
  const RequestId read = group_.read(3);
  group_.advance(seconds(8));
  EXPECT_EQ(group_.kind(put), "refused");
  EXPECT_EQ(group_.kind(read), "refused");
  EXPECT_EQ(group_.count(1, "a"), 0);
  EXPECT_TRUE(group_.replica(3).is_stuck_below_floor(group_.now));
}

TEST(ReplicaTest, ANewClusterServesItsFirstRequestAtTheHighestLevelUnlessAMemberIsMissing) {
  for (const bool is_one_missing : {false, true}) {
    Group group(3);
    if (is_one_missing) group.crash(3);
    const RequestId read = group.read(1);
    for (int i = 0; i < 7000 && group.kind(read) == "none"; ++i) group.advance(std::chrono::milliseconds(1));
    EXPECT_EQ(group.kind(read), "ready");
    EXPECT_EQ(group.replica(1).feature_level(), is_one_missing ? kFloor : kFeatureLevelMax);
    EXPECT_EQ(group.replica(group.leader()).feature_level_raised_from(), std::nullopt);
  }
}

TEST(ReplicaTest, TheFeatureLevelIsRaisedOnceAllMembersKnowIt) {
  Group group(3, {.feature_level_max = kFloor});
  const auto levels = [&] {
    std::string text;
    for (uint64_t id = 1; id <= 3; ++id)
      text += group.up(id) ? fmt::format("{}", group.replica(id).feature_level() - kFloor) : "-";
    return text;
  };
  const auto upgrade = [&](uint64_t id, uint64_t feature_level_max) {
    group.member(id).feature_level_max = feature_level_max;
    group.crash(id);
    group.restart(id);
    group.elect();
    group.advance(seconds(3));
  };
  group.elect();
  upgrade(1, kFloor + 1);
  upgrade(2, kFloor + 2);
  EXPECT_EQ(levels(), "000");
  upgrade(3, kFloor + 1);
  EXPECT_EQ(levels(), "111") << "as far as all know";
  upgrade(1, kFloor + 2);
  group.member(3).feature_level_max = kFloor + 2;
  group.crash(3);
  group.elect();
  group.advance(seconds(10));
  EXPECT_EQ(levels(), "11-") << "nobody speaks for a member that is away";
  group.restart(3);
  group.advance(seconds(3));
  EXPECT_EQ(levels(), "222");
  for (uint64_t id = 1; id <= 3; ++id) EXPECT_EQ(group.member(id).unsupported_level, 0U);
  // After a downgrade, the server reports that it is outdated.
  upgrade(2, kFloor + 1);
  EXPECT_EQ(group.member(2).unsupported_level, kFloor + 2);
  EXPECT_EQ(group.member(1).unsupported_level, 0U);
}

TEST(ReplicaTest, TheFeatureLevelRisesAsSoonAsTheLastMemberFollows) {
  for (auto delay = std::chrono::milliseconds(0); delay < seconds(1); delay += std::chrono::milliseconds(130)) {
    Group group(3, {.feature_level_max = kFloor});
    for (uint64_t id = 1; id <= 3; ++id) {
      group.crash(id);
      group.member(id).feature_level_max = kFloor + 1;
    }
    group.restart(1);
    group.restart(2);
    group.elect();
    group.advance(delay);
    group.restart(3);
    while (!group.replica(3).raft().leader().is_set()) group.advance(std::chrono::milliseconds(1));
    EXPECT_EQ(group.replica(group.leader()).feature_level(), kFloor + 1) << delay.count();
  }
}

TEST(ReplicaTest, AHeldFeatureLevelRisesOnceItIsLetGo) {
  Group group(3, {.feature_level_max = kFloor});
  group.elect();
  group.put_record(group.leader(), kFeatureLevelHeldSettingKey, kSettingOn);
  group.advance(seconds(1));
  for (uint64_t id = 1; id <= 3; ++id) {
    group.member(id).feature_level_max = kFloor + 1;
    group.crash(id);
    group.restart(id);
    group.elect();
  }
  group.advance(seconds(10));
  const uint64_t leader = group.elect();
  EXPECT_EQ(group.replica(leader).feature_level(), kFloor);
  // A server can be downgraded while the operator keeps the feature level from rising.
  group.member(1).feature_level_max = kFloor;
  group.crash(1);
  group.restart(1);
  group.advance(seconds(3));
  EXPECT_EQ(group.member(1).unsupported_level, 0U);
  group.put_record(group.elect(), kFeatureLevelHeldSettingKey, kSettingOff);
  group.advance(seconds(3));
  EXPECT_EQ(group.replica(2).feature_level(), kFloor) << "one does not know it";
  group.member(1).feature_level_max = kFloor + 1;
  group.crash(1);
  group.restart(1);
  group.elect();
  group.advance(seconds(3));
  EXPECT_EQ(group.replica(2).feature_level(), kFloor + 1);
}

TEST(ReplicaTest, ALearnerCountsForTheFeatureLevelToo) {
  Group group(3, {.feature_level_max = kFloor});
  for (uint64_t id = 1; id <= 3; ++id) {
    group.crash(id);
    group.member(id).feature_level_max = kFloor + 1;
  }
  group.add_empty_server(4);
  for (uint64_t id = 1; id <= 3; ++id) group.restart(id);
  const uint64_t leader = group.elect();
  EXPECT_EQ(group.replica(leader).feature_level(), kFloor + 1);
  // A server with an older build can be added, but reports that it is outdated when it applies the level.
  const RequestId added = group.change_members(leader, MemberChangeKind::kAddLearner, 4);
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(added), "done");
  EXPECT_EQ(group.member(4).unsupported_level, kFloor + 1);
  // The outdated learner keeps the level from rising until it is removed or upgraded.
  for (uint64_t id = 1; id <= 3; ++id) {
    group.member(id).feature_level_max = kFloor + 2;
    group.crash(id);
    group.restart(id);
  }
  group.elect();
  group.advance(seconds(3));
  EXPECT_EQ(group.replica(leader).feature_level(), kFloor + 1);
  group.member(4).feature_level_max = kFloor + 2;
  group.crash(4);
  group.restart(4);
  group.advance(seconds(3));
  EXPECT_EQ(group.replica(leader).feature_level(), kFloor + 2);
}

TEST(ReplicaTest, ASettingIsReplicatedAndSurvivesARestart) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  EXPECT_LT(group.replica(leader).raft().clock_lease_expiry(), group.now);
  group.put_record(follower, kClockLeaseReadsSettingKey, kSettingOn);
  group.advance(seconds(1));
  EXPECT_GT(group.replica(leader).raft().clock_lease_expiry(), group.now);
  for (uint64_t id = 1; id <= 3; ++id) group.crash(id);
  for (uint64_t id = 1; id <= 3; ++id) group.restart(id);
  const uint64_t next = group.elect();
  group.advance(seconds(1));
  EXPECT_GT(group.replica(next).raft().clock_lease_expiry(), group.now);
  group.put_record(next, kClockLeaseReadsSettingKey, "whatever a later version may write");
  group.advance(seconds(1));
  EXPECT_LT(group.replica(next).raft().clock_lease_expiry(), group.now) << "as by default";
}

}  // namespace
}  // namespace conclave::node
