// Tests pool workers and routers against a real server.
#include <gtest/gtest.h>

#include <map>
#include <thread>

#include "client/testing/recorder.h"
#include "conclave/client.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

class PoolOnAServerTest : public testing::Test {
 protected:
  static void SetUpTestSuite() { server_ = std::make_unique<RealServer>(); }
  static void TearDownTestSuite() { server_.reset(); }
  // Records the worker's callbacks as "+a" (assigned), "?a" (wanted) and "!a" (lost).
  WorkerOptions options(const std::string& name, Recorder<std::string>& told) {
    return {.name = name,
            .address = "at " + name,
            .ttl = 60s,
            .assigned = [&told](const WorkItem& item) { told.add("+" + item.name); },
            .wanted =
                [&told](const WorkItem& item) {
                  told.add("?" + item.name);
                  return true;
                },
            .lost = [&told](const WorkItem& item) { told.add("!" + item.name); }};
  }

  const std::string pool = testing::UnitTest::GetInstance()->current_test_info()->name();
  Client client = std::move(*Client::open({.endpoints = server_->endpoint(), .request_timeout = 20s}));

 private:
  static inline std::unique_ptr<RealServer> server_;
};

TEST_F(PoolOnAServerTest, ItemsAreAssignedHandedOverAndRouted) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 2}));
  EXPECT_FALSE(*client.create_pool(pool, {.shards = 2})) << "it was there";
  Recorder<std::string> first;
  auto worker = client.serve(pool, options("w1", first));
  ASSERT_TRUE(worker) << worker.error().message;
  EXPECT_TRUE(first.wait_for("+0"));
  EXPECT_TRUE(first.wait_for("+1"));
  ASSERT_TRUE(worker->token_of("0"));
  EXPECT_FALSE(worker->token_of("2"));

  const Router router = client.route(pool);
  const auto owner = router.wait_owner("0", kWaitTimeout);
  ASSERT_TRUE(owner);
  EXPECT_EQ(owner->worker, "w1");
  EXPECT_EQ(owner->address, "at w1");
  EXPECT_EQ(owner->token, *worker->token_of("0"));
  EXPECT_FALSE(router.owner("2"));
  const auto guarded = client.kv().commit(
      {.when = {{.key = owner_key(pool, "0"), .create_revision = owner->token}}, .puts = {{.key = pool + "-state"}}});
  ASSERT_TRUE(guarded);
  EXPECT_TRUE(guarded->succeeded);

  Recorder<std::string> second;
  auto other = client.serve(pool, options("w2", second));
  ASSERT_TRUE(other);
  EXPECT_TRUE(second.wait([](const auto& all) { return all.size() == 1; }));
  EXPECT_TRUE(worker->drain(kWaitTimeout));
  EXPECT_TRUE(second.wait([](const auto& all) { return all.size() == 2; }));
  const auto next = router.wait_owner("0", kWaitTimeout, owner->token);
  ASSERT_TRUE(next);
  EXPECT_EQ(next->worker, "w2");
  const auto described = client.describe_pool(pool);
  ASSERT_TRUE(described);
  EXPECT_EQ(described->items, 2);
  EXPECT_EQ(described->workers.size(), 2U);
}

TEST_F(PoolOnAServerTest, WhatIsNotGivenBackAtOnceIsGivenBackLater) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 1}));
  Recorder<std::string> told;
  WorkerOptions patient = options("w1", told);
  patient.wanted = [&told](const WorkItem& item) {
    told.add("?" + item.name);
    return false;
  };
  auto worker = client.serve(pool, std::move(patient));
  ASSERT_TRUE(worker);
  EXPECT_TRUE(told.wait_for("+0"));
  worker->set_capacity(0);
  EXPECT_TRUE(told.wait_for("?0"));
  EXPECT_EQ(worker->items(), 1U);
  worker->give_back("0");
  EXPECT_TRUE(eventually([&] { return worker->items() == 0; }));
}

TEST_F(PoolOnAServerTest, ALostSessionIsFollowedByAnother) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 1}));
  Recorder<std::string> told;
  const auto worker = client.serve(pool, options("w1", told));
  ASSERT_TRUE(worker);
  EXPECT_TRUE(told.wait_for("+0"));
  ASSERT_TRUE(client.kill_session(client.describe_pool(pool)->workers.at(0).session, {.now = true}));
  EXPECT_TRUE(told.wait([](const auto& all) { return all == std::vector<std::string>{"+0", "!0", "+0"}; }));
}

TEST_F(PoolOnAServerTest, AReplacedWorkerReturnsItsItemsAndWaits) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 1}));
  Recorder<std::string> first;
  Recorder<std::string> second;
  const auto older = client.serve(pool, options("w1", first));
  ASSERT_TRUE(older);
  EXPECT_TRUE(first.wait_for("+0"));
  {
    const auto newer = client.serve(pool, options("w1", second));
    ASSERT_TRUE(newer);
    EXPECT_TRUE(first.wait_for("?0"));
    EXPECT_TRUE(second.wait_for("+0"));
    EXPECT_EQ(older->items(), 0U);
  }
  EXPECT_TRUE(first.wait([](const auto& all) { return std::ranges::count(all, "+0") == 2; }))
      << "the name is free again";
}

TEST_F(PoolOnAServerTest, ErrorsAreReported) {
  Recorder<std::string> told;
  EXPECT_EQ(client.serve(pool, options("w1", told)).error().reason, "NO_POOL");
  EXPECT_EQ(client.describe_pool(pool).error().reason, "NO_POOL");
  ASSERT_TRUE(client.create_pool(pool));
  EXPECT_EQ(client.serve(pool, options("a b", told)).error().reason, "INVALID_REQUEST");
  EXPECT_EQ(client.create_pool(pool, {.delay = 1s}).error().reason, "POOL_DIFFERS");
  EXPECT_EQ(client.move_item(pool, "0", "w1").error().reason, "NO_WORKER");
  EXPECT_TRUE(client.delete_pool(pool));
}

TEST_F(PoolOnAServerTest, AnOwnerIsToldOfANewValue) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 1}));
  Recorder<std::string> told;
  WorkerOptions curious = options("w1", told);
  curious.changed = [&told](const WorkItem& item) { told.add("=" + item.value); };
  const Worker worker = client.serve(pool, std::move(curious)).value();
  ASSERT_TRUE(told.wait_for("+0"));
  ASSERT_TRUE(client.kv().put(pool + "/0", "new"));
  EXPECT_TRUE(told.wait_for("=new"));
}

TEST_F(PoolOnAServerTest, ItemsWaitForTheSuccessorOfAWorkerThatRestarts) {
  ASSERT_TRUE(client.create_pool(pool, {.shards = 1}));
  EXPECT_EQ(client.update_pool(pool, {.rejoin = 1s}).value().rejoin, 1s);
  Recorder<std::string> first;
  Recorder<std::string> other;
  Recorder<std::string> successor;
  std::optional<Worker> worker = client.serve(pool, options("w1", first)).value();
  ASSERT_TRUE(first.wait_for("+0"));
  const Worker bystander = client.serve(pool, options("w2", other)).value();
  EXPECT_TRUE(worker->leave_for_restart(5min, kWaitTimeout));
  EXPECT_TRUE(first.wait_for("?0"));
  worker.reset();
  EXPECT_TRUE(eventually([&] { return client.pool_items(pool).value().at(0).reason == "KEPT"; }));
  worker.emplace(client.serve(pool, options("w1", successor)).value());
  EXPECT_TRUE(successor.wait_for("+0"));
  EXPECT_EQ(bystander.items(), 0U);
}

}  // namespace
}  // namespace conclave::client
