#include "coordination/pool/planner.h"

#include <gtest/gtest.h>

#include <fmt/format.h>

#include "base/random.h"
#include "coordination/testing/planner_world.h"

namespace conclave::coordination {
namespace {

using namespace std::chrono_literals;

using World = PlannerWorld;

TEST(PlannerTest, ItemsAreSpreadEvenlyAndStayWhereTheyAre) {
  World world;
  world.make(10);
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.why("i0000"), "NO_WORKERS");
  for (int64_t i = 1; i <= 3; ++i) world.worker(fmt::format("w{}", i), i);
  world.settle();
  EXPECT_EQ(world.count("w1"), 4U);
  EXPECT_EQ(world.count("w2"), 3U);
  EXPECT_EQ(world.count("w3"), 3U);
  EXPECT_EQ(world.why("i0000"), "SERVED");
  EXPECT_EQ(world.recall_count, 0U);
  EXPECT_EQ(world.turn(), "") << "at rest nothing is done";
}

TEST(PlannerTest, WhoComesOrGoesMovesItsShareOnly) {
  World world;
  world.make(1000);
  for (int64_t i = 1; i <= 9; ++i) world.worker(fmt::format("w{}", i), i);
  world.settle();
  world.worker("w10", 10);
  world.settle();
  EXPECT_EQ(world.count("w10"), 100U);
  EXPECT_EQ(world.recall_count, 100U);
  world.worker("w1", 1, 0);  // a capacity of zero drains the worker
  world.settle();
  EXPECT_EQ(world.count("w1"), 0U);
  EXPECT_EQ(world.recall_count, 200U);
  for (int64_t i = 2; i <= 10; ++i) EXPECT_NEAR(static_cast<double>(world.count(fmt::format("w{}", i))), 111, 1);
}

TEST(PlannerTest, WeightsAndCapacitiesHold) {
  World world;
  world.worker("small", 1, 4000, 1);
  world.worker("large", 2, 4000, 3);
  world.worker("full", 3, 5, 3);
  world.make(85);
  world.settle();
  EXPECT_EQ(world.count("small"), 20U);
  EXPECT_EQ(world.count("large"), 60U);
  EXPECT_EQ(world.count("full"), 5U);
  world.worker("large", 2, 10, 3);
  world.worker("small", 1, 30, 1);
  world.settle();
  EXPECT_EQ(world.count("large"), 10U);
  EXPECT_EQ(world.count("small"), 30U);
  EXPECT_EQ(world.planner.unserved()[v1::NO_ROOM], 40U);
}

TEST(PlannerTest, OnlySoManyAreAskedBackAtATime) {
  World world;
  world.make(1000);
  world.worker("w1", 1);
  world.settle();
  world.worker("w2", 2);
  (void)world.turn();
  EXPECT_EQ(world.planner.recalled_count(), 100U);
  (void)world.answer();
  (void)world.turn();
  EXPECT_EQ(world.planner.recalled_count(), 100U);
  EXPECT_EQ(world.count("w2"), 100U);
}

TEST(PlannerTest, ALateWorkerIsAskedForNoMoreAndGetsNewItemsLast) {
  World world;
  world.make(4);
  world.worker("w1", 1);
  world.settle();
  world.worker("w2", 2);
  const std::string first = world.turn();
  EXPECT_EQ(world.planner.recalled_count(), 2U) << first;
  world.now += 59s;
  EXPECT_EQ(world.turn(), "");
  world.now += 1s;
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.planner.recalled_count(), 2U);
  for (const char* const item : {"a", "b", "c"}) world.make(item);
  (void)world.turn();
  EXPECT_EQ(world.count("w2"), 3U);
  world.worker("w1", 1, 0);
  (void)world.turn();
  EXPECT_EQ(world.planner.recalled_count(), 4U);
  world.now += 61s;
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.planner.recalled_count(), 4U);
  EXPECT_TRUE(world.planner.summary("i0000")->is_recall_overdue);
}

TEST(PlannerTest, AKeyThatIsGoneIsAskedBackForNobody) {
  World world;
  world.make("a");
  world.worker("w1", 1);
  world.settle();
  world.end("a");
  EXPECT_EQ(world.turn(), "-a<w1>-");
  (void)world.answer();
  EXPECT_EQ(world.why("a"), "unknown");
  world.make("a");
  EXPECT_EQ(world.turn(), "+a>w1");
  world.end("a");
  world.make("a");
  EXPECT_EQ(world.turn(), "-a<w1>-") << "it is another item of that name";
  (void)world.answer();
  EXPECT_EQ(world.turn(), "+a>w1");
}

TEST(PlannerTest, ASuccessorOfTheSameNameInherits) {
  World world;
  world.make(40);
  for (int64_t i = 1; i <= 4; ++i) world.worker(fmt::format("w{}", i), i);
  world.settle();
  std::set<std::string> had;
  for (const auto& [item, owned] : world.owners) {
    if (owned.worker == "w1") had.insert(item);
  }
  world.worker("w1", 11);
  world.settle();
  EXPECT_EQ(world.recall_count, had.size());
  for (const std::string& item : had) EXPECT_EQ(world.owners.at(item).lease, 11);
}

TEST(PlannerTest, AfterAnExpiryAnItemIsDelayedAndKept) {
  World world({.delay = 5s, .rejoin_window = 20s});
  world.make(2);
  world.worker("w1", 1);
  world.settle();
  world.now += 5min;
  world.expire("w1");
  world.worker("w2", 2);
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.why("i0000"), "DELAYED");
  EXPECT_EQ(world.planner.next_deadline(), world.now + 5s);
  world.now += 5s;
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.why("i0000"), "KEPT");
  world.worker("w1", 11);
  (void)world.turn();
  EXPECT_EQ(world.count("w1"), 2U);
  world.now += 5min;
  world.settle();
  world.expire("w1");
  world.now += 20s;
  (void)world.turn();
  EXPECT_EQ(world.count("w2"), 2U) << "nobody came";
}

TEST(PlannerTest, ADelayHoldsForAnItemThatIsLostAsSoonAsItIsGiven) {
  World world({.delay = 2s});
  world.worker("a", 1);
  world.make("i1");
  ASSERT_EQ(world.planner.take_steps(world.now, 1).size(), 1U);
  world.worker("b", 2);
  // The grant and the expiry are applied in the same turn, so the planner sees the item only after both.
  world.planner.remove_worker(world.now, "a");
  world.refresh_item("i1", Planner::Cause::kExpired);
  EXPECT_EQ(world.turn(), "");
  world.now += 1900ms;
  EXPECT_EQ(world.turn(), "");
  world.now += 100ms;
  EXPECT_EQ(world.turn(), "+i1>b");
}

TEST(PlannerTest, ADelayHoldsForAnItemThatIsMadeAnew) {
  World world({.delay = 5s});
  world.make("a");
  world.worker("w1", 1);
  world.settle();
  world.now += 5min;
  world.expire("w1");
  world.worker("w2", 2);
  world.end("a");
  EXPECT_EQ(world.planner.unserved(), Planner::UnservedCounts{}) << "there is none";
  world.make("a");
  EXPECT_EQ(world.turn(), "");
  world.now += 5s;
  EXPECT_EQ(world.turn(), "+a>w2");
  world.expire("w2");
  world.end("a");
  world.now += 5s;
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.planner.items(), 0U);
}

TEST(PlannerTest, AnItemThatEndsItsWorkersIsHeldBack) {
  World world;
  world.make("poison");
  for (int64_t i = 1; i <= 3; ++i) {
    const std::string name = fmt::format("w{}", i);
    world.worker(name, i);
    EXPECT_EQ(world.turn(), "+poison>" + name);
    world.now += 59s;
    world.expire(name);
  }
  world.worker("w4", 4);
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.why("poison"), "HELD_BACK");
  world.now += 10s;
  EXPECT_EQ(world.turn(), "+poison>w4");
  // A voluntary release soon after the grant also counts as a loss.
  world.owners.erase("poison");
  world.refresh_item("poison");
  EXPECT_EQ(world.turn(), "");
  world.now += 10s;
  EXPECT_EQ(world.turn(), "");
  world.now += 10s;
  EXPECT_EQ(world.turn(), "+poison>w4");
  world.now += 61s;
  world.expire("w4");
  world.worker("w5", 5);
  EXPECT_EQ(world.turn(), "+poison>w5") << "it was well for long";
}

TEST(PlannerTest, ARestartAfterALongRunEndsARowOfLosses) {
  World world;
  world.make("a");
  const auto grant = [&](const std::string& name, int64_t lease) {
    world.worker(name, lease);
    return world.turn();
  };
  for (const int64_t lease : {1, 2}) {
    EXPECT_EQ(grant("w", lease), "+a>w");
    world.expire("w");
  }
  EXPECT_EQ(grant("w", 3), "+a>w");
  world.now += 61s;
  world.owners.erase("a");
  world.planner.remove_worker(world.now, "w");
  world.planner.set_item(world.now, "a", Revision(world.created.at("a")), std::nullopt, Planner::Cause::kOrdinaryChange,
                         Planner::Loss{.at = world.now, .worker = "w", .kept_for = 10s, .lease = LeaseId(3)});
  EXPECT_EQ(grant("w", 4), "+a>w");
  world.expire("w");
  EXPECT_EQ(grant("w", 5), "+a>w");
}

TEST(PlannerTest, TheWaitForARestartDoesNotBeginAtAnEarlierLoss) {
  const Instant began(100s);
  for (const bool was_lost : {false, true}) {
    Planner planner({.delay = 30s});
    planner.finish_loading(began);
    if (was_lost) planner.set_item(began, "a", Revision(2), std::nullopt, Planner::Cause::kExpired);
    planner.set_item(began + 20s, "a", Revision(2), std::nullopt, Planner::Cause::kOrdinaryChange,
                     Planner::Loss{.at = began + 20s, .worker = "w", .kept_for = 10s, .lease = LeaseId(3)});
    EXPECT_EQ(planner.next_deadline(), began + 30s) << was_lost;
    planner.set_item(began + 30s, "a", Revision(2),
                     Planner::Owner{.token = Revision(3), .lease = LeaseId(3), .worker = "w"},
                     Planner::Cause::kOrdinaryChange);
    planner.set_item(began + 40s, "a", Revision(2), std::nullopt, Planner::Cause::kOrdinaryChange,
                     Planner::Loss{.at = began + 40s, .worker = "w", .kept_for = 10s, .lease = LeaseId(3)});
    EXPECT_EQ(planner.next_deadline(), began + 50s) << "the same session has returned it again";
  }
}

TEST(PlannerTest, ATimerThatWasHeldUpDoesNotBeginADelayAgain) {
  const Instant lost_at(100s);
  Planner planner({.delay = 30s});
  planner.finish_loading(Instant());
  planner.set_item(lost_at, "a", Revision(2), std::nullopt, Planner::Cause::kExpired);
  const auto why = [&planner] { return planner.summary("a").value_or(Planner::Summary()).why; };
  ASSERT_EQ(why(), v1::DELAYED);
  // The timer is committed after a stall, and written again when it starts.
  for (const Instant now : {lost_at + 40s, lost_at + 41s}) {
    planner.set_item(now, "a", Revision(2), std::nullopt, Planner::Cause::kOrdinaryChange,
                     Planner::Loss{.at = now - 1s, .worker = "w"});
    EXPECT_EQ(why(), v1::NO_WORKERS);
  }
}

TEST(PlannerTest, APoolThatEndsHasItsItemsBack) {
  World world;
  world.make(3);
  world.worker("w1", 1);
  world.settle();
  world.planner.set_settings(Instant(), {.is_being_deleted = true});
  EXPECT_FALSE(world.turn().empty());
  (void)world.answer();
  EXPECT_EQ(world.turn(), "");
  EXPECT_EQ(world.planner.owned(), 0U);
}

TEST(PlannerTest, ItemsBeyondTheMostAreLeftOut) {
  World world({.items_max = 2});
  world.make(3);
  EXPECT_EQ(world.planner.items(), 2U);
  EXPECT_EQ(world.planner.ignored_items(), 1U);
  EXPECT_FALSE(world.planner.take_ignored_item());
  const std::string first = world.created.begin()->first;
  world.created.erase(first);
  world.refresh_item(first);
  world.refresh_item(world.planner.take_ignored_item().value());
  EXPECT_EQ(world.planner.items(), 2U);
  EXPECT_EQ(world.planner.ignored_items(), 0U);
}

TEST(PlannerTest, TheItemsBesideOneThatEndsItsWorkerAreCleared) {
  World world;
  world.make(20);
  world.make("poison");
  int64_t lease = 1;
  world.worker("w", lease);
  for (int second = 0; second < 3600; ++second) {
    world.now += 1s;
    (void)world.turn();
    if (!world.owners.contains("poison")) continue;
    world.expire("w");
    world.worker("w", ++lease);
  }
  (void)world.turn();
  EXPECT_EQ(world.why("poison"), "HELD_BACK");
  EXPECT_EQ(world.planner.owned(), 20U);
}

// After any sequence of events, the planner assigns all items evenly and then stops producing steps.
TEST(PlannerTest, ComesToRestAfterAnything) {
  for (uint64_t seed = 1; seed <= 200; ++seed) {
    Random random(seed);
    World world({.delay = random.coin() ? 0s : 2s, .rejoin_window = random.coin() ? 0s : 5s});
    int64_t lease = 0;
    for (int i = 0; i < 300; ++i) {
      const std::string worker = fmt::format("w{}", random.below(6));
      const std::string item = fmt::format("i{}", random.below(60));
      switch (random.below(10)) {
        case 0:
        case 1:
          world.worker(worker, ++lease, random.coin() ? 4000 : static_cast<uint32_t>(random.below(20)),
                       1 + static_cast<uint32_t>(random.below(3)));
          break;
        case 2:
          if (world.leases.contains(worker)) world.expire(worker);
          break;
        case 3:
        case 4:
        case 5:
          world.make(item);
          break;
        case 6:
          world.end(item);
          break;
        case 7:
          (void)world.answer();
          break;
        case 8:
          world.now += random.between(1s, Duration(90s));
          break;
        default:
          (void)world.turn(1 + random.below(20));
      }
    }
    world.worker("last", ++lease);
    for (int i = 0; i < 40; ++i) {
      world.settle();
      world.now += 1min;
    }
    world.settle();
    ASSERT_EQ(world.turn(), "") << seed;
    ASSERT_EQ(world.owners.size(), world.created.size()) << seed;
    size_t owned_items = 0;
    world.planner.for_each_worker([&](const Planner::Worker& each) {
      owned_items += each.owned_items;
      ASSERT_LE(each.owned_items, each.capacity) << seed;
      ASSERT_EQ(each.outgoing_items + each.incoming_items, 0U) << seed;
      world.planner.for_each_worker([&](const Planner::Worker& other) {
        if (!each.is_registered || !other.is_registered || other.owned_items >= other.capacity) return;
        ASSERT_LE(uint64_t{each.owned_items} * other.weight, (uint64_t{other.owned_items} + 1) * each.weight) << seed;
      });
    });
    ASSERT_EQ(owned_items, world.created.size()) << seed;
  }
}

TEST(PlannerCost, AReturnFreesOnlyItsOwnItemsAndWaitsEndInSlices) {
  PlannerWorld world({.rejoin_window = std::chrono::minutes(1)});
  world.worker("few", 1, 10);
  world.worker("many", 2);
  world.make(3010);
  world.settle();
  world.expire("few");
  world.expire("many");
  world.worker("few", 3, 10);
  EXPECT_FALSE(world.planner.keeps_items_for("few"));
  EXPECT_EQ(world.planner.unserved()[v1::KEPT], 3000U);
  world.now += std::chrono::minutes(2);
  (void)world.turn();
  EXPECT_GT(world.planner.unserved()[v1::KEPT], 1500U);
  world.run_for({});
  EXPECT_FALSE(world.planner.keeps_items_for("many"));
}

}  // namespace
}  // namespace conclave::coordination
