// Tests that a server withstands the mistakes of releases up to 0.6, whose messages these tests forge.
#include <variant>

#include <gtest/gtest.h>

#include "raft/testing/cluster.h"

namespace conclave::raft {
namespace {

// Server 1 leads its second term, and has not yet committed in it. Server 3 plays the old release.
class OldPeerTest : public testing::Test {
 protected:
  OldPeerTest() {
    cluster.check_only_replicas();
    cluster.elect(1);
    cluster.propose(1, "x");
    cluster.deliver_all();
    cluster.set_filter([](const Message& message) { return std::holds_alternative<AppendRequest>(message.body); });
    cluster.crash(1);
    cluster.restart(1);
    cluster.elect(1);
    cluster.set_filter(nullptr);
  }
  void TearDown() override { EXPECT_TRUE(cluster.violations().empty()); }

  const Output& receive_from_third(const Body& body) {
    const Message message{.header = {.group = GroupId(7),
                                     .from = NodeId(3),
                                     .to = NodeId(1),
                                     .term = cluster.raft(1).term(),
                                     .boot = cluster.server(3).boot,
                                     .receiver_boot = cluster.server(1).boot,
                                     .incarnation = Incarnation(1),
                                     .identity_proven = true},
                          .body = body};
    return cluster.step(1, Receive{.message = message});
  }

  Cluster cluster{3};
};

TEST_F(OldPeerTest, ItsRefusalOfAnEarlierTermConfirmsNoRead) {
  cluster.advance(std::chrono::milliseconds(300));
  cluster.isolate(1);
  cluster.read(1, 7);
  const ReadId round = cluster.raft(1).peers().back().round.next();
  receive_from_third(AppendReply{.ok = false, .round = round, .rejected_prev_index = LogIndex(1)});
  EXPECT_TRUE(cluster.server(1).reads.empty());
  receive_from_third(AppendReply{.ok = true, .round = round, .match = cluster.raft(1).commit()});
  EXPECT_EQ(cluster.server(1).reads.size(), 1U);
}

TEST_F(OldPeerTest, AnEntryThatItHasOverwrittenWhileCatchingUpIsSentAgain) {
  const Position first{.term = Term(1), .index = LogIndex(1)};
  receive_from_third(AppendReply{.ok = true, .round = ReadId(1), .match = LogIndex(2)});
  EXPECT_EQ(cluster.raft(1).watermark_of(NodeId(3))->last, Position()) << "or its disk would look rolled back";
  const Output& output = receive_from_third(
      AppendReply{.ok = false, .round = ReadId(1), .rejected_prev_index = LogIndex(2), .match_hint = first});
  ASSERT_EQ(output.messages.size(), 1U);
  EXPECT_EQ(std::get<AppendRequest>(output.messages.front().message.body).prev, first);
}

TEST_F(OldPeerTest, CatchingUpBacksUpPastTheStartOfItsLog) {
  cluster.isolate(1);
  for (int i = 0; i < 100 && cluster.raft(1).role() != Role::kPreCandidate; ++i) cluster.fire_deadline(1);
  ASSERT_EQ(cluster.raft(1).role(), Role::kPreCandidate);
  const Position own = cluster.raft(1).log().last();
  const Position ahead{.term = own.term, .index = own.index + 5};
  cluster.step(1, LinkBroken{.peer = NodeId(2)});
  const Output& asked = receive_from_third(
      VoteReply{.pre_vote = true, .campaign_term = own.term.next(), .refusal = VoteRefusal::kLogBehind, .last = ahead});
  const FetchRequest request = std::get<FetchRequest>(asked.messages.at(0).message.body);
  const Output& again = receive_from_third(FetchReply{.id = request.id, .ok = false, .prev = own, .last = ahead});
  ASSERT_EQ(again.messages.size(), 1U);
  EXPECT_LT(std::get<FetchRequest>(again.messages.front().message.body).prev.index, own.index);
}

}  // namespace
}  // namespace conclave::raft
