// Tests each rule of LeaderCheck with a violating and a valid history.
#include "sim/coordination/checks/leader_check.h"

#include <gtest/gtest.h>

namespace conclave::sim {
namespace {

constexpr int64_t kObserver = 99;

// Session 10 leads from revision 5, changes its value at 7 and resigns at 8. Session 11 leads from revision 10 and
// resigns at 12. Session 12, queued since revision 11, then takes over immediately.
class LeaderCheckTest : public testing::Test {
 protected:
  LeaderCheckTest() {
    put(5, 10, "a");
    put(7, 10, "b");
    remove(8, 10);
    put(10, 11, "c");
    put(11, 12, "d");
    remove(12, 11);
    leaders.note_observing(kObserver, "e");
  }
  void put(int64_t revision, int64_t session, const std::string& value) {
    claims.on_event(revision, {.key = ClaimHistory::key_of("e", session), .value = value, .is_put = true});
  }
  void remove(int64_t revision, int64_t session) {
    claims.on_event(revision, {.key = ClaimHistory::key_of("e", session)});
  }
  void report_leader_seen(int64_t token, const std::string& value, int64_t revision, bool skipped = false) {
    leaders.note_leader_seen(kObserver,
                             {.name = "e", .token = token, .value = value, .revision = revision, .skipped = skipped});
  }
  [[nodiscard]] bool reports_violation(const std::string& what) const {
    return check.violation().find(what) != std::string::npos;
  }

  NodeCheck check{NodeCheck::Options{}};
  ClaimHistory claims;
  LeaderCheck leaders{check, claims};
};

TEST_F(LeaderCheckTest, AcceptsAllLeadersInOrder) {
  report_leader_seen(5, "a", 5);
  report_leader_seen(5, "b", 7);
  report_leader_seen(0, "", 9);
  report_leader_seen(10, "c", 10);
  EXPECT_EQ(leaders.describe_lagging_observer(), "session 63 has not seen the current leader of e");
  report_leader_seen(11, "d", 11);
  EXPECT_EQ(check.violation(), "");
  EXPECT_EQ(leaders.describe_lagging_observer(), "");
  EXPECT_EQ(leaders.leaders_seen(), 4U);
  EXPECT_EQ(leaders.vacancies_seen(), 1U);
  EXPECT_EQ(leaders.skip_count(), 0U);
}

TEST_F(LeaderCheckTest, LateObserverMayStartAnywhere) {
  report_leader_seen(0, "", 8);
  report_leader_seen(10, "c", 10);
  EXPECT_EQ(check.violation(), "");
}

TEST_F(LeaderCheckTest, DetectsAVacancyLeftOut) {
  report_leader_seen(5, "b", 7);
  report_leader_seen(10, "c", 10);
  EXPECT_TRUE(reports_violation("and 1 earlier changes were skipped")) << check.violation();
}

TEST_F(LeaderCheckTest, AcceptsAnnouncedSkips) {
  report_leader_seen(5, "b", 7);
  report_leader_seen(10, "c", 10, true);
  EXPECT_EQ(check.violation(), "");
  EXPECT_EQ(leaders.skip_count(), 1U);
}

TEST_F(LeaderCheckTest, DetectsDuplicateNotification) {
  report_leader_seen(5, "b", 7);
  report_leader_seen(5, "b", 7);
  EXPECT_TRUE(reports_violation("which is older than its previous notification")) << check.violation();
}

TEST_F(LeaderCheckTest, AVacancyThatMayHaveBeenLeftMayComeAgain) {
  report_leader_seen(0, "", 8);
  report_leader_seen(0, "", 9, true);
  EXPECT_EQ(check.violation(), "");
}

TEST_F(LeaderCheckTest, DetectsOutOfOrderNotification) {
  report_leader_seen(10, "c", 10);
  report_leader_seen(0, "", 9, true);
  EXPECT_TRUE(reports_violation("which is older than its previous notification")) << check.violation();
}

TEST_F(LeaderCheckTest, DetectsWrongLeaderValue) {
  report_leader_seen(5, "b", 5);
  EXPECT_TRUE(reports_violation("e is led with token 5 and 'b' of revision 5, which was never true"))
      << check.violation();
}

TEST_F(LeaderCheckTest, DetectsFalseLeader) {
  put(13, 13, "x");
  report_leader_seen(13, "x", 13);
  EXPECT_TRUE(reports_violation("which was never true")) << check.violation();
}

TEST_F(LeaderCheckTest, DetectsFalseVacancy) {
  report_leader_seen(0, "", 12);
  EXPECT_TRUE(reports_violation("e has no leader at revision 12, which was never true")) << check.violation();
}

TEST_F(LeaderCheckTest, DetectsNotificationToNonObserver) {
  leaders.note_stopped_observing(kObserver, "e");
  EXPECT_EQ(leaders.describe_lagging_observer(), "");
  report_leader_seen(5, "a", 5);
  EXPECT_TRUE(reports_violation("and does not observe it")) << check.violation();
}

TEST_F(LeaderCheckTest, EndedObserverDoesNotLag) {
  leaders.note_reported_gone(kObserver);
  EXPECT_EQ(leaders.describe_lagging_observer(), "");
}

}  // namespace
}  // namespace conclave::sim
