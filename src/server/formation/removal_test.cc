#include "server/formation/removal.h"

#include <vector>

#include <gtest/gtest.h>

namespace conclave::server {
namespace {

// Server 3 is the one that asks.
class RemovalTest : public ::testing::Test {
 protected:
  using Refuser = RemovalVerdict::Refuser;

  bool stops_within_a_minute(const std::vector<uint64_t>& refusers, Refuser kind, NodeId calling_leader = {}) {
    for (int second = 0; second < 60; ++second) {
      now_ += std::chrono::seconds(1);
      for (const uint64_t id : refusers) verdict_.on_refused_as_unknown(now_, NodeId(id), kind);
      if (calling_leader.is_set()) verdict_.on_frame(now_, calling_leader);
      if (verdict_.is_removed(now_, NodeId(3), calling_leader, members_)) return true;
    }
    return false;
  }

  Instant now_{std::chrono::seconds(100)};
  Membership members_ = Membership::of_voters(std::vector{NodeId(1), NodeId(2), NodeId(3)});
  RemovalVerdict verdict_;
};

TEST_F(RemovalTest, ItTakesMostOtherVotersWithALeader) {
  EXPECT_FALSE(stops_within_a_minute({1, 2}, Refuser::kWithoutLeader));
  EXPECT_FALSE(stops_within_a_minute({1, 4}, Refuser::kMemberWithLeader));
  EXPECT_TRUE(stops_within_a_minute({1, 2}, Refuser::kMemberWithLeader));
}

TEST_F(RemovalTest, OneRecordIsEnoughIfAMemberHasIt) {
  EXPECT_FALSE(stops_within_a_minute({4}, Refuser::kWithRecord));
  EXPECT_TRUE(stops_within_a_minute({1}, Refuser::kWithRecord, NodeId(2)));
}

TEST_F(RemovalTest, AReplayedRemovalStopsNobody) {
  members_.remove(NodeId(3));
  EXPECT_FALSE(stops_within_a_minute({}, Refuser::kMemberWithLeader));
  EXPECT_FALSE(stops_within_a_minute({1, 2}, Refuser::kMemberWithLeader, NodeId(5)));
}

TEST_F(RemovalTest, OneVoterConfirmsTheLogIfNoneAccepts) {
  EXPECT_FALSE(stops_within_a_minute({1}, Refuser::kMemberWithLeader));
  members_.remove(NodeId(3));
  verdict_.on_accepted(NodeId(2));
  EXPECT_FALSE(stops_within_a_minute({1}, Refuser::kMemberWithLeader));
  verdict_.on_link_broken(NodeId(2));
  EXPECT_TRUE(stops_within_a_minute({1}, Refuser::kMemberWithLeader));
}

TEST_F(RemovalTest, AFormerLeaderThatWasRemovedKeepsNobodyRunning) {
  EXPECT_FALSE(verdict_.is_removed(now_, NodeId(3), NodeId(2), members_));
  members_ = Membership::of_voters(std::vector{NodeId(1)});
  EXPECT_FALSE(stops_within_a_minute({}, Refuser::kMemberWithLeader));
  verdict_.on_frame(now_, NodeId(2));
  verdict_.on_refused_as_unknown(now_, NodeId(1), Refuser::kMemberWithLeader);
  EXPECT_TRUE(verdict_.is_removed(now_, NodeId(3), NodeId(), members_));
}

TEST_F(RemovalTest, ALaggingVoterDoesNotStopAServerThatHasNotReachedItsAddition) {
  members_.remove(NodeId(3));
  EXPECT_FALSE(stops_within_a_minute({1}, Refuser::kMemberWithLeader));
}

TEST_F(RemovalTest, OldRefusalsDoNotCountAfterAPause) {
  EXPECT_FALSE(stops_within_a_minute({1, 2}, Refuser::kMemberWithLeader, NodeId(5)));
  EXPECT_FALSE(verdict_.is_removed(now_ + std::chrono::minutes(1), NodeId(3), NodeId(5), members_));
}

}  // namespace
}  // namespace conclave::server
