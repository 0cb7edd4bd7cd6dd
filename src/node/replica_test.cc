#include "node/replica.h"

#include <gtest/gtest.h>

#include "base/random.h"
#include "node/testing/group.h"
#include "raft/codec.h"

namespace conclave::node {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using testing::Group;
using testing::is_kind;
using testing::is_timeout_now;

TEST(ReplicaTest, OneServerAnswersItself) {
  Group group(1);
  group.elect();
  const RequestId put = group.put(1, "a");
  const RequestId read = group.read(1);
  group.settle();
  EXPECT_EQ(group.kind(put), "applied");
  EXPECT_EQ(group.kind(read), "ready");
  EXPECT_EQ(group.count(1, "a"), 1);
}

TEST(ReplicaTest, AnyServerTakesAnyRequest) {
  Group group(3);
  group.elect();
  std::vector<RequestId> tickets;
  for (uint64_t id = 1; id <= 3; ++id) tickets.push_back(group.put(id, "key" + std::to_string(id)));
  group.advance(milliseconds(50));
  for (const RequestId request_id : tickets) EXPECT_EQ(group.kind(request_id), "applied");
  std::vector<RequestId> reads;
  for (uint64_t id = 1; id <= 3; ++id) reads.push_back(group.read(id));
  group.advance(milliseconds(50));
  for (const RequestId request_id : reads) {
    EXPECT_EQ(group.kind(request_id), "ready");
    EXPECT_GE(group.answers[request_id].number, 4) << "three puts after revision 1";
  }
  for (uint64_t id = 1; id <= 3; ++id) {
    EXPECT_EQ(group.member(id).keyspace().digest(), group.member(1).keyspace().digest());
  }
}

TEST(ReplicaTest, ALeaderWhoseDiskIsFullHandsOver) {
  Group group(3);
  const uint64_t full = group.elect();
  group.replica(full).on_storage(group.now, LogStateChanged{.is_full = true});
  group.advance(milliseconds(500));
  ASSERT_NE(group.leader(), 0U);
  EXPECT_NE(group.leader(), full);
  // A write sent to the follower with the full disk succeeds, because only the leader's disk is checked.
  const RequestId put = group.put(full, "a");
  group.advance(milliseconds(100));
  EXPECT_EQ(group.kind(put), "applied");
}

bool is_eligibility_frame(const std::string& frame) {
  return is_kind(frame, FrameKind::kLeaderEligibility);
}

void drop_eligibility_frames(Group& group) {
  while (group.queued_messages() > 0) group.drop(0);
  group.should_drop = [](uint64_t, uint64_t, const std::string& frame) { return is_eligibility_frame(frame); };
}

// If announcements are lost, the leader must keep trying, because a transfer's target may be down or also full.
TEST(ReplicaTest, ALeaderWhoseDiskIsFullHandsOverUntilSomebodyHasSpace) {
  Group group(3);
  drop_eligibility_frames(group);
  const uint64_t full = group.elect();
  const uint64_t spacious = full == 3 ? 2 : 3;
  for (uint64_t id = 1; id <= 3; ++id) {
    if (id != full && id != spacious) group.replica(id).on_storage(group.now, LogStateChanged{.is_full = true});
  }
  group.should_drop = [](uint64_t, uint64_t, const std::string& frame) {
    return is_eligibility_frame(frame) || is_timeout_now(frame);
  };
  group.replica(full).on_storage(group.now, LogStateChanged{.is_full = true});
  group.advance(seconds(3));
  ASSERT_EQ(group.leader(), full);
  const RequestId refused = group.put(full, "a");
  group.advance(milliseconds(100));
  EXPECT_EQ(group.kind(refused), "refused");
  drop_eligibility_frames(group);
  for (int i = 0; i < 10 && group.leader() != spacious; ++i) group.advance(seconds(5));
  ASSERT_EQ(group.leader(), spacious);
  const RequestId put = group.put(full, "a");
  group.advance(milliseconds(100));
  EXPECT_EQ(group.kind(put), "applied");
  group.advance(seconds(60));
  EXPECT_EQ(group.leader(), spacious) << "it stays";
}

// Each new leader restarts the lease timers. Transfers must back off so that leases can expire and free space.
TEST(ReplicaTest, WhereAllDisksAreFullTheLeaderChangesEverMoreRarely) {
  Group group(3);
  drop_eligibility_frames(group);
  const uint64_t first = group.elect();
  const RequestId granted = group.grant(first, 7, 60'000);
  group.advance(milliseconds(100));
  ASSERT_EQ(group.kind(granted), "applied");
  for (uint64_t id = 1; id <= 3; ++id) group.replica(id).on_storage(group.now, LogStateChanged{.is_full = true});
  group.advance(seconds(600));
  ASSERT_NE(group.leader(), 0U);
  EXPECT_FALSE(group.member(group.leader()).keyspace().lease(LeaseId(7)).has_value());
  const Term term = group.replica(group.leader()).raft().status().term;
  group.advance(seconds(600));
  ASSERT_NE(group.leader(), 0U);
  EXPECT_LE(group.replica(group.leader()).raft().status().term.value(), term.value() + 3);
}

TEST(ReplicaTest, TheLeaderHasOldHistoryCompacted) {
  ReplicaOptions options;
  options.history.age_max = seconds(64);
  Group group(3, options);
  group.elect();
  for (int i = 0; i < 8; ++i) {
    group.put(1, "a");
    group.advance(seconds(16));
  }
  for (uint64_t id = 1; id <= 3; ++id) {
    // About four of the nine revisions are still within the retention time.
    EXPECT_GE(group.member(id).keyspace().compacted_revision(), 4) << id;
    EXPECT_LE(group.member(id).keyspace().compacted_revision(), 7) << id;
    EXPECT_EQ(group.count(id, "a"), 1);
  }
}

TEST(ReplicaTest, OnlyTheServerThatWasAskedBuildsTheAnswer) {
  Group group(3);
  group.elect();
  const RequestId grant = group.grant(2, 7, 60'000);
  group.advance(milliseconds(50));
  EXPECT_EQ(group.kind(grant), "applied");
  for (uint64_t id = 1; id <= 3; ++id) {
    EXPECT_EQ(group.member(id).keyspace().reply().header.origin, NodeId(2));
    EXPECT_EQ(group.member(id).keyspace().reply().body.empty(), id != 2) << id;
  }
  // After a restart, the server builds no replies for requests from its previous boot.
  group.crash(2);
  group.restart(2);
  group.advance(milliseconds(500));
  EXPECT_TRUE(group.member(2).keyspace().lease(LeaseId(7)).has_value());
  EXPECT_TRUE(group.member(2).keyspace().reply().body.empty());
}

TEST(ReplicaTest, StatesAreComparedAndTheOddOneStops) {
  Group group(3, {.entries_per_digest = 4});
  const uint64_t leader = group.elect();
  for (int i = 0; i < 20; ++i) group.put(leader, "key" + std::to_string(i));
  group.advance(milliseconds(200));
  const LogIndex compared(group.replica(leader).applied().value() / 4 * 4);
  for (uint64_t id = 1; id <= 3; ++id) {
    EXPECT_GE(group.replica(id).applied(), LogIndex(20));
    EXPECT_EQ(group.replica(id).counters().digest_mismatches, 0U);
  }
  const auto send_wrong_digest = [&](uint64_t who) {
    group.replica(1).on_frame(group.now, NodeId(who), encode(StateDigest{.index = compared, .digest = 12345}));
  };
  send_wrong_digest(2);
  send_wrong_digest(9);  // server 9 is not a member
  EXPECT_EQ(group.replica(1).counters().digest_mismatches, 1U);
  EXPECT_EQ(group.member(1).diverged_at, LogIndex()) << "one other is no majority";
  send_wrong_digest(3);
  EXPECT_EQ(group.member(1).diverged_at, compared);
}

TEST(FrameTest, RoundTripsAndRejectsMalformedFrames) {
  Random random(5);
  const std::vector<std::string> texts{"one", "", std::string(300, 'x')};
  const std::vector<Frame> frames{
      ForwardRequest{.term = Term(3), .boot = BootNumber(2), .first = 9, .commands = {texts[0], texts[1], texts[2]}},
      ForwardReply{.term = Term(3), .boot = BootNumber(2), .next = 7, .first_refused_sequence = 5, .refused_count = 2},
      KeepAlive{.term = Term(3), .boot = BootNumber(2), .id = 4, .leases = {LeaseId(1), LeaseId(-1)}},
      KeepAliveReply{.boot = BootNumber(2), .id = 4, .ok = true, .ttl_ms = {0, 5'000}},
      StateDigest{.index = LogIndex(4096), .digest = 0x1234},
      ChangeRequest{.term = Term(3),
                    .boot = BootNumber(2),
                    .id = 4,
                    .change = {.kind = MemberChangeKind::kReplace, .id = NodeId(9), .replaced = NodeId(1)}},
      ChangeRequest{.term = Term(3),
                    .boot = BootNumber(2),
                    .id = 5,
                    .change = {.kind = MemberChangeKind::kRemove, .id = NodeId(9)}},
      ChangeReply{.boot = BootNumber(2), .id = 4, .refusal = ChangeRefusal::kChangePending},
      FeatureQuery{.term = Term(3)},
      FeatureReply{.term = Term(3), .level = 2},
      LeaderAppliedIndex{.term = Term(3), .index = LogIndex(4096)}};
  for (const Frame& frame : frames) {
    const std::string bytes = encode(frame);
    const Result<Frame> decoded = decode_frame(bytes);
    ASSERT_TRUE(decoded) << decoded.error().message;
    EXPECT_EQ(encode(*decoded), bytes);
    for (size_t cut = 0; cut < bytes.size(); ++cut) EXPECT_FALSE(decode_frame(ByteView(bytes).substr(0, cut)));
    for (int i = 0; i < 2'000; ++i) {
      std::string broken = bytes;
      broken[random.below(broken.size())] = static_cast<char>(random.next());
      const Result<Frame> read = decode_frame(broken);
      if (read) {
        EXPECT_EQ(encode(*read).size(), broken.size());
      }
    }
  }
}

// Despite message faults and crashes, each write gets one truthful answer and is applied at most once.
TEST(ReplicaChaos, EveryAnswerIsTrue) {
  std::map<std::string, int> kinds;
  for (uint64_t seed = 1; seed <= 150; ++seed) {
    Random random(seed);
    ReplicaOptions options;
    options.request_timeout = seconds(2);
    options.raft.uncommitted_bytes_max = random.coin() ? 200 : 1 << 20;
    const uint64_t size = random.coin() ? 3 : 5;
    Group group(size, options);
    std::map<RequestId, std::string> puts;
    for (int i = 0; i < 1'500; ++i) {
      const uint64_t id = random.between(1, size);
      const uint64_t act = random.below(100);
      if (act < 55) {
        if (group.queued_messages() > 0) group.deliver(random.chance(3, 4) ? 0 : random.below(group.queued_messages()));
      } else if (act < 70) {
        if (group.up(id)) {
          const std::string key = "k" + std::to_string(puts.size());
          puts[group.put(id, key)] = key;
          group.turn(group.member(id));
        }
      } else if (act < 82) {
        group.now += random.between(Duration::zero(), milliseconds(60));
        for (uint64_t each = 1; each <= size; ++each) {
          group.turn(group.member(each));
          group.finish_writes(group.member(each));
        }
      } else if (act < 88) {
        if (group.queued_messages() > 0) group.duplicate(random.below(group.queued_messages()));
      } else if (act < 95) {
        if (group.queued_messages() > 0) group.drop(random.below(group.queued_messages()));
      } else if (act < 97) {
        group.member(id).disk_stopped = random.coin();
      } else if (group.up(id)) {
        if (random.chance(1, 3)) group.crash(id);
      } else {
        group.member(id).disk_stopped = false;
        group.restart(id);
      }
    }
    for (uint64_t id = 1; id <= size; ++id) {
      group.member(id).disk_stopped = false;
      if (!group.up(id)) group.restart(id);
    }
    group.advance(seconds(12));
    ASSERT_NE(group.elect(), 0U) << "seed " << seed;
    group.advance(seconds(3));
    for (const auto& [request_id, key] : puts) {
      const std::string kind = group.kind(request_id);
      ++kinds[kind];
      const int64_t there = group.count(1, key);
      if (kind == "applied") {
        EXPECT_EQ(there, 1) << "seed " << seed << " " << key;
      }
      if (kind == "refused") {
        EXPECT_EQ(there, 0) << "seed " << seed << " " << key;
      }
    }
    // Each applied put creates one revision, so the count shows that nothing was applied twice.
    int64_t present = 0;
    for (const auto& [request_id, key] : puts) present += group.count(1, key);
    EXPECT_EQ(group.member(1).keyspace().revision().value(), 1 + present) << "seed " << seed;
    for (uint64_t id = 2; id <= size; ++id) {
      EXPECT_EQ(group.member(id).keyspace().digest(), group.member(1).keyspace().digest()) << "seed " << seed;
    }
  }
  EXPECT_GT(kinds["applied"], 5'000);
  EXPECT_GT(kinds["refused"], 50);
  EXPECT_GT(kinds["unknown"], 50);
}

bool carries_entries(const std::string& frame) {
  if (!is_kind(frame, FrameKind::kConsensus)) return false;
  const auto message = raft::OwnedMessage::decode(ByteView(frame).substr(1));
  if (!message) return false;
  const raft::Body& body = message->message().body;
  if (const auto* append = std::get_if<raft::AppendRequest>(&body)) return append->entries.size() > 0;
  const auto* fetched = std::get_if<raft::FetchReply>(&body);
  return fetched != nullptr && fetched->entries.size() > 0;
}

// The heartbeats to a follower that is being probed carry entries too, and it must not give up its leader meanwhile.
ReplicaOptions patient_options() {
  return {.raft = {.election_timeout = milliseconds(1800)}};
}

// Every message with entries is dropped on its way to the follower.
TEST(ReplicaLag, AFollowerKnowsThatItIsBehindForMoreThanASecond) {
  Group group(3, patient_options());
  const uint64_t leader = group.elect();
  const uint64_t slow = leader % 3 + 1;
  const uint64_t other = slow % 3 + 1;
  group.advance(seconds(3));
  for (uint64_t id = 1; id <= 3; ++id) EXPECT_FALSE(group.replica(id).is_lagging(group.now));
  group.should_drop = [&](uint64_t, uint64_t to, const std::string& frame) {
    return to == slow && carries_entries(frame);
  };
  group.put(leader, "a");
  group.advance(milliseconds(900));
  EXPECT_FALSE(group.replica(slow).is_lagging(group.now)) << "not for a second yet";
  group.advance(milliseconds(700));
  EXPECT_TRUE(group.replica(slow).is_lagging(group.now));
  EXPECT_FALSE(group.replica(other).is_lagging(group.now));
  EXPECT_FALSE(group.replica(leader).is_lagging(group.now));
  group.should_drop = nullptr;
  group.advance(seconds(1));
  EXPECT_EQ(group.count(slow, "a"), 1);
  EXPECT_FALSE(group.replica(slow).is_lagging(group.now));
}

// Without a leader, no server reports that it lags. None is known to be ahead, so moving clients would not help.
TEST(ReplicaLag, WithoutALeaderNobodyLags) {
  Group group(3, patient_options());
  const uint64_t leader = group.elect();
  const uint64_t slow = leader % 3 + 1;
  group.should_drop = [&](uint64_t, uint64_t to, const std::string& frame) {
    return to == slow && carries_entries(frame);
  };
  group.put(leader, "a");
  group.advance(milliseconds(1600));
  EXPECT_TRUE(group.replica(slow).is_lagging(group.now));
  // An announcement from a non-leader or from another term is ignored.
  const uint64_t other = slow % 3 + 1;
  const Term term = group.replica(leader).raft().status().term;
  const auto announce_to_other = [&](uint64_t from, Term of) {
    const LeaderAppliedIndex far{.term = of, .index = LogIndex(1'000'000)};
    group.replica(other).on_frame(group.now, NodeId(from), encode(far));
    return group.replica(other).is_lagging(group.now + seconds(1));
  };
  EXPECT_FALSE(announce_to_other(slow, term));
  EXPECT_FALSE(announce_to_other(leader, term.next()));
  EXPECT_TRUE(announce_to_other(leader, term));
  group.should_drop = [](uint64_t, uint64_t, const std::string&) { return true; };
  group.advance(seconds(3));
  ASSERT_FALSE(group.replica(slow).raft().status().leader.is_set());
  EXPECT_FALSE(group.replica(slow).is_lagging(group.now));
}

TEST(ReplicaTest, AReadThatNamesARevisionWaitsForIt) {
  Group group(3);
  const uint64_t leader = group.elect();
  const uint64_t follower = leader == 1 ? 2 : 1;
  group.put(leader, "a");
  group.advance(seconds(1));
  const RequestId here = group.read_at_least(follower, 2);
  const RequestId coming = group.read_at_least(follower, 3);
  const RequestId never = group.read_at_least(follower, 1000);
  group.settle();
  EXPECT_EQ(group.kind(here), "ready");
  EXPECT_EQ(group.kind(coming), "none");
  group.put(leader, "a");
  group.advance(seconds(1));
  EXPECT_EQ(group.kind(coming), "ready");
  group.advance(seconds(8));
  EXPECT_EQ(group.kind(never), "refused");
}

}  // namespace
}  // namespace conclave::node
