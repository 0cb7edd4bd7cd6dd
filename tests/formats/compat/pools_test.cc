// The keys and records of pools, as frozen with feature levels 3 and 9.
#include <gtest/gtest.h>

#include "coordination/work/balance_records.h"
#include "coordination/work/declaration.h"
#include "coordination/work/failure_streak.h"
#include "coordination/work/pool_records.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

const std::string kPools = "3/pools.txt";

v1::PoolSettings settings_of(uint32_t delay_ms, uint32_t rejoin_ms, bool ends) {
  v1::PoolSettings settings;
  settings.set_delay_ms(delay_ms);
  settings.set_rejoin_ms(rejoin_ms);
  settings.set_ends(ends);
  return settings;
}

TEST(Pools, AreWrittenAsTheyWere) {
  expect_golden_text(kPools, "Keys, values and records of pools: docs/internals/coordination.md",
                     {{"pool-key", coordination::pool_key("orders")},
                      {"owner-key", coordination::ownership_key("orders", "17")},
                      {"worker-key", coordination::worker_record_key("orders", "w1")},
                      {"owner", coordination::encode_owner("w1", {})},
                      {"owner-asked", coordination::encode_owner("w1", "w2")},
                      {"owner-asked-for-nobody", coordination::encode_owner("w1", coordination::kNoNextOwner)},
                      {"settings", coordination::encode(v1::PoolSettings())},
                      {"settings-all", coordination::encode(settings_of(1000, 2000, true))},
                      {"worker", coordination::encode(coordination::WorkerRecord())},
                      {"worker-drained", coordination::encode(coordination::WorkerRecord{
                                             .capacity = 8, .weight = 3, .is_drained = true})}});
}

TEST(Pools, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kPools);
  coordination::WorkerRecord record;
  ASSERT_TRUE(coordination::decode(golden.at("worker-drained"), record));
  EXPECT_EQ(record, (coordination::WorkerRecord{.capacity = 8, .weight = 3, .is_drained = true}));
  ASSERT_TRUE(coordination::decode(golden.at("worker"), record));
  EXPECT_EQ(record, coordination::WorkerRecord());
  std::string later = golden.at("worker");
  later[0] = 2;
  EXPECT_FALSE(coordination::decode(later, record)) << "of a later version";
  const coordination::OwnerValue owner = coordination::owner_value_of(golden.at("owner-asked"));
  EXPECT_EQ(owner.worker, "w1");
  EXPECT_EQ(owner.next, "w2");
}

const std::string kBalance = "9/pools.txt";
const coordination::WeightRecord kWeight{.weight = 1'000'000, .created = Revision(300)};
const coordination::BalanceRecord kPace{.moves_per_minute = 600};
const coordination::FailureStreak kStreak{.count = 5, .last = "17"};

TEST(Pools, WeightsDrainsAndStreaksAreWrittenAsTheyWere) {
  expect_golden_text(
      kBalance, "Records of weights, paces, drains and failing workers: docs/internals/coordination.md",
      {{"weight-key", coordination::weight_record_key("orders", "17")},
       {"weight", encode(kWeight)},
       {"balance-key", coordination::balance_record_key("orders")},
       {"balance", encode(kPace)},
       {"drain-key", coordination::part_record_key(coordination::kDrainMarkPrefix, "orders", "w1")},
       {"drain-timer-key", coordination::part_record_key(coordination::kDrainTimerPrefix, "orders", "w1")},
       {"failing-key", coordination::failing_record_key({.name = "orders", .lease = LeaseId(0x7e57)})},
       {"failing", encode(kStreak)}});
}

TEST(Pools, WeightsAndStreaksThatWereWrittenAreRead) {
  const auto golden = read_golden_text(kBalance);
  const auto expect_read = [&]<class Record>(const char* name, const Record& expected) {
    Record record;
    std::string bytes = golden.at(name);
    EXPECT_TRUE(decode(bytes, record) && record == expected) << name;
    bytes[0] = 2;
    EXPECT_FALSE(decode(bytes, record)) << name << " of a later version";
  };
  expect_read("weight", kWeight);
  expect_read("balance", kPace);
  expect_read("failing", kStreak);
}

TEST(Pools, AnOfferAndAWorkerThatPreparesAreWrittenAndReadAsTheyWere) {
  const std::string file = "13/pools.txt";
  const coordination::OfferRecord offer{.token = Revision(300), .worker = "w2"};
  const coordination::WorkerRecord worker{.capacity = 100, .weight = 2, .prepares = true};
  expect_golden_text(file, "The records of an offer and of a worker that prepares: docs/internals/coordination.md",
                     {{"offer-key", coordination::offer_record_key("orders", "17")},
                      {"offer", encode(offer)},
                      {"worker", encode(worker)}});
  coordination::OfferRecord read_offer;
  EXPECT_TRUE(decode(read_golden_text(file).at("offer"), read_offer) && read_offer == offer);
  coordination::WorkerRecord read_worker;
  EXPECT_TRUE(decode(read_golden_text(file).at("worker"), read_worker) && read_worker == worker);
}

TEST(Pools, ADeclarationIsWrittenAndReadAsItWas) {
  v1::UpdatePool settings;
  settings.set_rejoin_ms(30'000);
  const coordination::Declaration declaration{.session = SessionId(0x7e57), .settings = settings.SerializeAsString()};
  expect_golden_text(
      "11/pools.txt", "The record of a service's declaration: docs/internals/coordination.md",
      {{"declared-key", coordination::declared_record_key("orders")}, {"declared", encode(declaration)}});
  coordination::Declaration read;
  EXPECT_TRUE(decode(read_golden_text("11/pools.txt").at("declared"), read) && read == declaration);
}

}  // namespace
}  // namespace conclave::compat
