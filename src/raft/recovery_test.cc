// Tests hole repair and catch-up before elections (log.h, log_fetcher.cc).
#include <gtest/gtest.h>

#include "raft/describe.h"
#include "raft/testing/cluster.h"

namespace conclave::raft {
namespace {

Entry entry(uint64_t index, uint64_t term, std::string_view text = "e") {
  return {
      .index = LogIndex(index), .term = Term(term), .type = EntryType::kCommand, .payload = SharedBytes::copy_of(text)};
}
Entry hole(uint64_t index, uint64_t term) {
  return {.index = LogIndex(index), .term = Term(term), .type = EntryType::kHole};
}
Position position(uint64_t term, uint64_t index) {
  return {.term = Term(term), .index = LogIndex(index)};
}

// Restarts server 2 of 3 with a crafted log. The tests then impersonate the other two servers.
class RecoveryTest : public testing::Test {
 protected:
  void start(std::vector<Entry> entries, uint64_t term) {
    cluster.check_only_replicas();
    cluster.crash(2);
    RecoveredState recovered{.group = GroupId(7), .certainty = StateCertainty::kCertain};
    recovered.vote = {.term = Term(term), .incarnation = Incarnation(1)};
    recovered.snapshot = cluster.server(2).durable.snapshot;
    recovered.last = {.term = entries.back().term, .index = entries.back().index};
    recovered.entries = std::move(entries);
    cluster.restart_with(2, std::move(recovered));
    cluster.deliver_all();  // completes the Hello handshake
    cluster.isolate(2);
    cluster.drop([](const Message&) { return true; });
  }
  const Output& deliver(uint64_t from, uint64_t term, const Body& body) {
    const OwnedMessage message = OwnedMessage::copy_of({.header = {.group = GroupId(7),
                                                                   .from = NodeId(from),
                                                                   .to = NodeId(2),
                                                                   .term = Term(term),
                                                                   .boot = cluster.server(from).boot,
                                                                   .receiver_boot = cluster.server(2).boot,
                                                                   .incarnation = Incarnation(1),
                                                                   .identity_proven = true},
                                                        .body = body});
    return cluster.step(2, Receive{.message = message.message()});
  }
  template <class T>
  static const T* sent(const Output& output) {
    for (const OutgoingMessage& outgoing : output.messages) {
      if (const T* body = std::get_if<T>(&outgoing.message.body)) return body;
    }
    return nullptr;
  }
  void TearDown() override {
    for (const std::string& violation : cluster.violations()) ADD_FAILURE() << violation;
  }
  const Log& log() { return cluster.raft(2).log(); }

  Cluster cluster{3};
};

TEST_F(RecoveryTest, FillingTheHoleKeepsTheEntriesBehindIt) {
  start({entry(1, 1), hole(2, 2), entry(3, 2), entry(4, 2)}, 2);
  const std::vector<Entry> entries{entry(2, 2)};
  const AppendReply* reply = sent<AppendReply>(
      deliver(1, 3, AppendRequest{.prev = position(1, 1), .round = ReadId(1), .entries = EntrySlices(entries)}));
  ASSERT_NE(reply, nullptr);
  EXPECT_TRUE(reply->ok);
  EXPECT_FALSE(log().has_gap());
  EXPECT_EQ(log().last(), position(2, 4));
}

TEST_F(RecoveryTest, ALeadersEntryBehindTheHoleRefutesTheSuffix) {
  start({entry(1, 1), hole(2, 1), entry(3, 2), entry(4, 2)}, 2);
  const std::vector<Entry> entries{entry(2, 1), entry(3, 3)};
  deliver(1, 3, AppendRequest{.prev = position(1, 1), .round = ReadId(1), .entries = EntrySlices(entries)});
  EXPECT_FALSE(log().has_gap());
  EXPECT_EQ(log().last(), position(3, 3));
}

TEST_F(RecoveryTest, AHoleOfAKnownOtherTermIsAConflict) {
  start({entry(1, 1), hole(2, 2), entry(3, 2)}, 2);
  const std::vector<Entry> entries{entry(2, 3)};
  deliver(1, 3, AppendRequest{.prev = position(1, 1), .round = ReadId(1), .entries = EntrySlices(entries)});
  EXPECT_EQ(log().last(), position(3, 2));
  EXPECT_FALSE(log().has_gap());
}

TEST_F(RecoveryTest, NothingAtOrBehindAHoleIsAcknowledged) {
  start({entry(1, 1), hole(2, 1), entry(3, 1)}, 1);
  const AppendReply* reply =
      sent<AppendReply>(deliver(1, 1, AppendRequest{.prev = position(1, 3), .round = ReadId(1)}));
  ASSERT_NE(reply, nullptr);
  EXPECT_FALSE(reply->ok);
  EXPECT_EQ(reply->match_hint, position(1, 1));
}

TEST_F(RecoveryTest, OnlyALogThatHasTheProofServesARepair) {
  start({entry(1, 1), entry(2, 1), entry(3, 2)}, 2);
  const FetchReply* identity_proven =
      sent<FetchReply>(deliver(1, 2, FetchRequest{.id = 5, .prev = position(1, 1), .hole = position(2, 3)}));
  ASSERT_NE(identity_proven, nullptr);
  EXPECT_TRUE(identity_proven->ok);
  EXPECT_EQ(identity_proven->entries.size(), 2U);
  const FetchReply* unproven =
      sent<FetchReply>(deliver(1, 2, FetchRequest{.id = 6, .prev = position(1, 1), .hole = position(1, 3)}));
  ASSERT_NE(unproven, nullptr);
  EXPECT_FALSE(unproven->ok);
  EXPECT_TRUE(unproven->entries.empty());
}

TEST_F(RecoveryTest, CatchesUpOnlyFromALogThatEndsLater) {
  start({entry(1, 1), entry(2, 3)}, 3);
  for (int i = 0; i < 100 && cluster.raft(2).status().role != Role::kPreCandidate; ++i) cluster.fire_deadline(2);
  ASSERT_EQ(cluster.raft(2).status().role, Role::kPreCandidate);
  cluster.drop([](const Message&) { return true; });
  const Term campaign = cluster.raft(2).status().term.next();
  // A longer log with a lower last term must never be fetched, whatever the reason for the rejected vote.
  for (const VoteRefusal refusal :
       {VoteRefusal::kLogBehind, VoteRefusal::kLeaderAlive, VoteRefusal::kIdentityUnproven}) {
    for (uint64_t from : {1, 3}) {
      const Output& output = deliver(
          from, 3, VoteReply{.pre_vote = true, .campaign_term = campaign, .refusal = refusal, .last = position(2, 9)});
      EXPECT_EQ(sent<FetchRequest>(output), nullptr) << to_string(refusal);
    }
  }
  // A log with a higher last term is fetched.
  for (uint64_t from : {1, 3}) {
    deliver(
        from, 3,
        VoteReply{
            .pre_vote = true, .campaign_term = campaign, .refusal = VoteRefusal::kLogBehind, .last = position(3, 5)});
  }
  cluster.drop([](const Message& m) { return !std::holds_alternative<FetchRequest>(m.body); });
  EXPECT_EQ(cluster.raft(2).status().role, Role::kFollower) << "catching up";
}

}  // namespace
}  // namespace conclave::raft
