// Tests that late answers count, and that no timer multiplies a payload.
#include <algorithm>
#include <deque>
#include <utility>
#include <variant>

#include <gtest/gtest.h>

#include "raft/testing/cluster.h"

namespace conclave::raft {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Three servers, of which the first leads.
class SlowRaft : public testing::Test {
 protected:
  SlowRaft() { cluster.elect(1); }
  void TearDown() override { EXPECT_TRUE(cluster.violations().empty()); }

  // Delays every message from or to the third server.
  void move_third_away(Duration delay) {
    cluster.set_filter([this, delay](const Message& message) {
      if (message.header.from != NodeId(3) && message.header.to != NodeId(3)) return false;
      const auto* chunk = std::get_if<SnapshotChunk>(&message.body);
      if (chunk != nullptr && !chunk->bytes.empty()) {
        snapshot_bytes = chunk->total;
        if (std::exchange(loses_next_chunk, false)) return true;
        snapshot_bytes_sent += chunk->bytes.size();
      }
      delayed.emplace_back(cluster.now() + delay, OwnedMessage::copy_of(message));
      return true;
    });
  }
  void run_for(Duration time) {
    for (const Instant end = cluster.now() + time; cluster.now() < end; cluster.advance(milliseconds(20))) {
      for (; !delayed.empty() && delayed.front().first <= cluster.now(); delayed.pop_front())
        cluster.inject(std::move(delayed.front().second));
      cluster.deliver_all();
    }
  }
  void write(int count) {
    for (int i = 0; i < count; ++i) cluster.propose(1, "x");
    cluster.deliver_all();
  }
  void compact_without_third() {
    cluster.crash(3);
    write(5);
    cluster.snapshot(1);
    cluster.snapshot(2);
  }

  Cluster cluster{3};
  std::deque<std::pair<Instant, OwnedMessage>> delayed;
  uint64_t snapshot_bytes = 0;
  uint64_t snapshot_bytes_sent = 0;
  bool loses_next_chunk = false;
};

TEST_F(SlowRaft, ALateReplyConfirmsItsReadButNoNewerOne) {
  move_third_away(milliseconds(800));
  cluster.read(3, 1);
  run_for(milliseconds(1500));
  write(1);
  cluster.read(3, 2);
  run_for(milliseconds(1300));
  const std::vector<ReadResult>& reads = cluster.server(3).reads;
  ASSERT_EQ(reads.size(), 1U);
  EXPECT_EQ(reads[0].refusal, Refusal::kNone);
  run_for(seconds(1));
  ASSERT_EQ(reads.size(), 2U);
  EXPECT_EQ(reads[1].index, cluster.raft(1).commit());
}

TEST_F(SlowRaft, ALeaderIsElectedAndKeptAlthoughARoundTripExceedsTheTimeout) {
  cluster.crash(1);
  move_third_away(milliseconds(1200));
  for (int i = 0; i < 60 && cluster.leader() == 0; ++i) run_for(seconds(1));
  const Term term = cluster.raft(2).term();
  run_for(seconds(60));
  EXPECT_NE(cluster.leader(), 0U);
  EXPECT_EQ(cluster.raft(2).term(), term);
}

TEST_F(SlowRaft, DistantServersRepairEachOthersHoles) {
  write(6);
  for (const uint64_t id : {1, 2, 3}) cluster.crash(id);
  move_third_away(milliseconds(400));
  cluster.restart(2, {LogIndex(3)});
  cluster.restart(3, {LogIndex(5)});
  run_for(seconds(10));
  EXPECT_NE(cluster.leader(), 0U);
  EXPECT_EQ(cluster.committed(3).size(), 6U);
}

TEST_F(SlowRaft, ASnapshotCrossesASlowLinkOnce) {
  compact_without_third();
  move_third_away(milliseconds(1200));
  cluster.restart(3);
  run_for(seconds(40));
  EXPECT_EQ(cluster.raft(3).commit(), cluster.raft(1).commit());
  EXPECT_EQ(snapshot_bytes_sent, snapshot_bytes);
}

TEST_F(SlowRaft, AChunkIsSentAgainWhenAnAnswerShowsItMissing) {
  compact_without_third();
  loses_next_chunk = true;
  move_third_away(milliseconds(100));
  cluster.restart(3);
  run_for(seconds(10));
  EXPECT_EQ(cluster.raft(3).commit(), cluster.raft(1).commit());
  EXPECT_EQ(snapshot_bytes_sent, snapshot_bytes);
}

TEST_F(SlowRaft, AHoleIsRepairedFromADistantSnapshot) {
  write(5);
  cluster.snapshot(2);
  for (const uint64_t id : {1, 3}) cluster.crash(id);
  cluster.stop_disk(2);  // so that it cannot become the leader
  move_third_away(milliseconds(150));
  cluster.restart(3, {LogIndex(3)});
  run_for(seconds(10));
  EXPECT_FALSE(cluster.raft(3).status().has_gap);
  EXPECT_LT(snapshot_bytes_sent, 2 * snapshot_bytes);
}

TEST_F(SlowRaft, AFrameThatIsStillArrivingKeepsTheLeaderButConfirmsNoRead) {
  cluster.cut(1, 2);
  cluster.cut(1, 3);
  cluster.read(1, 1);
  for (int i = 0; i < 18; ++i) {
    for (const uint64_t id : {2, 3}) cluster.step(id, FrameArriving{.peer = NodeId(1)});
    run_for(milliseconds(100));
  }
  EXPECT_EQ(cluster.leader(), 1U);
  EXPECT_TRUE(cluster.server(1).reads.empty());
  run_for(milliseconds(1200));
  EXPECT_NE(cluster.raft(1).role(), Role::kLeader);
}

TEST_F(SlowRaft, AFollowerThatWaitsForAFrameHasForgottenNothing) {
  write(1);
  cluster.set_filter([](const Message& message) { return message.header.to == NodeId(3); });
  for (int i = 0; i < 18; ++i) {
    cluster.step(3, FrameArriving{.peer = NodeId(1)});
    run_for(milliseconds(100));
  }
  const Peer& follower = *std::ranges::find(cluster.raft(1).peers(), NodeId(3), &Peer::id);
  ASSERT_LT(cluster.now() - follower.last_response_at, seconds(1));
  EXPECT_FALSE(follower.denies_match);
  EXPECT_NE(follower.keeping_up_since, kNever);
}

TEST_F(SlowRaft, ALeaderWithNarrowLinksIsReplacedUntilAllProveNarrow) {
  const auto survives_frame_of_four_seconds = [this] {
    const uint64_t leader = cluster.leader();
    const Term term = cluster.raft(leader).term();
    cluster.set_filter([leader](const Message& message) { return message.header.from == NodeId(leader); });
    for (int i = 0; i < 40; ++i) {
      for (const uint64_t id : {1, 2, 3}) cluster.step(id, FrameArriving{.peer = NodeId(leader)});
      run_for(milliseconds(100));
    }
    cluster.set_filter([](const Message& /*message*/) { return false; });
    run_for(seconds(3));
    return cluster.raft(leader).term() == term;
  };
  EXPECT_FALSE(survives_frame_of_four_seconds());
  EXPECT_TRUE(survives_frame_of_four_seconds());
  run_for(seconds(301));
  const NodeId narrow(cluster.leader());
  EXPECT_FALSE(survives_frame_of_four_seconds());
  cluster.step(cluster.leader(), Transfer{.to = narrow});
  run_for(seconds(1));
  ASSERT_EQ(cluster.leader(), narrow.value());
  EXPECT_FALSE(survives_frame_of_four_seconds());
}

TEST_F(SlowRaft, ALeaderThatNobodyHearsStepsDownAlthoughAFrameIsArriving) {
  cluster.set_filter([](const Message& /*message*/) { return true; });
  for (int i = 0; i < 100; ++i) {
    cluster.step(1, FrameArriving{.peer = NodeId(2)});
    run_for(milliseconds(100));
  }
  EXPECT_NE(cluster.raft(1).role(), Role::kLeader);
}

TEST_F(SlowRaft, ALeaderWhoseDiskHangsAfterAStallOfAllStillHandsOver) {
  for (const uint64_t id : {1, 2, 3}) cluster.stop_disk(id);
  write(1);
  run_for(seconds(30));
  for (const uint64_t id : {1, 2, 3}) cluster.start_disk(id);
  run_for(seconds(1));
  ASSERT_EQ(cluster.leader(), 1U);
  cluster.stop_disk(1);
  write(1);
  run_for(seconds(2));
  EXPECT_GT(cluster.leader(), 1U);
}

TEST_F(SlowRaft, ASuccessorThatWasSlowToCatchUpStillHasTimeToWin) {
  move_third_away(milliseconds(400));
  write(1);
  cluster.step(1, Transfer{.to = NodeId(3)});
  const Term term = cluster.raft(1).term();
  for (int i = 0; i < 40; ++i) {
    write(1);
    run_for(milliseconds(100));
  }
  EXPECT_EQ(cluster.leader(), 3U);
  EXPECT_EQ(cluster.raft(3).term(), term.next());
}

}  // namespace
}  // namespace conclave::raft
