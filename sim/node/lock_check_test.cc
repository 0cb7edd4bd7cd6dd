// Tests each rule of LockCheck with a violating and a valid history.
#include "sim/node/lock_check.h"

#include <gtest/gtest.h>

#include "sim/world/scheduler.h"

namespace conclave::sim {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Leases 10 and 11 claim lock "a" at revisions 5 and 6. The tests delete the first claim at revision 8.
class LockCheckTest : public testing::Test {
 protected:
  LockCheckTest() {
    put(5, key(10));
    put(6, key(11));
  }
  static std::string key(int64_t lease) { return LockCheck::key_of("a", LeaseId(lease)); }
  void put(int64_t revision, const std::string& name) {
    const size_t slash = name.find('/');
    const LeaseId lease(slash == std::string::npos ? 0 : std::stoll(name.substr(slash + 1), nullptr, 16));
    locks.on_event(revision, {.key = name, .value = std::to_string(revision), .lease = lease, .is_put = true});
  }
  void remove(int64_t revision, const std::string& name) { locks.on_event(revision, {.key = name}); }
  static Instant at(int64_t time_ms) { return Scheduler::kStartTime + milliseconds(time_ms); }
  static LockCheck::LeaseValidity validity_from(int64_t sent_ms) { return {.sent = at(sent_ms), .ttl = seconds(2)}; }
  [[nodiscard]] bool reports_violation(const std::string& what) const {
    return check.violation().find(what) != std::string::npos;
  }

  NodeCheck check{NodeCheck::Options{}};
  LockCheck locks{check, LockCheck::Options{}};
};

TEST_F(LockCheckTest, AKeyIsTheLocksAndTheLeaseInHex) {
  EXPECT_EQ(key(255), "a/ff");
}

TEST_F(LockCheckTest, AcceptsAValidHandover) {
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  locks.note_waiting(LeaseId(11), key(10), 7);
  locks.note_renewed(LeaseId(10), at(600), validity_from(500));
  EXPECT_EQ(locks.describe_stuck_waiter(), "");
  locks.note_released(LeaseId(10));
  remove(8, key(10));
  locks.note_deletion_seen(LeaseId(11), 8);
  locks.note_wait_ended(LeaseId(11));
  locks.note_lock_held("a", LeaseId(11), 6, 8, at(700), validity_from(500));
  locks.note_claim_missing(key(10), 8);
  EXPECT_EQ(check.violation(), "");
  EXPECT_EQ(locks.held(), 2U);
  EXPECT_EQ(locks.grants_after_expiry(), 0U);
}

TEST_F(LockCheckTest, ALeaseThatRanOutHandsOver) {
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  remove(8, key(10));
  locks.on_lease_ended(LeaseId(10), true);
  // The previous holder relies on its lease for two seconds plus 1%.
  locks.note_lock_held("a", LeaseId(11), 6, 8, at(2'020), validity_from(1'900));
  EXPECT_EQ(check.violation(), "");
  EXPECT_EQ(locks.grants_after_expiry(), 1U);
}

TEST_F(LockCheckTest, DetectsGrantToYoungerClaim) {
  locks.note_lock_held("a", LeaseId(11), 6, 7, at(100), validity_from(0));
  EXPECT_TRUE(reports_violation("a/b with token 6 was told at revision 7 that it holds, and the oldest was 'a/a' of 5"))
      << check.violation();
}

TEST_F(LockCheckTest, DetectsPrematureGrant) {
  remove(8, key(10));
  locks.note_lock_held("a", LeaseId(11), 6, 7, at(100), validity_from(0));
  EXPECT_TRUE(reports_violation("that it holds")) << check.violation();
}

TEST_F(LockCheckTest, DetectsGrantToDeletedClaim) {
  remove(8, key(10));
  locks.on_lease_ended(LeaseId(10), true);
  locks.note_lock_held("a", LeaseId(10), 5, 8, at(100), validity_from(0));
  EXPECT_TRUE(reports_violation("that it holds")) << check.violation();
}

TEST_F(LockCheckTest, DetectsAnotherTokenThanTheCreateRevision) {
  locks.note_lock_held("a", LeaseId(10), 7, 7, at(100), validity_from(0));
  EXPECT_TRUE(reports_violation("that it holds")) << check.violation();
}

TEST_F(LockCheckTest, DetectsTwoSimultaneousHolders) {
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  remove(8, key(10));
  locks.note_lock_held("a", LeaseId(11), 6, 8, at(2'019), validity_from(1'900));
  EXPECT_TRUE(reports_violation("a is held under lease 10 and lease 11 at once")) << check.violation();
}

TEST_F(LockCheckTest, DetectsARenewalWhileAnotherHolds) {
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  remove(8, key(10));
  locks.note_lock_held("a", LeaseId(11), 6, 8, at(2'500), validity_from(2'400));
  EXPECT_EQ(check.violation(), "");
  locks.note_renewed(LeaseId(10), at(2'600), validity_from(1'000));
  EXPECT_TRUE(reports_violation("at once")) << check.violation();
}

TEST_F(LockCheckTest, TwoLocksMayBeHeldAtOnce) {
  put(7, LockCheck::key_of("b", LeaseId(11)));
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  locks.note_lock_held("b", LeaseId(11), 7, 7, at(100), validity_from(0));
  EXPECT_EQ(check.violation(), "");
}

TEST_F(LockCheckTest, DetectsATokenThatDoesNotGrow) {
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  locks.note_released(LeaseId(10));
  remove(8, key(10));
  locks.note_lock_held("a", LeaseId(11), 6, 8, at(200), validity_from(0));
  locks.note_released(LeaseId(11));
  locks.note_lock_held("a", LeaseId(10), 5, 7, at(300), validity_from(0));
  EXPECT_TRUE(reports_violation("a was given with token 5 after token 6")) << check.violation();
}

TEST_F(LockCheckTest, UnboundedDriftDisablesRealTimeChecks) {
  NodeCheck lied_to{NodeCheck::Options{.unbounded_clock_drift = true}};
  LockCheck lenient{lied_to, {.unbounded_clock_drift = true}};
  lenient.on_event(5, {.key = key(10), .value = "5", .is_put = true});
  lenient.on_event(6, {.key = key(11), .value = "6", .is_put = true});
  lenient.note_lock_held("a", LeaseId(10), 5, 7, at(100), validity_from(0));
  lenient.on_event(8, {.key = key(10)});
  lenient.note_lock_held("a", LeaseId(11), 6, 8, at(200), validity_from(0));
  lenient.note_lock_held("a", LeaseId(10), 5, 7, at(300), validity_from(0));
  EXPECT_EQ(lied_to.violation(), "");
  lenient.note_lock_held("a", LeaseId(10), 5, 8, at(300), validity_from(0));
  EXPECT_NE(lied_to.violation().find("that it holds"), std::string::npos);
}

TEST_F(LockCheckTest, DetectsStuckWaiter) {
  locks.note_waiting(LeaseId(11), key(10), 7);
  remove(8, key(10));
  EXPECT_EQ(locks.describe_stuck_waiter(), "lease 11 waits for a/a, which is gone since revision 8");
  locks.note_wait_ended(LeaseId(11));
  EXPECT_EQ(locks.describe_stuck_waiter(), "");
}

TEST_F(LockCheckTest, WaiterOnRecreatedKeyIsNotStuck) {
  remove(8, key(10));
  put(9, key(10));
  locks.note_waiting(LeaseId(11), key(10), 9);
  EXPECT_EQ(locks.describe_stuck_waiter(), "");
}

TEST_F(LockCheckTest, DetectsADeletionThatDidNotHappen) {
  locks.note_waiting(LeaseId(11), key(10), 7);
  locks.note_deletion_seen(LeaseId(11), 8);
  EXPECT_TRUE(reports_violation("was told that it was deleted at 8, but the true revision is 0")) << check.violation();
}

TEST_F(LockCheckTest, DetectsADeletionThatWasPassedOver) {
  locks.note_waiting(LeaseId(11), key(10), 7);
  remove(8, key(10));
  put(9, key(10));
  remove(12, key(10));
  locks.note_deletion_seen(LeaseId(11), 12);
  EXPECT_TRUE(reports_violation("was told that it was deleted at 12, but the true revision is 8")) << check.violation();
}

TEST_F(LockCheckTest, DetectsExistingClaimReportedMissing) {
  locks.note_claim_missing(key(10), 4);
  EXPECT_EQ(check.violation(), "");
  locks.note_claim_missing(key(10), 7);
  EXPECT_TRUE(reports_violation("a/a was not found at revision 7, but has existed since 5")) << check.violation();
}

TEST_F(LockCheckTest, DetectsAClaimThatOutlivesItsLease) {
  locks.on_lease_ended(LeaseId(10), false);
  EXPECT_TRUE(reports_violation("lease 10 ended and left its claim on a behind")) << check.violation();
}

TEST_F(LockCheckTest, KeysThatAreNoClaimsArePassedOver) {
  put(7, "key1");
  remove(8, "key1");
  locks.note_lock_held("a", LeaseId(10), 5, 8, at(100), validity_from(0));
  EXPECT_EQ(check.violation(), "");
}

}  // namespace
}  // namespace conclave::sim
