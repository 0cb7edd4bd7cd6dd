// Tests of pools through the API, for workers and for operators.
#include "api/testing/sessions.h"
#include "conclave/v1/pool.pb.h"
#include "etcd/rpc.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::FakeCall;
using testing::UnaryClient;

class PoolsTest : public ::testing::Test {
 protected:
  PoolsTest() {
    cluster_.elect();
    cluster_.advance(1s);  // lets the cluster reach its feature level
    EXPECT_EQ(calls_.open(), "OK");
  }
  std::unique_ptr<FakeCall> create(const std::string& name, uint32_t delay_ms = 0) {
    v1::CreatePool request;
    request.set_name(name);
    if (delay_ms > 0) request.mutable_settings()->set_delay_ms(delay_ms);
    return cluster_.call("/conclave.v1.Pools/Create", request);
  }
  std::string serve(UnaryClient& calls, const std::string& worker, std::optional<uint32_t> capacity = {}) {
    v1::ServeRequest request;
    request.mutable_serve()->set_pool("orders");
    request.mutable_serve()->set_worker(worker);
    if (capacity) request.mutable_serve()->set_capacity(*capacity);
    return calls.send_operation("Pools/Serve", request)->outcome();
  }
  std::string give_back(UnaryClient& calls, const std::string& item, int64_t token) {
    v1::GiveBackRequest request;
    request.mutable_give_back()->set_pool("orders");
    request.mutable_give_back()->set_item(item);
    request.mutable_give_back()->set_token(token);
    return calls.send_operation("Pools/GiveBack", request)->outcome();
  }
  v1::PoolDescription describe() {
    v1::DescribePool request;
    request.set_name("orders");
    return cluster_.call("/conclave.v1.Pools/Describe", request)->answer<v1::PoolDescription>();
  }
  v1::ItemList items(bool unsettled = false, const std::string& after = "", uint32_t count = 0) {
    v1::ListItems request;
    request.set_pool("orders");
    request.set_after(after);
    request.set_count(count);
    request.set_unsettled(unsettled);
    return cluster_.call("/conclave.v1.Pools/Items", request)->answer<v1::ItemList>();
  }
  std::string move(const std::string& item, const std::string& to) {
    v1::MoveItem request;
    request.set_pool("orders");
    request.set_item(item);
    request.set_to(to);
    return cluster_.call("/conclave.v1.Pools/Move", request)->outcome();
  }

  std::string tune(const std::map<std::string, uint32_t>& weights, std::optional<uint32_t> pace = {}) {
    v1::TunePool request;
    request.set_pool("orders");
    for (const auto& [item, weight] : weights) {
      v1::ItemWeight& added = *request.add_weights();
      added.set_item(item);
      added.set_weight(weight);
    }
    if (pace) request.set_moves_per_minute(*pace);
    return cluster_.call("/conclave.v1.Pools/Tune", request)->outcome();
  }
  bool has_record(std::string_view prefix) {
    const auto& records = cluster_.keyspace().tables().records();
    return std::ranges::any_of(records, [&](const auto& record) { return record.first.starts_with(prefix); });
  }

  Cluster cluster_;
  UnaryClient calls_{cluster_, 7};
  UnaryClient other_client_{cluster_, 8};
};

TEST_F(PoolsTest, ItemsAreServedAndDescribed) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  EXPECT_TRUE(create("orders")->answer<v1::PoolCreated>().existed());
  EXPECT_TRUE(create("orders", 1000)->outcome().find("POOL_DIFFERS") != std::string::npos);
  for (int i = 0; i < 3; ++i) cluster_.put(fmt::format("orders/{}", i), "x");
  cluster_.put("orders/deeper/key", "no item");
  const v1::PoolDescription idle = describe();
  ASSERT_EQ(idle.unserved_size(), 1);
  EXPECT_EQ(idle.unserved(0).why(), v1::NO_WORKERS);
  EXPECT_EQ(idle.unserved(0).items(), 3);
  EXPECT_EQ(items(true).items_size(), 3);

  EXPECT_EQ(serve(calls_, "w1", 2), "OK");
  cluster_.settle();
  const v1::PoolDescription busy = describe();
  ASSERT_EQ(busy.workers_size(), 1);
  EXPECT_EQ(busy.workers(0).items(), 2);
  EXPECT_EQ(busy.workers(0).capacity(), 2U);
  const v1::ItemList left = items(true);
  ASSERT_EQ(left.items_size(), 1);
  EXPECT_EQ(left.items(0).why(), v1::NO_ROOM);
  const v1::ItemList first = items(false, "", 1);
  EXPECT_TRUE(first.more());
  EXPECT_EQ(first.items(0).item(), "0");
  EXPECT_EQ(items(false, "0").items_size(), 2);
}

TEST_F(PoolsTest, OperatorsMoveDrainAndDelete) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  cluster_.put("orders/a", "");
  EXPECT_EQ(serve(calls_, "w1"), "OK");
  EXPECT_EQ(other_client_.open(), "OK");
  EXPECT_EQ(serve(other_client_, "w2"), "OK");
  cluster_.settle();
  EXPECT_TRUE(move("a", "w3").find("NO_WORKER") != std::string::npos);
  EXPECT_TRUE(move("b", "w2").find("NOT_OWNED") != std::string::npos);
  EXPECT_EQ(move("a", "w2"), "OK");
  const v1::ItemList moving = items(true);
  ASSERT_EQ(moving.items_size(), 1);
  EXPECT_EQ(moving.items(0).worker(), "w1");
  EXPECT_EQ(moving.items(0).next(), "w2");
  EXPECT_EQ(give_back(calls_, "a", moving.items(0).token()), "OK");
  cluster_.settle();
  EXPECT_EQ(items().items(0).worker(), "w2");

  v1::DrainWorker drain;
  drain.set_pool("orders");
  drain.set_worker("w2");
  EXPECT_EQ(cluster_.call("/conclave.v1.Pools/Drain", drain)->answer<v1::WorkerDrained>().items(), 1);
  cluster_.settle();
  EXPECT_EQ(items().items(0).next(), "w1");
  EXPECT_TRUE(describe().workers(1).is_drained());

  v1::DeletePool end;
  end.set_name("orders");
  EXPECT_EQ(cluster_.call("/conclave.v1.Pools/Delete", end)->outcome(), "OK");
  EXPECT_TRUE(create("orders")->outcome().find("POOL_DIFFERS") != std::string::npos);
  EXPECT_EQ(give_back(other_client_, "a", items().items(0).token()), "OK");
  cluster_.settle();
  v1::DescribePool gone;
  gone.set_name("orders");
  EXPECT_TRUE(cluster_.call("/conclave.v1.Pools/Describe", gone)->outcome().find("NO_POOL") != std::string::npos);
  EXPECT_TRUE(cluster_.call("/conclave.v1.Pools/Delete", end)->outcome().find("NO_POOL") != std::string::npos);
}

TEST_F(PoolsTest, AMoveThatCannotBeMadeIsRefusedWithItsCause) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  EXPECT_EQ(serve(calls_, "w1"), "OK");
  for (const char* const item : {"a", "b"}) cluster_.put(fmt::format("orders/{}", item), "");
  EXPECT_EQ(tune({}, 1), "OK");
  EXPECT_EQ(other_client_.open(), "OK");
  EXPECT_EQ(serve(other_client_, "w2", 0), "OK");
  EXPECT_TRUE(move("a", "w2").contains("WORKER_HAS_NO_ROOM: the worker w2 of orders has a capacity of 0"))
      << move("a", "w2");
  EXPECT_EQ(serve(other_client_, "w2", 1), "OK");
  EXPECT_EQ(move("a", "w2"), "OK");
  EXPECT_EQ(move("a", "w2"), "OK") << "the room is this item's";
  EXPECT_TRUE(move("b", "w2").contains("is full")) << "an item that is on its way takes room";
  v1::DrainWorker drain;
  drain.set_pool("orders");
  drain.set_worker("w2");
  EXPECT_EQ(cluster_.call("/conclave.v1.Pools/Drain", drain)->outcome(), "OK");
  EXPECT_TRUE(move("b", "w2").contains("is drained"));
  EXPECT_EQ(items().items(1).next(), "") << "a refused move stops nothing";
}

TEST_F(PoolsTest, WeightsAndThePaceEndWithTheirItemAndPool) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  for (const char* const item : {"a", "b"}) cluster_.put(fmt::format("orders/{}", item), "");
  EXPECT_EQ(serve(calls_, "w1"), "OK");
  EXPECT_TRUE(tune({{"a", 5}, {"missing", 2}}).contains("NO_ITEM"));
  EXPECT_TRUE(tune({{"a", 0}}).contains("INVALID_REQUEST"));
  EXPECT_TRUE(tune({{"a", 1'000'001}}).contains("INVALID_REQUEST"));
  EXPECT_TRUE(tune({}, 100'001).contains("INVALID_REQUEST"));
  EXPECT_EQ(describe().weighted_items(), 0);
  EXPECT_EQ(tune({{"a", 5}, {"b", 7}}, 30), "OK");
  EXPECT_TRUE(create("orders")->answer<v1::PoolCreated>().existed()) << "a program may declare the pool again";
  cluster_.put("orders/a", "a checkpoint");
  cluster_.settle();
  EXPECT_EQ(describe().workers(0).load(), 12);
  EXPECT_EQ(describe().moves_per_minute(), 30U);

  etcdserverpb::DeleteRangeRequest erase;
  erase.set_key("orders/a");
  EXPECT_EQ(cluster_.call("/etcdserverpb.KV/DeleteRange", erase)->outcome(), "OK");
  cluster_.put("orders/a", "");
  cluster_.settle();
  EXPECT_EQ(items().items(0).weight(), 0U) << "it is another item of that name";
  EXPECT_FALSE(has_record(std::string("weight/orders\0a", 15)));
  EXPECT_EQ(items().items(1).weight(), 7U);

  v1::DeletePool end;
  end.set_name("orders");
  EXPECT_EQ(cluster_.call("/conclave.v1.Pools/Delete", end)->outcome(), "OK");
  EXPECT_TRUE(tune({{"a", 2}}).contains("NO_POOL"));
  const v1::ItemList owned = items();
  for (const v1::PoolItem& item : owned.items()) EXPECT_EQ(give_back(calls_, item.item(), item.token()), "OK");
  cluster_.settle();
  EXPECT_FALSE(has_record("weight/") || has_record("balance/"));
}

TEST_F(PoolsTest, AtMostAThousandItemsHaveAWeight) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  std::map<std::string, uint32_t> weights;
  for (int i = 0; i <= 1001; ++i) cluster_.put(fmt::format("orders/{}", i), "");
  for (int i = 0; i < 1000; ++i) weights[std::to_string(i)] = 2;
  EXPECT_EQ(tune(weights), "OK");
  EXPECT_TRUE(tune({{"1000", 2}}).contains("TOO_MANY_WEIGHTS"));
  EXPECT_EQ(tune({{"0", 9}}), "OK");
  EXPECT_EQ(tune({{"1", 1}, {"1000", 2}}), "OK");
  cluster_.settle();
  EXPECT_EQ(describe().weighted_items(), 1000);
}

TEST_F(PoolsTest, WhatNobodyServesIsCounted) {
  EXPECT_EQ(create("orders")->outcome(), "OK");
  cluster_.put("orders/a", "");
  cluster_.settle();
  std::string metrics;
  cluster_.service().on_http({.method = "GET", .target = "/metrics"},
                             [&](net::HttpResponse response) { metrics = std::move(response.body); });
  EXPECT_NE(metrics.find("conclave_pool_items_unserved{pool=\"orders\",reason=\"no_workers\"} 1\n"), std::string::npos)
      << metrics.substr(0, 2000);
  EXPECT_NE(metrics.find("conclave_pool_items{pool=\"orders\"} 1\n"), std::string::npos);
}

TEST_F(PoolsTest, BadRequestsAreRefused) {
  EXPECT_TRUE(create("orders/")->outcome().find("INVALID_NAME") != std::string::npos);
  EXPECT_TRUE(create("orders", 60'001)->outcome().find("INVALID_REQUEST") != std::string::npos);
  EXPECT_TRUE(serve(calls_, "w").find("NO_POOL") != std::string::npos);
}

}  // namespace
}  // namespace conclave::api
