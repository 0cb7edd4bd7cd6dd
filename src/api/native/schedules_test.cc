// Schedules in a cluster whose wall clocks the test sets. sim/schedules adds crashes and partitions.
#include <vector>

#include "api/testing/namespaces.h"
#include "conclave/v1/schedule.pb.h"
#include "diagnosis/schedule_problems.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using Tasks = std::vector<std::string>;

constexpr std::chrono::sys_days kDay = std::chrono::year(2027) / 3 / 27;

class SchedulesTest : public testing::NamespacesFixture {
 protected:
  SchedulesTest() { set_clocks(10s); }

  static std::string path(const std::string& method) { return "/conclave.v1.Schedules/" + method; }
  void set_clock(uint64_t server, Duration since_midnight) {
    cluster_.server(server).clock.set_wall(to_milliseconds(kDay.time_since_epoch() + since_midnight));
  }
  // The leader then has readings of the others again.
  void set_clocks(Duration since_midnight) {
    for (uint64_t server = 1; server <= 3; ++server) set_clock(server, since_midnight);
    cluster_.advance(2s);
  }
  std::string create(const std::string& user, const std::string& name, const std::string& settings) {
    std::string result = reason(user, path("Create"), fmt::format("name: '{}' settings {{ {} }}", name, settings));
    cluster_.advance(200ms);
    return result;
  }
  void create_hourly(const std::string& more = "", const std::string& user = "") {
    ASSERT_EQ(create(user, "a/s", "expression: '@hourly' queue: 'a/q' " + more), "OK");
  }
  void update(const std::string& change, const std::string& user = "") {
    call_expecting_ok(user, path("Update"), "name: 'a/s' " + change);
    cluster_.advance(200ms);
  }
  v1::ScheduleDescription schedule() {
    return call("root", path("Describe"), "name: 'a/s'")->answer<v1::ScheduleDescription>();
  }
  std::string skipped() {
    std::string text;
    const v1::ScheduleDescription described = schedule();
    for (const v1::SkippedRuns& each : described.skipped())
      text += fmt::format("{}{} {}", text.empty() ? "" : ", ", each.count(), v1::SkippedRuns::Cause_Name(each.cause()));
    return text;
  }
  std::string advice() {
    const diagnosis::Problems problems = diagnosis::schedule_problems(schedule());
    return problems.empty() ? "" : problems[0].finding().name() + ": " + problems[0].finding().what_to_do();
  }
  // Returns the names of the queue's tasks, and finishes them.
  Tasks take() {
    Tasks tasks;
    const auto found = call("root", kRange, "key: 'a/q/' range_end: 'a/q0'")->answer<etcdserverpb::RangeResponse>();
    for (const auto& task : found.kvs()) {
      call_expecting_ok("root", kDeleteRange, "key: '" + task.key() + "'");
      tasks.push_back(task.key().substr(4));
    }
    return tasks;
  }
  static Tasks at(int hour) { return {fmt::format("a.s:2027-03-27T{:02}:00:00Z", hour)}; }
};

TEST_F(SchedulesTest, ARunIsPutAtItsInstantAndNotAgainWhenTheClocksGoBack) {
  create_hourly();
  set_clocks(1h - 2100ms);
  EXPECT_EQ(take(), Tasks());
  cluster_.advance(110ms);
  EXPECT_EQ(take(), at(1));
  set_clocks(1h - 10s);
  update("settings { expression: '0 * * * *' }");
  cluster_.advance(20s);
  EXPECT_EQ(take(), Tasks());
  EXPECT_EQ(schedule().runs(), 1U);
}

TEST_F(SchedulesTest, TheLatestMissedRunIsMadeUpUnlessItIsTooLate) {
  create_hourly("late_max_ms: 600000");
  set_clocks(5h + 5min);
  EXPECT_EQ(take(), at(5));
  EXPECT_EQ(skipped(), "4 MISSED");
  set_clocks(7h + 11min);
  EXPECT_EQ(take(), Tasks());
  EXPECT_EQ(skipped(), "5 MISSED, 1 TOO_LATE");
  EXPECT_EQ(advice(), "schedule_skipped: To make up for it: `conclave schedule run a/s`.");
}

TEST_F(SchedulesTest, DecadesOfMissedRunsAreCountedExactly) {
  constexpr auto kYears = std::chrono::days(20'000);
  set_clocks(10s - kYears);
  ASSERT_EQ(create("", "a/s", "expression: '* * * * *' time_zone: 'Europe/Dublin' queue: 'a/q'"), "OK");
  set_clocks(10s);
  EXPECT_EQ(take(), at(0));
  EXPECT_EQ(skipped(), fmt::format("{} MISSED", kYears / 1min - 1));
}

TEST_F(SchedulesTest, ARunIsSkippedWhileTheOneBeforeIsNotFinished) {
  create_hourly();
  set_clocks(1h);
  set_clocks(2h);
  EXPECT_EQ(reason("", path("Run"), "name: 'a/s'"), "IN_USE");
  EXPECT_EQ(take(), at(1));
  call_expecting_ok("", path("Run"), "name: 'a/s'");
  set_clocks(3h);
  EXPECT_EQ(skipped(), "2 OVERLAP");
  update("settings { allow_overlap: true }");
  set_clocks(4h);
  EXPECT_EQ(take(), (Tasks{"a.s:2027-03-27T02:00:02Z-manual-1", at(4)[0]}));
}

TEST_F(SchedulesTest, ARunThatNoWorkerStartsInTimeIsDroppedAndMakesRoomForTheNext) {
  create_hourly("start_within_ms: 3600000");
  set_clocks(1h);
  set_clocks(2h - 3s);
  EXPECT_EQ(skipped(), "");
  cluster_.advance(2s);
  EXPECT_EQ(skipped(), "1 NOT_STARTED");
  EXPECT_EQ(schedule().blocking_task(), "a/q/" + at(2)[0]);
  update("settings { paused: true }");
  set_clocks(3h);
  EXPECT_EQ(schedule().last_run().state(), v1::LastRun::DROPPED);
  call_expecting_ok("", path("Run"), "name: 'a/s'");
  set_clocks(9h + 1min);
  EXPECT_EQ(skipped(), "2 NOT_STARTED");
  EXPECT_EQ(schedule().last_run().state(), v1::LastRun::WAITING);
  update("settings { paused: false }");
  EXPECT_TRUE(advice().starts_with("schedule_failing"));
}

TEST_F(SchedulesTest, WithATimeToStartARunInAMistypedQueueBlocksNoOther) {
  create_hourly("start_within_ms: 60000");
  set_clocks(1h);
  update("settings { queue: 'a/other' }");
  set_clocks(2h);
  EXPECT_EQ(skipped(), "");
  EXPECT_EQ(schedule().blocking_task(), "a/other/" + at(2)[0]);
}

TEST_F(SchedulesTest, AFullQuotaStopsNeitherADropNorACancellation) {
  create_hourly("start_within_ms: 5400000 allow_overlap: true");
  set_clocks(1h);
  set_clocks(2h);
  call_expecting_ok("", "/etcdserverpb.Maintenance/Alarm", "action: ACTIVATE memberID: 1 alarm: NOSPACE");
  ASSERT_NE(reason("", path("Run"), "name: 'a/s'"), "OK");
  set_clocks(2h + 30min);
  EXPECT_EQ(skipped(), "1 NOT_STARTED");
  call_expecting_ok("", "/conclave.v1.Queues/Purge", "queue: 'a/q'");
  EXPECT_EQ(schedule().last_run().state(), v1::LastRun::CANCELLED);
}

TEST_F(SchedulesTest, NeitherAPauseNorANewExpressionIsMadeUp) {
  create_hourly("paused: true");
  set_clocks(3h + 40min);
  create_hourly();
  EXPECT_TRUE(schedule().settings().paused());
  update("settings { paused: false }");
  set_clocks(3h + 55min);
  update("settings { expression: '50 * * * *' }");
  EXPECT_EQ(take(), Tasks());
  EXPECT_EQ(skipped(), "");
}

TEST_F(SchedulesTest, AChangeDoesNotOvertakeARunThatIsDue) {
  create_hourly("allow_overlap: true");
  int hour = 0;
  for (const char* expression : {"0 */1 * * *", "0,30 * * * *", "45 * * * *"}) {
    ++hour;
    set_clocks(std::chrono::hours(hour) - 10s);
    (void)take();
    // The leader has not read its clock again yet, as after an outage.
    for (uint64_t server = 1; server <= 3; ++server) set_clock(server, std::chrono::hours(hour) + 1s);
    const auto change =
        call("root", path("Update"), fmt::format("name: 'a/s' settings {{ expression: '{}' }}", expression));
    cluster_.advance(3s);
    EXPECT_EQ(change->outcome(), "OK");
    EXPECT_EQ(take(), at(hour)) << expression;
  }
}

TEST_F(SchedulesTest, ADueRunThatCannotFireBeforeAChangeIsCounted) {
  create_hourly();
  for (uint64_t server = 1; server <= 3; ++server) set_clock(server, 1h + 1min * server);
  const auto change = call("root", path("Update"), "name: 'a/s' settings { expression: '45 * * * *' }");
  cluster_.advance(3s);
  EXPECT_EQ(change->outcome(), "OK");
  EXPECT_EQ(take(), Tasks());
  EXPECT_EQ(skipped(), "1 MISSED");
}

TEST_F(SchedulesTest, AnUnfinishedRunCountsWhateverBecomesOfItsScheduleOrQueue) {
  // Only an open queue can be deleted with its tasks.
  call_expecting_ok("", kQueuesCreate, "name: 'a/q' settings { open: true }");
  create_hourly();
  set_clocks(1h);
  call_expecting_ok("", path("Delete"), "name: 'a/s'");
  create_hourly();
  call_expecting_ok("", "/conclave.v1.Queues/Delete", "name: 'a/q'");
  call_expecting_ok("", kQueuesCreate, "name: 'a/q' settings { open: true }");
  set_clocks(2h);
  EXPECT_EQ(skipped(), "1 OVERLAP");
  update("settings { queue: 'a/other' }");
  EXPECT_EQ(advice(), "schedule_skipped: `conclave queues a/q` shows the task of the run before.");
}

TEST_F(SchedulesTest, ADeletedQueueIsNotDeclaredAgainOverPlainKeys) {
  create_hourly();
  call_expecting_ok("", "/conclave.v1.Queues/Delete", "name: 'a/q'");
  call_expecting_ok("", kPut, "key: 'a/q/record'");
  set_clocks(1h);
  EXPECT_EQ(skipped(), "1 NO_QUEUE");
  EXPECT_EQ(reason("", path("Run"), "name: 'a/s'"), "NAME_TAKEN");
}

TEST_F(SchedulesTest, DeclaringTheSameAgainWritesNothing) {
  create_hourly("value: 'v'");
  const LogIndex before = cluster_.keyspace(server_id_).applied();
  create_hourly("value: 'v' time_zone: 'UTC'");
  EXPECT_EQ(create("", "a/s", "expression: ' @Hourly ' queue: 'a/q' value: 'v'"), "OK");
  EXPECT_EQ(create("", "a/s", "expression: '@hourly' queue: 'a/q'"), "SCHEDULE_DIFFERS");
  cluster_.advance(1min);
  EXPECT_EQ(cluster_.keyspace(server_id_).applied(), before) << "nor does an idle schedule";
}

TEST_F(SchedulesTest, AServerWithAWrongClockDoesNotDateAChange) {
  server_id_ = cluster_.follower();
  set_clock(server_id_, -5h);
  create_hourly();
  set_clocks(1h);
  EXPECT_EQ(take(), at(1));
  EXPECT_EQ(skipped(), "");
}

TEST_F(SchedulesTest, ALeaderWithAWrongClockFiresNothingAndHandsOver) {
  create_hourly();
  const uint64_t wrong = cluster_.leader();
  set_clock(wrong, 9h);
  cluster_.advance(5s);
  server_id_ = cluster_.leader();
  EXPECT_NE(server_id_, wrong);
  EXPECT_EQ(take(), Tasks());
  EXPECT_TRUE(cluster_.server(server_id_).replica->wall_clocks().far_offset_of(cluster_.clock.instant, NodeId(wrong)));
}

TEST_F(SchedulesTest, IfNoMajorityAgreesTheLeaderStaysAndLeasesGoOn) {
  create_hourly();
  const int64_t lease = cluster_.grant(60);
  const uint64_t leader = cluster_.leader();
  for (uint64_t server = 1; server <= 3; ++server) set_clock(server, 2h * server);
  cluster_.advance(30s);
  EXPECT_EQ(cluster_.leader(), leader);
  EXPECT_TRUE(cluster_.server(leader).replica->wall_clocks().is_outvoted(cluster_.clock.instant));
  EXPECT_TRUE(cluster_.keyspace().lease(LeaseId(lease)));
  EXPECT_EQ(take(), Tasks());
  EXPECT_TRUE(advice().starts_with("schedule_overdue"));
  set_clocks(1h + 1min);
  EXPECT_EQ(take(), at(1));
}

TEST_F(SchedulesTest, WithoutSchedulesAWrongClockMovesNoLeader) {
  const uint64_t leader = cluster_.leader();
  set_clock(leader, 9h);
  cluster_.advance(30s);
  EXPECT_EQ(cluster_.leader(), leader);
}

TEST_F(SchedulesTest, AResetUndoesWhatWrongClocksHaveDoneAndNothingElse) {
  create_hourly();
  set_clocks(9h);
  EXPECT_EQ(take(), at(9));
  set_clocks(9h - 30s);
  update("reset: true");
  cluster_.advance(1min);
  EXPECT_EQ(take(), Tasks());
  set_clocks(1h + 1min);
  EXPECT_EQ(advice(), "schedule_ahead: Once the clocks of all servers are right: `conclave schedule reset a/s`.");
  update("reset: true");
  EXPECT_EQ(advice(), "");
  set_clocks(2h);
  EXPECT_EQ(take(), at(2));
}

TEST_F(SchedulesTest, TasksArePutWithTheCreatorsCurrentPermission) {
  enable();
  create_hourly("", "ann");
  revoke("ann", "a");
  set_clocks(1h);
  EXPECT_EQ(skipped(), "1 NO_PERMISSION");
  EXPECT_EQ(reason("root", path("Run"), "name: 'a/s'"), "PERMISSION_DENIED");
  update("settings { value: 'new' }", "root");
  EXPECT_TRUE(advice().contains("conclave schedule set --take-over --queue=a/q a/s"));
  update("take_over: true settings { queue: 'a/q' }", "root");
  set_clocks(2h);
  EXPECT_EQ(take(), at(2));
}

TEST_F(SchedulesTest, WhoeverEditsAScheduleWithoutACreatorBecomesIt) {
  create_hourly();
  enable();
  update("settings { paused: true }", "root");
  EXPECT_EQ(schedule().creator(), "");
  update("settings { value: 'new' }", "ann");
  update("settings { paused: false }", "root");
  EXPECT_EQ(schedule().creator(), "ann");
}

TEST_F(SchedulesTest, AScheduleWithoutACreatorPutsNothingIntoAnotherNamespace) {
  ASSERT_EQ(create("", "x/s", "expression: '@hourly' queue: 'y/q'"), "OK");
  create_as_older_release("y", "y/");
  const auto described = [&] {
    return call("root", path("Describe"), "name: 'x/s'")->answer<v1::ScheduleDescription>();
  };
  EXPECT_TRUE(described().needs_creator());
  EXPECT_EQ(described().obstacle(), v1::SkippedRuns::NONE);
  enable();
  EXPECT_EQ(described().obstacle(), v1::SkippedRuns::NO_PERMISSION);
}

TEST_F(SchedulesTest, AScheduleWithoutACreatorGoesOnAndBelongsToWhoeverDeclaresIt) {
  create_hourly();
  enable();
  set_clocks(1h);
  EXPECT_EQ(take(), at(1));
  create_hourly("", "ann");
  create_hourly("", "root");
  EXPECT_EQ(schedule().creator(), "ann");
}

TEST_F(SchedulesTest, NobodyBorrowsTheCreatorsPermission) {
  enable();
  create_hourly("", "ann");
  grant("bob", "a/s");
  EXPECT_EQ(reason("bob", path("Update"), "name: 'a/s' settings { value: 'x' }"), "PERMISSION_DENIED");
  EXPECT_EQ(reason("bob", path("Run"), "name: 'a/s'"), "PERMISSION_DENIED");
  EXPECT_EQ(create("root", "b/s", "expression: '@daily' queue: 'a/q'"), "INVALID_REQUEST");
}

TEST_F(SchedulesTest, AFullQuotaSkipsRunsAndStillAllowsAPauseAndADeletion) {
  enable();
  create_hourly("", "ann");
  limit_ann("stored_bytes: 100");
  set_clocks(1h);
  EXPECT_EQ(skipped(), "1 NO_SPACE");
  EXPECT_TRUE(advice().starts_with("schedule_blocked"));
  EXPECT_EQ(create("ann", "a/t", "expression: '@daily' queue: 'a/q'"), "NO_SPACE");
  update("settings { paused: true }", "ann");
  call_expecting_ok("ann", path("Delete"), "name: 'a/s'");
}

TEST_F(SchedulesTest, ARunIsSkippedOnlyIfItsOwnTaskDoesNotFit) {
  limit_ann("stored_bytes: 25000");
  call_expecting_ok("", "/conclave.v1.Cluster/ChangeSettings", "settings { quota_bytes: 1048576 }");
  create_hourly("allow_overlap: true value: '" + std::string(10'000, 'v') + "'");
  EXPECT_EQ(outcome("", kPut, put_of("a/large", 30'000)), kNoSpace);
  EXPECT_EQ(outcome("", kPut, put_of("large", 1'100'000)), kNoSpace);
  set_clocks(1h);
  set_clocks(2h);
  EXPECT_EQ(take(), at(1));
  EXPECT_EQ(skipped(), "1 NO_SPACE");
}

TEST_F(SchedulesTest, ARunWaitsForTheWriteRateAndHoldsUpNoOtherNamespace) {
  create_hourly();
  ASSERT_EQ(create("", "b/s", "expression: '@hourly' queue: 'b/q'"), "OK");
  limit_ann("written_bytes_per_second: 1000");
  call_expecting_ok("", kPut, put_of("a/debt", 20'000));
  set_clocks(1h - 2100ms);
  cluster_.advance(110ms);
  EXPECT_EQ(cluster_.get("b/q/", "b/q0").count(), 1);
  set_clocks(2h);
  EXPECT_EQ(take(), Tasks());
  cluster_.advance(20s);
  EXPECT_EQ(take(), at(2));
  EXPECT_EQ(skipped(), "1 MISSED");
}

TEST_F(SchedulesTest, ARunWaitsForMemoryAsAClientsTaskWouldBeRefused) {
  create_hourly("value: '" + std::string(5000, 'v') + "'");
  for (int i = 0; i < 40; ++i)
    ASSERT_EQ(create("", fmt::format("b/{}", i), "expression: '@hourly' queue: 'b/q'"), "OK");
  cluster_.service(server_id_).set_memory_pressure(MemoryPressure::kCritical);
  set_clocks(1h);
  EXPECT_EQ(cluster_.get("b/q/", "b/q0").count(), 0);
  cluster_.service(server_id_).set_memory_pressure(MemoryPressure::kShort);
  cluster_.advance(2s);
  EXPECT_EQ(cluster_.get("b/q/", "b/q0").count(), 40);
  EXPECT_EQ(take(), Tasks());
  cluster_.service(server_id_).set_memory_pressure(MemoryPressure::kNone);
  cluster_.advance(1s);
  EXPECT_EQ(take(), at(1));
  EXPECT_EQ(skipped(), "");
}

TEST_F(SchedulesTest, ANamespaceLimitsItsSchedulesAndHoldsThemWhileItIsClosed) {
  limit_ann("schedules: 1");
  create_hourly();
  EXPECT_EQ(create("", "a/t", "expression: '@daily' queue: 'a/q'"), "TOO_MANY_SCHEDULES");
  EXPECT_EQ(describe("ann").usage().schedules(), 1U);
  call_expecting_ok("", kUpdate, "name: 'ann' closed: true");
  const Revision closed_at = cluster_.keyspace(server_id_).revision();
  set_clocks(2h);
  EXPECT_EQ(cluster_.keyspace(server_id_).revision(), closed_at);
  call_expecting_ok("", kUpdate, "name: 'ann' closed: false");
  EXPECT_EQ(take(), at(2));
  EXPECT_EQ(cluster_.service(server_id_).find_disagreement(), std::nullopt);
}

TEST_F(SchedulesTest, ADeletedQueueIsDeclaredAgainUnlessAPoolHasItsName) {
  create_hourly();
  call_expecting_ok("", "/conclave.v1.Queues/Delete", "name: 'a/q'");
  set_clocks(1h);
  EXPECT_EQ(take(), at(1));
  call_expecting_ok("", "/conclave.v1.Queues/Delete", "name: 'a/q'");
  call_expecting_ok("", kPoolsCreate, "name: 'a/q'");
  set_clocks(2h);
  EXPECT_EQ(skipped(), "1 NO_QUEUE");
}

TEST_F(SchedulesTest, ATeamsBurstDoesNotHoldUpAnother) {
  constexpr int kCount = 400;
  for (int i = 0; i < kCount; ++i) {
    call_expecting_ok("", path("Create"),
                      fmt::format("name: 'a/{}' settings {{ expression: '@hourly' queue: 'a/q' }}", i));
  }
  ASSERT_EQ(create("", "b/s", "expression: '@hourly' queue: 'b/q'"), "OK");
  const Revision before = cluster_.keyspace(server_id_).revision();
  set_clocks(1h);
  EXPECT_LE(cluster_.get("b/q/", "b/q0").kvs().at(0).create_revision(), before.value() + 2);
  EXPECT_EQ(std::ssize(take()), kCount);
  const auto page = call("", path("List"), "prefix: 'a/' after: 'a/97' count: 1")->answer<v1::ScheduleList>();
  EXPECT_EQ(page.last(), "a/98");
  EXPECT_TRUE(page.more());
  EXPECT_FALSE(call("", path("List"), "prefix: 'a/' after: 'a/98' count: 1")->answer<v1::ScheduleList>().more());
}

}  // namespace
}  // namespace conclave::api
