#include "node/membership/member_change_queue.h"

#include <gtest/gtest.h>

#include "node/membership/removals.h"
#include "node/testing/group.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::Group;
using testing::is_kind;

TEST(ReplicaTest, AnyServerIsAskedToChangeTheMembership) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  group.add_empty_server(4);
  const RequestId added = group.change_members(follower, MemberChangeKind::kAddPromotable, 4);
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(added), "done");
  EXPECT_EQ(group.membership(leader), "1 2 3 4") << "caught up, it became a voter by itself";
  EXPECT_EQ(group.membership(4), "1 2 3 4");

  const RequestId removed = group.change_members(4, MemberChangeKind::kRemove, 4);
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(removed), "done") << "who leaves is told so";
  EXPECT_EQ(group.membership(leader), "1 2 3");
  EXPECT_EQ(group.membership(4), "1 2 3");

  group.add_empty_server(5);
  const RequestId learner = group.change_members(leader, MemberChangeKind::kAddLearner, 5);
  group.advance(seconds(2));
  EXPECT_EQ(group.kind(learner), "done");
  EXPECT_EQ(group.membership(leader), "1 2 3 learners 5");
  const RequestId promoted = group.change_members(follower, MemberChangeKind::kPromote, 5);
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(promoted), "done");
  EXPECT_EQ(group.membership(leader), "1 2 3 5");
}

TEST(ReplicaTest, EveryServerRecordsARemovalAndTheIdIsNotUsedAgain) {
  for (const uint64_t level : {kRemovalsFeatureLevel - 1, kRemovalsFeatureLevel}) {
    ReplicaOptions options;
    options.feature_level_max = level;
    Group group(3, options);
    const uint64_t leader = group.elect();
    const uint64_t follower = leader == 1 ? 2 : 1;
    const uint64_t leaving = 6 - leader - follower;
    group.advance(seconds(3));
    ASSERT_EQ(group.replica(leader).feature_level(), level);
    group.change_members(leader, MemberChangeKind::kRemove, leaving);
    group.advance(seconds(1));
    const bool is_recorded = level == kRemovalsFeatureLevel;
    for (const uint64_t id : {leader, follower}) {
      EXPECT_EQ(is_recorded_as_removed(group.replica(id).keyspace(), NodeId(leaving)), is_recorded);
      EXPECT_FALSE(is_recorded_as_removed(group.replica(id).keyspace(), NodeId(id)));
      const std::string stored_key = fmt::format("member-removed/000000000000000{}", leaving);
      EXPECT_EQ(group.replica(id).keyspace().system_record(stored_key) != nullptr, is_recorded);
    }
    const RequestId added = group.change_members(follower, MemberChangeKind::kAddLearner, leaving);
    group.advance(seconds(1));
    EXPECT_EQ(group.kind(added) == "done", !is_recorded);
  }
}

TEST(ReplicaTest, ALeaderIsRemovedAndAnswersBeforeItGoes) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  const RequestId removed = group.change_members(follower, MemberChangeKind::kRemove, leader);
  const RequestId write = group.put(follower, "a");
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(removed), "done");
  EXPECT_EQ(group.kind(write), "applied");
  EXPECT_FALSE(group.replica(follower).raft().membership().contains(NodeId(leader)));
  EXPECT_NE(group.replica(leader).raft().status().role, raft::Role::kLeader);
}

TEST(ReplicaTest, ADeadServerIsReplacedInOneChange) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t dead = leader == 3 ? 2 : 3;
  const uint64_t other = 6 - leader - dead;
  group.crash(dead);
  group.add_empty_server(4);
  const RequestId replaced = group.change_members(other, MemberChangeKind::kReplace, 4, dead);
  group.advance(seconds(4));
  EXPECT_EQ(group.kind(replaced), "done");
  const Membership& membership = group.replica(leader).raft().membership();
  EXPECT_FALSE(membership.contains(NodeId(dead)));
  ASSERT_TRUE(membership.contains(NodeId(4)));
  EXPECT_EQ(membership.find(NodeId(4))->role, MemberRole::kVoter);
}

TEST(ReplicaTest, InvalidChangesAreRefused) {
  Group group(3);
  const uint64_t leader = group.elect();
  for (uint64_t at = 1; at <= 3; ++at) {
    const std::map<RequestId, std::string> expected{
        {group.change_members(at, MemberChangeKind::kAddLearner, 2), "already a member"},
        {group.change_members(at, MemberChangeKind::kAddPromotable, 2), "already a member"},
        {group.change_members(at, MemberChangeKind::kReplace, 2, 1), "already a member"},
        {group.change_members(at, MemberChangeKind::kReplace, 8, 9), "not a member"},
        {group.change_members(at, MemberChangeKind::kRemove, 9), "not a member"},
        {group.change_members(at, MemberChangeKind::kPromote, 9), "not a member"},
        {group.change_members(at, MemberChangeKind::kPromote, 2), "not a learner"}};
    group.advance(seconds(1));
    for (const auto& [request_id, kind] : expected) EXPECT_EQ(group.kind(request_id), kind) << "at " << at;
  }
  // Server 7 does not exist, so it can never be promoted, and it takes the only learner slot.
  const RequestId learner = group.change_members(1, MemberChangeKind::kAddLearner, 7);
  const RequestId promoted = group.change_members(1, MemberChangeKind::kPromote, 7);
  const RequestId second = group.change_members(1, MemberChangeKind::kAddLearner, 8);
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(learner), "done");
  EXPECT_EQ(group.kind(promoted), "not caught up");
  EXPECT_EQ(group.kind(second), "too many learners");
  // With one of three voters down, only that voter may be removed.
  const uint64_t dead = leader == 3 ? 2 : 3;
  const uint64_t other = 6 - leader - dead;
  group.crash(dead);
  group.advance(seconds(2));
  const RequestId needed = group.change_members(leader, MemberChangeKind::kRemove, other);
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(needed), "too few active voters would be left");
  const RequestId away = group.change_members(other, MemberChangeKind::kRemove, dead);
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(away), "done");

  Group alone(1);
  alone.elect();
  const RequestId last = alone.change_members(1, MemberChangeKind::kRemove, 1);
  alone.settle();
  EXPECT_EQ(alone.kind(last), "the last voter");
}

TEST(ReplicaTest, ChangesAreMadeOneAfterTheOther) {
  ReplicaOptions options;
  options.changes_pending_max = 2;
  Group group(1, options);
  group.elect();
  const RequestId first = group.change_members(1, MemberChangeKind::kAddPromotable, 2);
  const RequestId second = group.change_members(1, MemberChangeKind::kAddPromotable, 3);
  const RequestId third = group.change_members(1, MemberChangeKind::kAddPromotable, 4);
  EXPECT_EQ(group.kind(third), "overloaded");
  group.settle();
  group.advance(milliseconds(10));
  EXPECT_EQ(group.kind(first), "done");
  EXPECT_EQ(group.kind(second), "done") << "it waited for the first";
}

TEST(ReplicaTest, ALostChangeIsSentAgainAndMadeOnce) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  int requests = 0;
  int replies = 0;
  group.should_drop = [&](uint64_t, uint64_t, const std::string& frame) {
    return (is_kind(frame, FrameKind::kChange) && ++requests == 1) ||
           (is_kind(frame, FrameKind::kChangeReply) && ++replies == 1);
  };
  const RequestId added = group.change_members(follower, MemberChangeKind::kAddLearner, 7);
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(added), "done") << "not that it is a member already";
  EXPECT_EQ(requests, 3);
  EXPECT_EQ(replies, 2);
}

TEST(ReplicaTest, WhatBecameOfAChangeMayBeUnknown) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  group.should_drop = [&](uint64_t, uint64_t, const std::string& frame) {
    return is_kind(frame, FrameKind::kChangeReply);
  };
  const RequestId added = group.change_members(follower, MemberChangeKind::kAddLearner, 7);
  group.advance(seconds(6));
  EXPECT_EQ(group.kind(added), "none");
  group.advance(seconds(2));
  EXPECT_EQ(group.kind(added), "unknown");
  EXPECT_TRUE(group.replica(leader).raft().membership().contains(NodeId(7)));
  // Without a leader the change is never sent, so it is refused rather than unknown.
  group.should_drop = nullptr;
  group.crash(leader);
  group.crash(6 - leader - follower);
  group.advance(seconds(3));
  const RequestId alone = group.change_members(follower, MemberChangeKind::kAddLearner, 8);
  group.advance(seconds(8));
  EXPECT_EQ(group.kind(alone), "no leader");
}

// If a deposed leader's change is overwritten, that server retries it with the next leader.
TEST(ReplicaTest, AnOverwrittenChangeIsRetried) {
  Group group(3);
  const uint64_t leader = group.elect();
  group.should_drop = [&](uint64_t from, uint64_t to, const std::string&) { return from == leader || to == leader; };
  const RequestId added = group.change_members(leader, MemberChangeKind::kAddLearner, 7);
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(added), "none");
  group.should_drop = nullptr;
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(added), "done");
  EXPECT_NE(group.leader(), leader);
}

}  // namespace
}  // namespace conclave::node
