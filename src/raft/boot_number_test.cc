// Tests of a server that starts with a lower boot number than its peers know (identity_verifier.cc).
#include <gtest/gtest.h>

#include "raft/testing/cluster.h"

namespace conclave::raft {
namespace {

// Server 3 has run with a clock that was ahead, after its disk was saved.
class BootNumberTest : public testing::Test {
 protected:
  static constexpr BootNumber kAhead{5000};

  void SetUp() override {
    cluster_.elect(1);
    cluster_.save_disk(3);
    cluster_.crash(3);
    start_with(kAhead);
    cluster_.propose(1, "acknowledged");
    cluster_.advance(std::chrono::seconds(1));
    cluster_.propose(1, "stores the watermarks");
    cluster_.advance(std::chrono::seconds(1));
    cluster_.crash(3);
  }
  void TearDown() override {
    for (const std::string& violation : cluster_.violations()) ADD_FAILURE() << violation;
  }

  void start_with(BootNumber boot) {
    cluster_.server(3).boot = boot.prev();
    cluster_.restart(3);
    cluster_.deliver_all();
  }
  void start_again_as_told() {
    const BootNumber boot = cluster_.raft(3).boot_to_exceed();
    ASSERT_GE(boot, kAhead);
    cluster_.crash(3);
    start_with(boot.next());
    cluster_.advance(std::chrono::seconds(5));
    EXPECT_EQ(cluster_.raft(3).boot_to_exceed(), BootNumber());
    EXPECT_TRUE(cluster_.raft(3).status().voter);
  }

  Cluster cluster_{3};
};

TEST_F(BootNumberTest, AnIntactDiskKeepsItsVote) {
  start_with(BootNumber(10));
  start_again_as_told();
  EXPECT_EQ(cluster_.raft(3).vote().incarnation, Incarnation(1));
}

TEST_F(BootNumberTest, ARollbackIsStoredBeforeTheNumberRises) {
  cluster_.roll_back_disk(3);
  cluster_.stop_disk(3);
  start_with(BootNumber(10));
  EXPECT_EQ(cluster_.raft(3).boot_to_exceed(), BootNumber());
  cluster_.start_disk(3);
  EXPECT_GT(cluster_.server(3).durable.vote.incarnation.value(), kAhead.value());
  start_again_as_told();
}

TEST_F(BootNumberTest, PeersThatHaveRestartedStillShowTheRollback) {
  for (const uint64_t id : {1, 2}) cluster_.crash(id);
  for (const uint64_t id : {1, 2}) cluster_.restart(id);
  cluster_.roll_back_disk(3);
  start_with(BootNumber(10));
  EXPECT_FALSE(cluster_.raft(3).status().identity_proven);
  start_again_as_told();
  EXPECT_GT(cluster_.raft(3).vote().incarnation.value(), kAhead.value());
}

}  // namespace
}  // namespace conclave::raft
