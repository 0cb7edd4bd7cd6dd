// Tests of the planner's budgets, weights and pace.
#include <gtest/gtest.h>

#include "base/random.h"
#include "coordination/testing/planner_world.h"

namespace conclave::coordination {
namespace {

using namespace std::chrono_literals;

void fill(PlannerWorld& world, size_t items, int64_t workers) {
  world.make(items);
  for (int64_t i = 1; i <= workers; ++i) world.worker(fmt::format("w{}", i), i);
  world.settle();
}

TEST(PoolBalance, AWorkerThatEndsIsAskedForAllItemsAtOnce) {
  for (const std::string how : {"capacity", "leaving", "replaced"}) {
    PlannerWorld world;
    fill(world, 400, 2);
    if (how == "capacity") world.worker("w1", 1, 0);
    if (how == "leaving") world.planner.remove_worker(world.now, "w1");
    if (how == "replaced") world.worker("w1", 11);
    (void)world.turn();
    EXPECT_EQ(world.planner.recalled_count(), 200U) << how;
  }
}

TEST(PoolBalance, EachDrainHasABudgetOfItsOwn) {
  PlannerWorld world;
  fill(world, 300, 3);
  world.stuck.insert("w1");
  world.drain("w1");
  world.run_for(61s);
  EXPECT_EQ(world.planner.recalled_count(), 30U);
  const WorkerTroubles late = world.planner.late_workers(world.now);
  ASSERT_EQ(late.size(), 1U);
  EXPECT_EQ(late.front().worker(), "w1");
  EXPECT_EQ(late.front().count(), 30);
  world.drain("w2");
  (void)world.turn();
  EXPECT_EQ(world.planner.recalled_count(), 60U);
  world.settle();
  EXPECT_EQ(world.count("w2"), 0U);
}

TEST(PoolBalance, AStuckWorkerHoldsUpNoOtherAndMakesNoItemMoveTwice) {
  PlannerWorld world;
  fill(world, 300, 2);
  world.stuck.insert("w1");
  world.worker("w3", 3);
  world.settle();
  EXPECT_EQ(world.count("w2"), 100U);
  world.stuck.clear();
  world.settle();
  EXPECT_EQ(world.count("w3"), 100U);
  EXPECT_EQ(world.recall_count, 100U);
}

TEST(PoolBalance, ANewWorkerGetsItsShareBesideADrainThatIsStuck) {
  PlannerWorld world;
  fill(world, 300, 3);
  world.stuck.insert("w1");
  world.drain("w1");
  world.worker("w4", 4);
  world.settle();
  EXPECT_GE(world.count("w4"), 46U);
  world.run_for(61s);
  EXPECT_EQ(world.count("w4"), 66U) << "the promised items count no more";
}

TEST(PoolBalance, UnansweredRecallsReserveNoRoomAgainstFreeItems) {
  PlannerWorld world;
  fill(world, 10, 1);
  world.stuck.insert("w1");
  world.worker("w2", 2, 5);
  world.drain("w1");
  world.settle();
  for (int i = 0; i < 6; ++i) world.make(fmt::format("new{}", i));
  world.settle();
  EXPECT_EQ(world.count("w2"), 5U);
  world.stuck.clear();
  world.settle();
  EXPECT_EQ(world.count("w2"), 5U) << "the capacity holds when the promised items arrive";
}

TEST(PoolBalance, ThePaceDelaysOnlyRebalancing) {
  PlannerWorld world({.moves_per_minute = 6});
  fill(world, 100, 1);
  EXPECT_EQ(world.count("w1"), 100U);
  world.worker("w2", 2);
  world.run_for(3min - 1s);
  EXPECT_EQ(world.count("w2"), 18U);
  world.drain("w1");
  world.settle();
  EXPECT_EQ(world.count("w2"), 100U);
  world.worker("w3", 3);
  world.worker("w2", 2, 0);
  world.settle();
  EXPECT_EQ(world.count("w3"), 100U);
}

TEST(PoolBalance, TwoHeavyItemsOnOneWorkerCostOneMove) {
  PlannerWorld world;
  fill(world, 200, 2);
  int left = 2;
  for (const auto& [item, owned] : std::map(world.owners)) {
    if (owned.worker == "w1" && left-- > 0) world.weigh(item, 1000);
  }
  world.settle();
  EXPECT_LE(world.recall_count, 2U);
}

TEST(PoolBalance, WeightsWithAHeavyTailComeToRest) {
  for (uint64_t seed = 1; seed <= 300; ++seed) {
    Random random(seed);
    PlannerWorld world;
    const bool are_workers_equal = random.coin();
    int64_t lease = 0;
    const auto add_worker = [&] {
      ++lease;
      world.worker(fmt::format("w{}", lease), lease, 4000,
                   are_workers_equal ? 1 : 1 + static_cast<uint32_t>(random.below(9)));
    };
    world.make(10 + random.below(200));
    for (int round = 0; round < 6; ++round) {
      add_worker();
      for (const auto& [item, revision] : world.created) {
        if (random.chance(1, 4)) world.weigh(item, static_cast<uint32_t>(1 + 100'000 / (1 + random.below(100'000))));
      }
      random.coin() ? world.settle() : (void)world.turn(1 + random.below(20));
    }
    world.settle();
    ASSERT_EQ(world.owners.size(), world.created.size()) << seed;
    if (!are_workers_equal) continue;
    std::map<std::string, uint64_t> loads;
    std::map<std::string, uint64_t> heaviest;
    for (const auto& [name, its_lease] : world.leases) loads[name] = 0;
    for (const auto& [item, owned] : world.owners) {
      const uint64_t weight = world.weights.contains(item) ? world.weights.at(item) : 1;
      loads[owned.worker] += weight;
      heaviest[owned.worker] = std::max(heaviest[owned.worker], weight);
    }
    for (const auto& [higher, load] : loads) {
      for (const auto& [lower, other] : loads) ASSERT_LE(load, other + heaviest[higher]) << seed;
    }
  }
}

}  // namespace
}  // namespace conclave::coordination
