// Tests that leadership moves away from servers that have a full disk or are shutting down.
#include <gtest/gtest.h>

#include "node/testing/group.h"
#include "raft/message.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::Group;

class LeadershipPolicyTest : public ::testing::Test {
 protected:
  LeadershipPolicyTest() : leader_(group_.elect()) {}
  void fill_disk(uint64_t id) {
    group_.replica(id).on_storage(group_.now, LogStateChanged{.is_full = true});
    group_.advance(milliseconds(50));
  }
  [[nodiscard]] uint64_t next(uint64_t id) const { return id % 3 + 1; }
  Group group_{3};
  uint64_t leader_;
};

TEST_F(LeadershipPolicyTest, AServerWithoutSpaceIsNoTargetOfATransfer) {
  const uint64_t full = next(leader_);
  fill_disk(full);
  EXPECT_EQ(group_.replica(leader_).transfer(group_.now, NodeId(full)), raft::Refusal::kBadTransferee);
  for (int i = 0; i < 10; ++i) {
    const uint64_t leader = group_.leader();
    ASSERT_EQ(group_.replica(leader).transfer(group_.now, NodeId()), raft::Refusal::kNone);
    group_.advance(milliseconds(200));
    ASSERT_NE(group_.leader(), 0U);
    ASSERT_NE(group_.leader(), full);
    ASSERT_NE(group_.leader(), leader);
  }
}

TEST_F(LeadershipPolicyTest, AServerWithoutSpaceLetsOthersStandForElection) {
  const uint64_t full = next(leader_);
  fill_disk(full);
  for (int i = 0; i < 20; ++i) {
    const uint64_t before = group_.leader();
    group_.crash(before);
    for (uint64_t id = 1; id <= 3; ++id) {
      if (group_.up(id)) group_.replica(id).on_link_broken(group_.now, NodeId(before));
    }
    group_.advance(milliseconds(900));
    ASSERT_NE(group_.leader(), 0U);
    ASSERT_NE(group_.leader(), full) << "election " << i;
    group_.restart(before);
    group_.advance(seconds(3));
  }
}

TEST_F(LeadershipPolicyTest, WhereNobodyElseCanAServerWithoutSpaceLeads) {
  const uint64_t full = next(leader_);
  const uint64_t other = next(full);
  fill_disk(full);
  fill_disk(other);
  group_.crash(leader_);
  group_.advance(seconds(5));
  ASSERT_NE(group_.leader(), 0U);
  const Term term = group_.replica(group_.leader()).raft().status().term;
  group_.advance(seconds(60));
  EXPECT_EQ(group_.replica(full).raft().status().term, term) << "they know of each other, and the leader stays";
  // Once a follower has space again, leadership moves to it.
  const uint64_t follower = group_.leader() == full ? other : full;
  group_.replica(follower).on_storage(group_.now, LogStateChanged{.is_full = false});
  group_.advance(seconds(3));
  EXPECT_EQ(group_.leader(), follower);
  const RequestId early = group_.put(follower, "a");
  group_.advance(milliseconds(100));
  EXPECT_EQ(group_.kind(early), "refused") << "one voter is down and one is full";
  group_.replica(follower == full ? other : full).on_storage(group_.now, LogStateChanged{.is_full = false});
  group_.advance(seconds(1));
  const RequestId put = group_.put(follower, "a");
  group_.advance(milliseconds(100));
  EXPECT_EQ(group_.kind(put), "applied");
}

TEST_F(LeadershipPolicyTest, ALeaderWithoutSpaceTransfersWithinASecond) {
  const uint64_t other = next(leader_);
  fill_disk(other);
  fill_disk(leader_);
  group_.advance(milliseconds(900));
  EXPECT_EQ(group_.leader(), next(other));
  const RequestId release = group_.erase(leader_, "a");
  group_.advance(milliseconds(100));
  EXPECT_EQ(group_.kind(release), "applied");
}

TEST_F(LeadershipPolicyTest, ASimultaneousShutdownTransfersAtMostTwiceAndAnswersRequests) {
  const Term term = group_.replica(leader_).raft().status().term;
  std::vector<RequestId> puts;
  for (uint64_t id = 1; id <= 3; ++id) {
    for (int i = 0; i < 10; ++i) puts.push_back(group_.put(id, "key"));
  }
  for (uint64_t id = 1; id <= 3; ++id) group_.replica(id).prepare_shutdown(group_.now);
  group_.advance(seconds(2));
  for (const RequestId put : puts) EXPECT_EQ(group_.kind(put), "applied");
  for (uint64_t id = 1; id <= 3; ++id) {
    EXPECT_FALSE(group_.replica(id).can_transfer_leadership()) << id;
    EXPECT_LE(group_.replica(id).raft().status().term.value(), term.value() + 2);
  }
}

// The flags are: its disk is full, it is shutting down, and it has no room for a snapshot.
TEST(LeaderEligibilityTest, TravelsInTheFlagsOfEarlierReleases) {
  using enum StorageState;
  const std::string healthy = encode(LeaderEligibility{});
  const std::string header = healthy.substr(0, healthy.size() - 2);
  const auto sent_as = [&](MemberCondition condition) {
    std::string flags = encode(LeaderEligibility{condition}).substr(header.size());
    for (char& flag : flags) flag = static_cast<char>(flag + '0');
    return flags;
  };
  const auto read_from = [&](std::string flags) {
    for (char& flag : flags) flag = static_cast<char>(flag - '0');
    return std::get<LeaderEligibility>(decode_frame(header + flags).value()).condition;
  };
  const std::map<std::string, MemberCondition> exact = {{"00", {kOk, false}},
                                                        {"01", {kOk, true}},
                                                        {"001", {kNoSnapshotRoom, false}},
                                                        {"011", {kNoSnapshotRoom, true}},
                                                        {"10", {kLogFull, false}},
                                                        {"11", {kFilesLost, false}}};
  for (const auto& [flags, condition] : exact) {
    EXPECT_EQ(sent_as(condition), flags);
    EXPECT_EQ(read_from(flags), condition) << flags;
  }
  EXPECT_EQ(sent_as({kLow, false}), "00");
  EXPECT_EQ(sent_as({kLogFull, true}), "10") << "it must not look like a server that has lost its files";
  EXPECT_EQ(read_from("101").storage, kLogFull);
}

TEST_F(LeadershipPolicyTest, ALeaderTransfersBeforeShutdown) {
  ASSERT_TRUE(group_.replica(leader_).can_transfer_leadership());
  group_.replica(leader_).prepare_shutdown(group_.now);
  group_.advance(milliseconds(50));
  EXPECT_NE(group_.leader(), 0U);
  EXPECT_NE(group_.leader(), leader_);
}

TEST_F(LeadershipPolicyTest, ARemovedServerRefusesAtOnceWhatItCannotDo) {
  const uint64_t removed = next(leader_);
  const RequestId removal = group_.change_members(leader_, MemberChangeKind::kRemove, removed);
  // The removed server keeps forwarding writes to a leader that no longer accepts them.
  std::vector<RequestId> in_flight;
  for (int i = 0; i < 200 && !group_.replica(removed).is_removed(); ++i) {
    if (i % 20 == 0) in_flight.push_back(group_.put(removed, "key"));
    group_.advance(milliseconds(1));
  }
  ASSERT_EQ(group_.kind(removal), "done");
  ASSERT_TRUE(group_.replica(removed).is_removed());
  const RequestId put = group_.put(removed, "key");
  const RequestId read = group_.read(removed);
  const RequestId kept = group_.keep_alive(removed, 7);
  EXPECT_EQ(group_.kind(put), "refused");
  EXPECT_EQ(group_.kind(read), "refused");
  EXPECT_EQ(group_.kind(kept), "refused");
  group_.advance(milliseconds(10));
  for (const RequestId request_id : in_flight) EXPECT_NE(group_.kind(request_id), "none");
}

TEST_F(LeadershipPolicyTest, ARemovedServerGivesUpItsPendingWritesAtOnce) {
  const uint64_t removed = next(leader_);
  group_.should_drop = [](uint64_t, uint64_t, const std::string& frame) {
    return testing::is_kind(frame, FrameKind::kForward);
  };
  const RequestId put = group_.put(removed, "key");
  group_.advance(milliseconds(10));
  ASSERT_EQ(group_.kind(put), "none");
  const RequestId removal = group_.change_members(leader_, MemberChangeKind::kRemove, removed);
  group_.advance(milliseconds(300));
  ASSERT_EQ(group_.kind(removal), "done");
  EXPECT_EQ(group_.kind(put), "unknown");
}

}  // namespace
}  // namespace conclave::node
