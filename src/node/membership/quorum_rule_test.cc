#include "node/membership/quorum_rule.h"

#include <array>
#include <set>
#include <string>
#include <tuple>

#include <gtest/gtest.h>

#include "node/testing/group.h"

namespace conclave::node {
namespace {

using namespace std::chrono_literals;

enum class VoterState : uint8_t { kHealthy, kDead, kPaused, kCutOff, kDiskHangs, kDiskFull, kBehind, kHasPermit };
enum class OperatorStep : uint8_t { kRemove, kReplace, kPermit, kSwap };
enum class Taken : uint8_t { kLeader, kFollower, kSickVoter };

struct QuorumRow {
  uint64_t voters;
  uint64_t sick;  // how many of them are in the cell's state
  OperatorStep step;
  Taken taken;
  // A letter for each VoterState: Granted, Refused, or - if the cell cannot occur.
  std::string_view cells;
};

using enum OperatorStep;
// The columns: healthy, dead, paused, cut off, its disk hangs, its disk is full, behind, has a permit.
// The full disk still stores what fits into its last segment. A swap takes a dead follower.
constexpr auto kQuorumTable = std::to_array<QuorumRow>({
    // clang-format off
    {2, 1, kRemove,  Taken::kLeader,    "GRRRRRR-"},
    {2, 1, kReplace, Taken::kLeader,    "GRRRRRR-"},
    {2, 1, kPermit,  Taken::kLeader,    "RRRRRRR-"},
    {2, 1, kRemove,  Taken::kSickVoter, "GRRRRGR-"},
    {2, 1, kReplace, Taken::kSickVoter, "GRRRRGR-"},
    {2, 1, kPermit,  Taken::kSickVoter, "RRRRRRR-"},

    {3, 1, kRemove,  Taken::kLeader,    "GRRRRRRR"},
    {3, 1, kReplace, Taken::kLeader,    "GRRRRRRR"},
    {3, 1, kPermit,  Taken::kLeader,    "GRRRRRRR"},
    {3, 1, kRemove,  Taken::kFollower,  "GRRRRRRR"},
    {3, 1, kReplace, Taken::kFollower,  "GRRRRRRR"},
    {3, 1, kPermit,  Taken::kFollower,  "GRRRRRRR"},
    {3, 1, kSwap,    Taken::kFollower,  "GRRRRGRG"},
    {3, 1, kRemove,  Taken::kSickVoter, "GGGGGGGG"},
    {3, 1, kReplace, Taken::kSickVoter, "GGGGGGGG"},
    {3, 1, kPermit,  Taken::kSickVoter, "GGGGGGGG"},

    {5, 1, kRemove,  Taken::kLeader,    "GGGGGGGG"},
    {5, 1, kReplace, Taken::kLeader,    "GGGGGGGG"},
    {5, 1, kPermit,  Taken::kLeader,    "GGGGGGGG"},
    {5, 1, kRemove,  Taken::kFollower,  "GGGGGGGG"},
    {5, 1, kReplace, Taken::kFollower,  "GGGGGGGG"},
    {5, 1, kPermit,  Taken::kFollower,  "GGGGGGGG"},
    {5, 1, kSwap,    Taken::kFollower,  "GGGGGGGG"},

    {5, 2, kRemove,  Taken::kLeader,    "GRRRRRRR"},
    {5, 2, kReplace, Taken::kLeader,    "GRRRRRRR"},
    {5, 2, kPermit,  Taken::kLeader,    "GRRRRRRR"},
    {5, 2, kRemove,  Taken::kFollower,  "GRRRRRRR"},
    {5, 2, kReplace, Taken::kFollower,  "GRRRRRRR"},
    {5, 2, kPermit,  Taken::kFollower,  "GRRRRRRR"},
    {5, 2, kSwap,    Taken::kFollower,  "GRRRRGRG"},
    {5, 2, kRemove,  Taken::kSickVoter, "GGGGGGGG"},
    {5, 2, kReplace, Taken::kSickVoter, "GGGGGGGG"},
    {5, 2, kPermit,  Taken::kSickVoter, "GGGGGGGG"},
    // clang-format on
});

constexpr uint64_t kNewServer = 9;

class QuorumCell {
 public:
  QuorumCell(const QuorumRow& row, VoterState state, bool is_busy)
      : row_(row), state_(state), is_busy_(is_busy), group_(row.voters), leader_(group_.elect()) {
    for (uint64_t id = 1; id <= row.voters; ++id) {
      if (id == leader_) continue;
      if (sick_.size() < row.sick) {
        sick_.insert(id);
      } else {
        follower_ = id;
      }
    }
    taken_ = std::array{leader_, follower_, *sick_.begin()}.at(static_cast<size_t>(row.taken));
  }

  void expect(bool is_granted) {
    if (row_.step == kSwap) add_spare();
    run_for(2s);
    for (const uint64_t id : sick_) make_sick(id);
    if (is_busy_) run_for(500ms);
    const Membership before = group_.replica(leader_).raft().membership();
    ASSERT_EQ(row_.step == kSwap ? try_swap() : try_request(), is_granted);
    if (!is_granted) {
      EXPECT_EQ(group_.replica(leader_).raft().membership(), before);
      return;
    }
    group_.crash(taken_);
    for (const uint64_t id : sick_) {
      if (state_ != VoterState::kHealthy) group_.crash(id);
    }
    const RequestId write = group_.put(group_.elect(), "after");
    group_.advance(1s);
    EXPECT_EQ(group_.kind(write), "applied");
  }

 private:
  void run_for(Duration time) {
    for (const Instant end = group_.now + time; group_.now < end;) {
      if (is_busy_ && group_.leader() != 0) (void)group_.put(group_.leader(), "load");
      group_.advance(100ms);
      for (const uint64_t id : lagging_) finish_one_write(group_.member(id));
    }
  }
  void finish_one_write(testing::Group::Member& member) {
    if (!member.writes.empty()) member.finish_write(group_.now);
  }

  void add_spare() {
    group_.add_empty_server(kNewServer);
    (void)group_.put_record(leader_, kReplaceAfterSettingKey, "5000");
    (void)group_.put_record(leader_, replica_record_key(NodeId(kNewServer)), kSpareRecordValue);
    (void)group_.change_members(leader_, MemberChangeKind::kAddLearner, kNewServer);
    run_for(11s);
  }

  void make_sick(uint64_t id) {
    switch (state_) {
      case VoterState::kHealthy:
        return;
      case VoterState::kDead:
        group_.crash(id);
        return group_.replica(leader_).on_link_broken(group_.now, NodeId(id));
      case VoterState::kPaused:
        // It does nothing any more, and its links stay open.
        return group_.crash(id);
      case VoterState::kCutOff:
        group_.should_drop = [this](uint64_t from, uint64_t to, const std::string&) {
          return sick_.contains(from) || sick_.contains(to);
        };
        return;
      case VoterState::kDiskHangs:
        group_.member(id).disk_stopped = true;
        return;
      case VoterState::kDiskFull:
        group_.replica(id).on_storage(group_.now, LogStateChanged{.is_full = true});
        return group_.settle();
      case VoterState::kBehind:
        return make_lag(id);
      case VoterState::kHasPermit:
        group_.replica(leader_).change_members(
            group_.now, 1'000'000 + id, {.kind = MemberChangeKind::kPermitStop, .id = NodeId(id), .duration = 1h});
        return run_for(500ms);
    }
  }
  // Its disk works, but needs half a minute for what is queued.
  void make_lag(uint64_t id) {
    testing::Group::Member& member = group_.member(id);
    member.disk_stopped = true;
    lagging_.insert(id);
    (void)group_.put(leader_, "backlog");
    group_.settle();
    const WriteSequence sequence = member.writes.back().first;
    for (int write = 0; write < 300; ++write) member.writes.emplace_back(sequence, wal::Batch());
  }

  bool try_swap() {
    group_.crash(taken_);
    run_for(20s);
    const Membership& membership = group_.replica(leader_).raft().membership();
    return !membership.is_joint() && membership.find(NodeId(kNewServer))->role == MemberRole::kVoter;
  }

  bool try_request() {
    const uint64_t at = follower_ != 0 ? follower_ : leader_;
    const MemberChangeKind kind = row_.step == kRemove ? MemberChangeKind::kRemove : MemberChangeKind::kPermitStop;
    const RequestId request = row_.step == kReplace
                                  ? group_.change_members(at, MemberChangeKind::kReplace, kNewServer, taken_)
                                  : group_.change_members(at, kind, taken_);
    run_for(8s);
    if (group_.kind(request) == "done") return true;
    EXPECT_NE(group_.kind(request), "unknown");
    if (row_.voters == 2) return false;
    using enum BlockerKind;
    constexpr std::array kCauses = {kSilent,     kSilent,   kSilent,     kSilent,
                                    kNotStoring, kDiskFull, kNotStoring, kHasPermit};
    std::vector<Blocker> named;
    named.reserve(sick_.size());
    for (const uint64_t id : sick_) named.push_back({NodeId(id), kCauses.at(static_cast<size_t>(state_))});
    EXPECT_EQ(group_.answers.at(request).blockers, named);
    return false;
  }

  const QuorumRow row_;
  const VoterState state_;
  const bool is_busy_;
  testing::Group group_;
  const uint64_t leader_;
  uint64_t follower_ = 0;  // a healthy one
  uint64_t taken_ = 0;
  std::set<uint64_t> sick_;
  std::set<uint64_t> lagging_;
};

TEST(QuorumRule, EachStepBesideEachStateOfOtherVoters) {
  for (size_t row = 0; row < kQuorumTable.size(); ++row) {
    const std::string_view cells = kQuorumTable.at(row).cells;
    for (size_t column = 0; column < cells.size(); ++column) {
      for (const bool is_busy : {false, true}) {
        SCOPED_TRACE(fmt::format("row {}, column {}, {}", row + 1, column + 1, is_busy ? "busy" : "quiet"));
        if (cells[column] != '-')
          QuorumCell(kQuorumTable.at(row), static_cast<VoterState>(column), is_busy).expect(cells[column] == 'G');
      }
    }
  }
}

TEST(QuorumRule, TheLeaderStaysIfTheOthersDoNotReachEachOther) {
  testing::Group group(3);
  const uint64_t leader = group.elect();
  group.should_drop = [leader](uint64_t from, uint64_t to, const std::string&) {
    return from != leader && to != leader;
  };
  const RequestId request = group.change_members(leader, MemberChangeKind::kRemove, leader);
  group.advance(5s);
  EXPECT_EQ(group.kind(request), to_string(ChangeRefusal::kTooFewActiveVoters));
}

TEST(QuorumRule, ALearnerWhoseDiskHangsIsNotPromoted) {
  testing::Group group(1);
  group.elect();
  group.add_empty_server(2);
  (void)group.change_members(1, MemberChangeKind::kAddLearner, 2);
  group.advance(5s);
  group.member(2).disk_stopped = true;
  const RequestId request = group.change_members(1, MemberChangeKind::kPromote, 2);
  group.advance(5s);
  EXPECT_EQ(group.kind(request), "not caught up");
}

TEST(QuorumRule, AFullVoterDoesNotCountIfItsAnnouncementWasLost) {
  testing::Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t full = (leader % 3) + 1;
  group.advance(2s);
  group.should_drop = [full](uint64_t from, uint64_t, const std::string&) { return from == full; };
  group.replica(full).on_storage(group.now, LogStateChanged{.is_full = true});
  group.settle();
  group.should_drop = {};
  const RequestId request = group.change_members(leader, MemberChangeKind::kPermitStop, (full % 3) + 1);
  group.advance(5s);
  EXPECT_EQ(group.answers.at(request).blockers, (std::vector<Blocker>{{NodeId(full), BlockerKind::kDiskFull}}));
}

// Each letter is a voter's disk: Healthy, its Snapshot has failed, it has Zero bytes free, or its Log is full.
// The step takes the last voter.
bool is_granted_beside_disks(MemberChangeKind kind, std::string_view disks, uint64_t first) {
  testing::Group group(3);
  group.elect();
  group.advance(5s);
  uint64_t id = 0;
  for (const char disk : disks) {
    id = id == 0 ? first : (id % 3) + 1;
    SpaceMeasured space;
    space.segment_bytes = uint64_t{64} << 20;
    space.free_bytes = disk == 'Z' ? 0 : uint64_t{1} << 30;
    space.has_snapshot_failed = disk == 'S';
    group.replica(id).on_storage(group.now, space);
    group.replica(id).on_storage(group.now, LogStateChanged{.is_full = disk == 'L'});
  }
  group.advance(3s);
  const RequestId request = group.change_members(first, kind, id);
  group.advance(8s);
  EXPECT_NE(group.kind(request), "unknown");
  return group.kind(request) == "done";
}

TEST(QuorumRule, AVoterWithoutSpaceCountsOnlyIfNoBetterOneIsTaken) {
  for (uint64_t first = 1; first <= 3; ++first) {
    SCOPED_TRACE(first);
    for (const char* disks : {"HHH", "HHS"})
      EXPECT_TRUE(is_granted_beside_disks(MemberChangeKind::kPermitStop, disks, first)) << disks;
    for (const char* disks : {"HSH", "HZH", "HSS"})
      EXPECT_FALSE(is_granted_beside_disks(MemberChangeKind::kPermitStop, disks, first)) << disks;
    for (const char* disks : {"HHS", "HSS", "HSL", "SSS"})
      EXPECT_TRUE(is_granted_beside_disks(MemberChangeKind::kRemove, disks, first)) << disks;
    for (const char* disks : {"HSH", "HZH", "HLS"})
      EXPECT_FALSE(is_granted_beside_disks(MemberChangeKind::kRemove, disks, first)) << disks;
  }
}

TEST(QuorumRule, AnAddedServerBecomesAVoterOnlyWhenItHasSpace) {
  testing::Group group(1);
  group.elect();
  group.add_empty_server(2);
  group.replica(2).on_storage(group.now, LogStateChanged{.is_full = true});
  (void)group.change_members(1, MemberChangeKind::kAddPromotable, 2);
  const auto role_a_little_later = [&group] {
    group.advance(5s);
    return group.replica(1).raft().membership().find(NodeId(2))->role;
  };
  EXPECT_EQ(role_a_little_later(), MemberRole::kPromotable);
  group.replica(2).on_storage(group.now, LogStateChanged{.is_full = false});
  EXPECT_EQ(role_a_little_later(), MemberRole::kVoter);
}

TEST(QuorumRule, OneOfTwoFullDisksCanBeReplaced) {
  testing::Group group(3);
  const uint64_t leader = group.elect();
  for (uint64_t id = 1; id <= 3; ++id) {
    if (id != leader) group.replica(id).on_storage(group.now, LogStateChanged{.is_full = true});
  }
  group.advance(1s);
  const RequestId request = group.change_members(leader, MemberChangeKind::kReplace, kNewServer, (leader % 3) + 1);
  group.advance(5s);
  EXPECT_EQ(group.kind(request), "done");
}

}  // namespace
}  // namespace conclave::node
