// Tests forwarded requests whose answers are late.
#include <algorithm>
#include <string>
#include <vector>

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

class LateAnswers : public ::testing::Test {
 protected:
  void hold_back(FrameKind kind) {
    group.should_drop = [this, kind](uint64_t, uint64_t, const std::string& frame) {
      if (testing::is_kind(frame, kind)) held.push_back(frame);
      return testing::is_kind(frame, kind);
    };
  }
  void deliver(uint64_t from, uint64_t to, size_t index) {
    group.replica(to).on_frame(group.now, NodeId(from), std::string(held.at(index)));
    group.settle();
  }
  [[nodiscard]] auto copies_of(const std::string& key) const {
    return std::ranges::count_if(held, [&](const std::string& frame) { return frame.contains(key); });
  }

  testing::Group group{3};
  uint64_t leader = group.elect();
  uint64_t follower = leader % 3 + 1;
  std::vector<std::string> held;
};

TEST_F(LateAnswers, AReplyAcknowledgesItsRenewalButNoNewerOne) {
  group.grant(leader, 5, 10'000);
  group.advance(milliseconds(100));
  hold_back(FrameKind::kKeepAliveReply);
  const RequestId first = group.keep_alive(follower, 5);
  group.advance(seconds(3));
  const RequestId second = group.keep_alive(follower, 5);
  group.settle();
  deliver(leader, follower, 0);
  deliver(leader, follower, 1);
  EXPECT_EQ(group.kind(first), "alive");
  EXPECT_EQ(group.kind(second), "none");
  group.advance(seconds(8));
  EXPECT_EQ(group.kind(second), "refused");
}

TEST_F(LateAnswers, WritesCrossASlowLinkOnce) {
  hold_back(FrameKind::kForward);
  group.put(follower, "first");
  group.advance(seconds(2));
  const RequestId second = group.put(follower, "second");
  group.advance(seconds(2));
  for (size_t i = 0; i < held.size(); ++i) deliver(follower, leader, i);
  EXPECT_EQ(group.kind(second), "applied");
  EXPECT_EQ(copies_of("first"), 1);
  EXPECT_EQ(copies_of("second"), 1);
}

TEST_F(LateAnswers, ALostWriteIsSentOnceMoreHoweverManyAnswersShowIt) {
  hold_back(FrameKind::kForward);
  const RequestId write = group.put(follower, "lost");
  group.advance(seconds(3));
  for (size_t i = 1; i < held.size(); ++i) deliver(follower, leader, i);
  EXPECT_EQ(group.kind(write), "applied");
  EXPECT_EQ(copies_of("lost"), 2);
}

TEST_F(LateAnswers, AWriteThatHasTimedOutIsNotSentAgainAndHoldsUpNoOther) {
  hold_back(FrameKind::kForward);
  const RequestId abandoned = group.put(follower, "abandoned");
  group.advance(seconds(20));
  ASSERT_EQ(group.kind(abandoned), "unknown");
  group.should_drop = nullptr;
  const RequestId later = group.put(follower, "later");
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(later), "applied");
  EXPECT_EQ(group.count(leader, "abandoned"), 0);
  EXPECT_EQ(group.replica(follower).writes_pending(), 0U);
}

TEST_F(LateAnswers, AWriteWhoseCallerHasGoneIsNotSentAgain) {
  hold_back(FrameKind::kForward);
  const RequestId abandoned = group.put(follower, "abandoned");
  group.advance(seconds(1));
  group.abandoned_request = abandoned;
  group.should_drop = nullptr;
  const RequestId later = group.put(follower, "later");
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(later), "applied");
  EXPECT_EQ(group.count(leader, "abandoned"), 0);
  EXPECT_EQ(group.replica(follower).writes_pending(), 0U);
}

TEST_F(LateAnswers, AWriteWhoseCallerHasGoneIsNotSentOnceThereIsALeader) {
  group.should_drop = [](auto&&...) { return true; };
  group.advance(seconds(3));
  const RequestId abandoned = group.put(follower, "abandoned");
  const RequestId awaited = group.put(follower, "awaited");
  group.advance(milliseconds(100));
  group.abandoned_request = abandoned;
  group.should_drop = nullptr;
  group.advance(seconds(5));
  EXPECT_EQ(group.kind(awaited), "applied");
  EXPECT_EQ(group.count(follower, "abandoned"), 0);
  EXPECT_EQ(group.replica(follower).writes_pending(), 0U);
}

TEST_F(LateAnswers, AWriteWhoseCallerLeavesAtOnceTakesEffect) {
  group.abandoned_request = group.put(follower, "sent");
  group.advance(seconds(1));
  EXPECT_EQ(group.count(leader, "sent"), 1);
}

TEST_F(LateAnswers, AWriteWhoseTimeRanOutDuringAPauseIsNotSentAgain) {
  hold_back(FrameKind::kForward);
  const RequestId write = group.put(follower, "lost");
  group.advance(seconds(1));
  group.now += seconds(60);
  const ForwardReply reply{.term = group.replica(leader).raft().term(),
                           .boot = group.member(follower).boot,
                           .next = 1,
                           .first_refused_sequence = kForwardQuestionBase + 1};
  group.replica(follower).on_frame(group.now, NodeId(leader), encode(reply));
  EXPECT_EQ(group.kind(write), "unknown");
  EXPECT_EQ(copies_of("lost"), 1);
}

TEST_F(LateAnswers, ARenewalThatArrivesDuringAStallCountsFromAfterIt) {
  group.grant(leader, 5, 3'000);
  group.advance(milliseconds(100));
  const Instant turn_began_at = group.now;
  group.now += milliseconds(600);
  hold_back(FrameKind::kKeepAlive);
  const RequestId renewal = group.keep_alive(follower, 5);
  group.turn(group.member(follower));
  group.replica(leader).on_frame(turn_began_at, NodeId(follower), held.at(0));
  // Other events of that turn still carry the time at which it began.
  group.replica(leader).on_link_up(turn_began_at, NodeId(follower));
  group.advance(seconds(3));
  EXPECT_EQ(group.kind(renewal), "alive");
  EXPECT_TRUE(group.member(leader).keyspace().lease(LeaseId(5)).has_value());
}

TEST_F(LateAnswers, ALongLeaseIsRenewedAfterOneSlowErasureOfItsCheckpoint) {
  group.grant(leader, 5, 700'000);
  group.advance(seconds(40));
  const LogIndex before = group.replica(leader).raft().commit();
  for (const uint64_t id : {1, 2, 3}) group.member(id).disk_stopped = true;
  const RequestId renewal = group.keep_alive(follower, 5);
  group.advance(seconds(1));
  for (const uint64_t id : {1, 2, 3}) group.member(id).disk_stopped = false;
  group.advance(milliseconds(200));
  EXPECT_EQ(group.kind(renewal), "alive");
  EXPECT_EQ(group.replica(leader).raft().commit(), before.next());
}

}  // namespace
}  // namespace conclave::node
