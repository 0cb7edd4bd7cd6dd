// Spares and permits to stop.
#include <set>

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

using namespace std::chrono_literals;

class UpkeepTest : public ::testing::Test {
 protected:
  static ReplicaOptions short_day() {
    ReplicaOptions options;
    options.replaced_voter_silence_max = 4min;
    return options;
  }
  UpkeepTest() : leader_(group_.elect()), second_((leader_ % 3) + 1), third_((second_ % 3) + 1) {
    put_record(kReplaceAfterSettingKey, "60000");
  }

  void put_record(std::string_view key, std::string_view value) {
    const RequestId request = group_.put_record(group_.leader(), key, value);
    group_.advance(1s);
    ASSERT_EQ(group_.kind(request), "applied");
  }
  void set_zone(uint64_t id, const std::string& zone) {
    put_record(placement_record_key(NodeId(id)), encode(Placement{.zone = zone}));
  }
  void add(uint64_t id, std::string_view mark = kSpareRecordValue) {
    group_.add_empty_server(id);
    put_record(replica_record_key(NodeId(id)), mark);
    ASSERT_EQ(change(MemberChangeKind::kAddLearner, id), "done");
  }
  std::string change(MemberChangeKind kind, uint64_t id) {
    const RequestId request = group_.change_members(group_.leader(), kind, id);
    group_.advance(2s);
    return group_.kind(request);
  }
  RequestId ask_to_stop(uint64_t at, uint64_t id, std::chrono::milliseconds duration = 1min) {
    const RequestId request = ++last_request_;
    group_.replica(at).change_members(group_.now, request,
                                      {.kind = MemberChangeKind::kPermitStop, .id = NodeId(id), .duration = duration});
    return request;
  }
  std::string may_stop(uint64_t id, std::chrono::milliseconds duration = 1min) {
    const RequestId request = ask_to_stop(group_.leader(), id, duration);
    group_.advance(2s);
    return group_.kind(request);
  }
  void reboot(uint64_t id) {
    group_.crash(id);
    group_.restart(id);
    group_.advance(5s);
  }
  void cut_off(uint64_t id) {
    group_.should_drop = [id](uint64_t from, uint64_t to, const std::string&) { return from == id || to == id; };
    group_.advance(4s);
  }
  Replica& leader() { return group_.replica(group_.leader()); }
  MemberRole role(uint64_t id) {
    const Member* const member = leader().raft().membership().find(NodeId(id));
    return member == nullptr ? MemberRole::kNone : member->role;
  }
  bool votes(uint64_t id) { return role(id) == MemberRole::kVoter; }
  bool has_permit(uint64_t id) { return leader().membership_controller().record().permit_of(NodeId(id)) != nullptr; }

  static constexpr const char* kNotNow = "too few active voters would be left";
  testing::Group group_{3, short_day()};
  uint64_t leader_;
  uint64_t second_;
  uint64_t third_;
  RequestId last_request_ = 1'000'000;
};

TEST_F(UpkeepTest, NothingHappensWithoutASpareOrWhenSwitchedOff) {
  add(4, kReplicaRecordValue);
  const Membership before = leader().raft().membership();
  group_.crash(second_);
  group_.advance(6min);
  EXPECT_EQ(leader().raft().membership(), before);
  put_record(kReplaceAfterSettingKey, "0");
  put_record(replica_record_key(NodeId(4)), kSpareRecordValue);
  group_.advance(2min);
  EXPECT_EQ(leader().raft().membership(), before);
}

TEST_F(UpkeepTest, ASpareReplacesADeadVoterWhichComesBackAsASpare) {
  add(4);
  group_.crash(second_);
  group_.advance(58s);
  EXPECT_TRUE(votes(second_));
  group_.advance(6s);
  EXPECT_TRUE(votes(4));
  EXPECT_EQ(role(second_), MemberRole::kLearner);
  EXPECT_FALSE(leader().is_spare(NodeId(second_)));
  EXPECT_EQ(leader().membership_controller().record().swap_count, 1U);
  group_.restart(second_);
  group_.advance(6min);
  EXPECT_TRUE(leader().is_spare(NodeId(second_)));
}

TEST_F(UpkeepTest, ChangesOfLeaderDoNotResetTheSilence) {
  add(4);
  group_.crash(second_);
  for (int round = 0; round < 4; ++round) {
    const uint64_t next = group_.leader() == leader_ ? third_ : leader_;
    ASSERT_EQ(leader().transfer(group_.now, NodeId(next)), raft::Refusal::kNone);
    group_.advance(20s);
  }
  EXPECT_TRUE(votes(4));
}

TEST_F(UpkeepTest, AnOutageOfTheWholeNetworkIsNotOneVotersSilence) {
  add(4);
  group_.should_drop = [](uint64_t, uint64_t, const std::string&) { return true; };
  group_.advance(3min);
  group_.should_drop = [this](uint64_t from, uint64_t to, const std::string&) {
    return from == third_ || to == third_;
  };
  group_.advance(40s);
  EXPECT_TRUE(votes(third_));
}

TEST_F(UpkeepTest, AReplacedVoterIsRemovedAlthoughAllOthersKeepRestarting) {
  add(4);
  put_record(member_record_key(NodeId(second_)), "name and address");
  group_.crash(second_);
  group_.advance(65s);
  const Instant replaced_at = group_.now;
  while (role(second_) != MemberRole::kNone && group_.now < replaced_at + 10min) {
    for (const uint64_t id : {leader_, third_, uint64_t{4}}) reboot(id);
    group_.advance(30s);
  }
  EXPECT_GE(group_.now, replaced_at + 4min);
  EXPECT_EQ(role(second_), MemberRole::kNone);
  group_.advance(1s);
  EXPECT_EQ(leader().keyspace().system_record(member_record_key(NodeId(second_))), nullptr);
  EXPECT_TRUE(leader().membership_controller().record().replacements.empty());
}

TEST_F(UpkeepTest, ASpareComesFromTheVotersZoneOrElseFromOneWithoutAVoter) {
  for (const uint64_t id : {4, 5, 6, 7}) add(id);
  set_zone(leader_, "a");
  set_zone(second_, "b");
  set_zone(third_, "c");
  set_zone(5, "a");
  set_zone(6, "d");
  set_zone(7, "b");
  group_.advance(10s);
  const auto spare = [this] { return leader().membership_controller().spare_for(group_.now, NodeId(second_)); };
  EXPECT_EQ(spare(), NodeId(7));
  group_.crash(7);
  group_.advance(2s);
  EXPECT_EQ(spare(), NodeId(6));
  group_.crash(6);
  group_.advance(2s);
  EXPECT_EQ(spare(), std::nullopt);
}

// Its acknowledgements always lack the newest entries, as those of a spare in another zone do under load.
TEST_F(UpkeepTest, ASpareThatIsAlwaysSlightlyBehindStillBecomesAVoter) {
  add(4);
  group_.crash(second_);
  group_.advance(55s);
  testing::Group::Member& spare = group_.member(4);
  for (int i = 0; i < 200 && !votes(4); ++i) {
    spare.disk_stopped = true;
    auto slow_writes = std::exchange(spare.writes, {});
    for (int put = 0; put < 3; ++put) (void)group_.put(leader_, "key");
    group_.settle();
    std::swap(slow_writes, spare.writes);
    spare.disk_stopped = false;
    group_.finish_writes(spare);
    spare.disk_stopped = true;
    spare.writes.insert(spare.writes.begin(), std::make_move_iterator(slow_writes.begin()),
                        std::make_move_iterator(slow_writes.end()));
    group_.advance(100ms);
  }
  EXPECT_TRUE(votes(4));
}

TEST_F(UpkeepTest, AnOperatorCanPromoteASpare) {
  add(4);
  EXPECT_EQ(change(MemberChangeKind::kPromote, 4), "done");
  EXPECT_TRUE(votes(4));
}

TEST_F(UpkeepTest, OfRequestsAtTheSameTimeOneGetsThePermit) {
  const RequestId first = ask_to_stop(second_, second_);
  const RequestId other = ask_to_stop(third_, third_);
  group_.advance(2s);
  EXPECT_EQ((std::set{group_.kind(first), group_.kind(other)}), (std::set<std::string>{"done", kNotNow}));
}

TEST_F(UpkeepTest, APermitLastsUntilItsServerHasRestartedAndCaughtUp) {
  ASSERT_EQ(may_stop(second_), "done");
  group_.advance(5min);
  EXPECT_TRUE(
      leader().membership_controller().health().is_overdue(leader().membership_controller().record().permits.at(0)));
  EXPECT_EQ(may_stop(third_), kNotNow);
  group_.crash(second_);
  (void)group_.put(leader_, "key");
  group_.restart(second_);
  group_.member(second_).disk_stopped = true;
  (void)group_.put(leader_, "key");
  group_.advance(20s);
  EXPECT_TRUE(has_permit(second_));
  group_.member(second_).disk_stopped = false;
  group_.advance(5s);
  EXPECT_FALSE(has_permit(second_));
  EXPECT_EQ(may_stop(third_), "done");
  EXPECT_EQ(change(MemberChangeKind::kCancelPermit, third_), "done");
  EXPECT_EQ(may_stop(second_), "done");
}

TEST_F(UpkeepTest, AVoterThatHasJustDiedDoesNotCount) {
  group_.advance(2s);
  group_.crash(third_);
  group_.advance(1ms);
  EXPECT_EQ(may_stop(second_), kNotNow);
  EXPECT_EQ(may_stop(third_), "done");
}

TEST_F(UpkeepTest, ThePermitOfADeadServerEndsOnceItHasStarted) {
  group_.crash(second_);
  ASSERT_EQ(may_stop(second_), "done");
  ASSERT_EQ(leader().transfer(group_.now, NodeId(third_)), raft::Refusal::kNone);
  reboot(second_);
  EXPECT_FALSE(has_permit(second_));
}

TEST_F(UpkeepTest, NoTimerEndsThePermitOfAServerThatWasSilent) {
  for (const bool was_starting : {false, true}) {
    cut_off(second_);
    if (was_starting) reboot(second_);
    ASSERT_EQ(may_stop(second_), "done");
    reboot(group_.leader());
    group_.should_drop = nullptr;
    group_.advance(10min);
    EXPECT_TRUE(has_permit(second_));
    // No server remembers the permit's age after this.
    for (const uint64_t id : {second_, leader_, third_}) group_.crash(id);
    for (const uint64_t id : {second_, leader_, third_}) group_.restart(id);
    group_.advance(10s);
    EXPECT_FALSE(has_permit(second_));
  }
}

TEST_F(UpkeepTest, APermitOfLevel8EndsWithTheNextRestart) {
  put_record(kUpkeepRecordKey,
             encode(UpkeepRecord{.permits = {{.member = NodeId(second_), .granted_at = LogIndex(2)}}}));
  group_.advance(2min);
  EXPECT_TRUE(has_permit(second_));
  reboot(second_);
  EXPECT_FALSE(has_permit(second_));
}

TEST_F(UpkeepTest, APermitNeedsTlsFilesThatWereReadSinceTheRequest) {
  group_.member(second_).has_tls_files = true;
  const auto ask = [this](std::optional<bool> are_usable) {
    const RequestId request = ask_to_stop(third_, second_);
    group_.advance(500ms);
    if (are_usable) group_.replica(second_).on_tls_checked(group_.now, *are_usable);
    group_.advance(3s);
    return group_.answers.at(request).blockers;
  };
  const auto only = [this](BlockerKind kind) { return std::vector<Blocker>{{NodeId(second_), kind}}; };
  EXPECT_EQ(ask(false), only(BlockerKind::kTlsFilesUnusable));
  EXPECT_EQ(ask(std::nullopt), only(BlockerKind::kTlsFilesUnread));
  EXPECT_EQ(ask(true), only(BlockerKind::kTlsFilesUnread)) << "that check began for the previous request";
  EXPECT_FALSE(has_permit(second_));
  group_.replica(second_).on_tls_checked(group_.now, true);
  EXPECT_TRUE(ask(true).empty());
  EXPECT_TRUE(has_permit(second_));
}

TEST_F(UpkeepTest, TheTimersFollowTheElectionTimeout) {
  put_record(kElectionTimeoutSettingKey, "5000");
  ASSERT_EQ(may_stop(second_), "done");
  reboot(second_);
  group_.advance(3s);
  EXPECT_TRUE(has_permit(second_));
  group_.advance(10s);
  EXPECT_FALSE(has_permit(second_));
}

TEST_F(UpkeepTest, AServerWithAPermitGivesUpTheLeadershipAndDoesNotGetItBack) {
  put_record(placement_record_key(NodeId(leader_)), encode(Placement{.leader_priority = 1}));
  ASSERT_EQ(may_stop(leader_), "done");
  EXPECT_NE(group_.leader(), leader_);
  group_.advance(1min);
  EXPECT_EQ(leader().transfer(group_.now, NodeId(leader_)), raft::Refusal::kBadTransferee);
  reboot(leader_);
  group_.advance(1min);
  EXPECT_EQ(group_.leader(), leader_);
}

TEST_F(UpkeepTest, AChangeOfMembersDoesNotCountOnAServerThatMayStop) {
  ASSERT_EQ(may_stop(second_), "done");
  EXPECT_EQ(change(MemberChangeKind::kRemove, third_), kNotNow);
  add(4);
  ASSERT_EQ(may_stop(4), "done");
  EXPECT_EQ(change(MemberChangeKind::kPromote, 4), kNotNow);
}

TEST_F(UpkeepTest, OnlyAnOverduePermitAllowsASwapWhichDoesNotEndIt) {
  add(4);
  ASSERT_EQ(may_stop(second_, 3min), "done");
  group_.crash(second_);
  group_.advance(170s);
  EXPECT_TRUE(votes(second_));
  group_.advance(15s);
  EXPECT_TRUE(votes(4));
  EXPECT_TRUE(has_permit(second_));
  reboot(second_);
  EXPECT_FALSE(has_permit(second_));
}

}  // namespace
}  // namespace conclave::node
