// Tests of how the planner tells a bad worker from a bad item.
#include <gtest/gtest.h>

#include "coordination/testing/planner_world.h"

namespace conclave::coordination {
namespace {

using namespace std::chrono_literals;

class PoolFailuresTest : public testing::Test, protected PlannerWorld {
 protected:
  void begin_with(size_t items, int64_t workers) {
    make(items);
    for (int64_t i = 1; i <= workers; ++i) worker(fmt::format("w{}", i), i);
    run_for(5min);
  }
  void add_broken(const std::string& name, int64_t lease) {
    broken.insert(name);
    worker(name, lease);
  }
};

TEST_F(PoolFailuresTest, AFailedItemGoesToAnotherWorkerIfOneHasRoom) {
  make("a");
  worker("w1", 1);
  settle();
  give_back("a");
  EXPECT_EQ(turn(), "+a>w1");
  worker("w2", 2);
  now += 1h;
  give_back("a");
  EXPECT_EQ(turn(), "+a>w2");
  give_back("a");
  EXPECT_EQ(turn(), "+a>w1") << "both have failed it, and this one longer ago";
}

TEST_F(PoolFailuresTest, AWorkerThatIsSetAsideServesWhatNobodyElseHasRoomFor) {
  worker("w1", 1, 5);
  add_broken("w2", 2);
  make(10);
  run_for(1h);
  EXPECT_EQ(planner.unserved()[v1::HELD_BACK], 0U);
  broken.clear();
  make("fresh");
  EXPECT_EQ(turn(), "+fresh>w2");
  run_for(1min);
  EXPECT_EQ(planner.owned(), 11U);
}

TEST_F(PoolFailuresTest, AWorkerThatIsAwayGetsNothingAndKeepsWhatItHas) {
  begin_with(4, 1);
  planner.set_worker(now, "w1", {.lease = LeaseId(1), .record_written_at = {}, .capacity = 100, .is_away = true});
  make("new");
  EXPECT_EQ(turn(), "");
  worker("w2", 2);
  EXPECT_EQ(turn(), "+new>w2");
}

TEST_F(PoolFailuresTest, AProbeLeavesAHeavyItemAlone) {
  begin_with(12, 2);
  weigh("i0000", 100);
  run_for(5min);
  const int64_t token = owners.at("i0000").token;
  add_broken("broken", 9);
  run_for(1h);
  EXPECT_EQ(set_aside(), "broken");
  EXPECT_EQ(owners.at("i0000").token, token);
}

TEST_F(PoolFailuresTest, ABrokenWorkerCostsItsShareOnceAndThenOnlyProbes) {
  begin_with(30, 2);
  add_broken("broken", 9);
  settle();
  EXPECT_EQ(set_aside(), "broken");
  EXPECT_EQ(count("w1") + count("w2"), 30U);
  EXPECT_LE(recall_count, 12U);
  recall_count = 0;
  run_for(10s + 20s + 40s - 1s);
  EXPECT_EQ(recall_count, 2U);
  run_for(24h);
  EXPECT_LE(recall_count, 2U * (6 + 24 * 6)) << "one probe in ten minutes, and a move to even out the loads";
  EXPECT_EQ(planner.owned(), 30U);

  broken.clear();
  run_for(11min);
  EXPECT_EQ(set_aside(), "");
  EXPECT_EQ(count("broken"), 10U);
}

TEST(WorkerFailuresTest, ASuccessorIsNotProbedAgainAtOnce) {
  const std::string name = "flapping";
  const Instant probed_at(200s);
  WorkerFailures failures;
  for (const int64_t lease : {1, 2, 3}) failures.on_crash(Instant(100s), {LeaseId(lease), name}, "item");
  failures.set_worker(probed_at, {LeaseId(4), name}, true);
  failures.on_probe(probed_at, LeaseId(4));
  failures.remove_worker(probed_at + 3s, LeaseId(4));
  failures.set_worker(probed_at + 3s, {LeaseId(5), name}, true);
  EXPECT_EQ(failures.next_probe_at(LeaseId(5)), probed_at + 10s);
}

TEST_F(PoolFailuresTest, ARestartOrAnOperatorClearsAWorkerAtOnce) {
  begin_with(30, 2);
  add_broken("broken", 9);
  run_for(1h);
  broken.clear();
  worker("broken", 10);
  settle();
  EXPECT_EQ(count("broken"), 10U);
  add_broken("second", 11);
  run_for(1h);
  broken.clear();
  planner.release_held_back(now, {}, {});
  settle();
  EXPECT_EQ(count("second"), 7U);
}

TEST_F(PoolFailuresTest, AWorkerThatIsSetAsideKeepsWhatItHas) {
  begin_with(20, 2);
  worker("w2", 2, 10);
  for (const char* const item : {"bad1", "bad2", "bad3"}) make(item);
  settle();
  EXPECT_EQ(set_aside(), "w1");
  EXPECT_EQ(count("w1"), 10U);
}

TEST_F(PoolFailuresTest, ItemsThatOnlyABrokenWorkerHasFailedWaitForNoBackOff) {
  make(30);
  add_broken("broken", 9);
  run_for(1h);
  EXPECT_EQ(set_aside(), "") << "a pool of one worker has no better one";
  EXPECT_EQ(planner.unserved()[v1::HELD_BACK], 30U);
  worker("w1", 1);
  settle();
  EXPECT_EQ(count("w1"), 30U);
  EXPECT_EQ(set_aside(), "broken");
}

TEST_F(PoolFailuresTest, ASecondBrokenWorkerIsKnownByTheItemsThatTheFirstHasFailed) {
  make(30);
  add_broken("b1", 8);
  run_for(1min);
  add_broken("b2", 9);
  run_for(1min);
  worker("w1", 1);
  settle();
  EXPECT_EQ(set_aside(), "b1 b2");
}

TEST_F(PoolFailuresTest, IfAllFailNobodyIsSetAsideAndAllComeBack) {
  make(30);
  for (int64_t i = 1; i <= 3; ++i) add_broken(fmt::format("w{}", i), i);
  run_for(30min);
  add_broken("w4", 4);
  run_for(30min);
  EXPECT_EQ(set_aside(), "");
  broken.clear();
  run_for(12min);
  for (const auto& [name, lease] : leases) EXPECT_NEAR(static_cast<double>(count(name)), 7.5, 0.5) << name;
}

TEST_F(PoolFailuresTest, TwoBrokenWorkersDoNotPassTheItemsOfASmallPoolToAndFro) {
  begin_with(2, 1);
  add_broken("b1", 8);
  add_broken("b2", 9);
  for (int minute = 0; minute < 5; ++minute) {
    run_for(1min);
    EXPECT_EQ(count("w1"), 2U);
  }
  EXPECT_EQ(set_aside(), "b1 b2");
}

TEST_F(PoolFailuresTest, PoisonousItemsKeepNoHealthyWorkerAside) {
  begin_with(100, 10);
  for (int i = 0; i < 5; ++i) make(fmt::format("bad{}", i));
  run_for(5min);
  recall_count = 0;
  for (int minute = 0; minute < 600; ++minute) {
    run_for(1min);
    ASSERT_EQ(set_aside(), "") << minute;
  }
  EXPECT_EQ(planner.owned(), 100U);
}

TEST_F(PoolFailuresTest, AWorkerThatCrashesAgainAndAgainIsKnownByItsName) {
  begin_with(30, 2);
  for (int64_t lease = 10; lease < 13; ++lease) {
    worker("flapping", lease);
    run_for(5s);
    EXPECT_EQ(count("flapping"), 10U) << "one crash is one failure, however many items it costs";
    expire("flapping");
    run_for(20s);
  }
  worker("flapping", 13);
  run_for(5s);
  EXPECT_EQ(set_aside(), "flapping");
  EXPECT_EQ(count("flapping"), 0U);
  run_for(2min);
  EXPECT_EQ(count("flapping"), 1U) << "a probe comes after ten rests";
}

TEST_F(PoolFailuresTest, AnOutageExcusesOnlyTheItemsThatWereRunning) {
  make(30);
  for (const int64_t lease : {1, 2}) {
    planner.set_worker(now, fmt::format("w{}", lease),
                       {.lease = LeaseId(lease), .record_written_at = {}, .capacity = 100, .outage_grace = 30s});
  }
  settle();
  planner.on_outage(now);
  now += 2s;
  for (const auto& [item, owned] : std::map(owners)) {
    if (owned.worker == "w1") give_back(item);
  }
  settle();
  EXPECT_EQ(set_aside(), "");
  broken.insert("w1");
  settle();
  EXPECT_EQ(set_aside(), "w1");
}

TEST_F(PoolFailuresTest, AWorkerThatDeletesFinishedItemsIsNotFailing) {
  begin_with(0, 2);
  for (int i = 0; i < 10; ++i) {
    make("job");
    settle();
    end("job");
    give_back("job");
  }
  EXPECT_EQ(set_aside(), "");
}

}  // namespace
}  // namespace conclave::coordination
