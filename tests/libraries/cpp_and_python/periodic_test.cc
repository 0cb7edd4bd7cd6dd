// Tests once_per() and every() against a real server.
#include <gtest/gtest.h>

#include <set>
#include <thread>

#include "client/periodic/period_record.h"
#include "conclave/client.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

class PeriodicOnAServerTest : public testing::Test {
 protected:
  static void SetUpTestSuite() { server_ = std::make_unique<RealServer>(); }
  static void TearDownTestSuite() { server_.reset(); }

  const std::string name = testing::UnitTest::GetInstance()->current_test_info()->name();
  Client client = std::move(*Client::open({.endpoints = server_->endpoint(), .request_timeout = 20s}));

 private:
  static inline std::unique_ptr<RealServer> server_;
};

TEST_F(PeriodicOnAServerTest, TheFirstSuccessCounts) {
  const auto run = [&](bool succeeds) {
    return client.once_per(name, std::chrono::days(366), {}, [&](Hold& hold) { return hold.is_held() && succeeds; });
  };
  EXPECT_EQ(run(false).value(), OncePerResult::kFailed);
  EXPECT_EQ(run(true).value(), OncePerResult::kSucceeded);
  EXPECT_EQ(run(true).value(), OncePerResult::kAlreadyDone);
  ASSERT_TRUE(client.kv().put(name + ".once/last", "99999999999999"));
  EXPECT_EQ(run(true).error().reason, reason::kFutureRecord);
  EXPECT_EQ(client.once_per(name, 0ms, {}, {}).error().reason, reason::kInvalidRequest);
}

TEST_F(PeriodicOnAServerTest, TheRecordKeepsItsMeaningAtBoundariesAndWithAnotherPeriod) {
  const WallTime noon = std::chrono::sys_days(std::chrono::year(2020) / 1 / 1) + 12h;
  Session session = client.open_session().value();
  const Hold hold = session.lock(name).value();
  ASSERT_TRUE(PeriodRecord(name, 1h, noon + 30min).write(client.kv(), hold));
  const auto is_done = [&](std::chrono::milliseconds period, WallTime called_at) {
    return PeriodRecord(name, period, called_at).is_done(client.kv()).value();
  };
  EXPECT_TRUE(is_done(1h, noon - 1h)) << "a caller that has waited for long";
  EXPECT_TRUE(is_done(1h, noon + 1h - 1ms));
  EXPECT_FALSE(is_done(1h, noon + 1h));
  EXPECT_TRUE(is_done(24h, noon + 11h));
  EXPECT_TRUE(is_done(10min, noon + 39min));
  EXPECT_FALSE(is_done(10min, noon + 40min));
}

TEST_F(PeriodicOnAServerTest, SeveralCallersEnqueueOnceInEachPeriod) {
  std::vector<std::jthread> callers;
  callers.reserve(3);
  for (int i = 0; i < 3; ++i) {
    callers.emplace_back([&](const std::stop_token& stop) {
      EXPECT_EQ(client.every(200ms, name, "tick", {.stop = stop}).error().kind, ErrorKind::kCancelled);
    });
  }
  Consumer consumer = client.consume({name}).value();
  std::set<std::string> seen;
  while (seen.size() < 4) {
    const Task task = consumer.take(30s).value();
    // clients/python/tests/test_periods.py expects the same name.
    EXPECT_TRUE(task.name.starts_with("every-96b85a16:")) << task.name;
    ASSERT_TRUE(seen.insert(task.name).second) << task.name;
    ASSERT_TRUE(consumer.done(task));
  }
}

}  // namespace
}  // namespace conclave::client
