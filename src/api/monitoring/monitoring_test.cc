// Tests of the calls behind the console's findings and charts.
#include "api/testing/access.h"
#include "api/testing/sessions.h"
#include "conclave/v1/monitoring.pb.h"
#include "coordination/work/pool_records.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::UnaryClient;
using Texts = std::vector<std::string>;

constexpr std::string_view kDiagnose = "/conclave.v1.Monitoring/Diagnose";
constexpr std::string_view kHistory = "/conclave.v1.Monitoring/History";
constexpr int64_t kHourTtlMs = 3'600'000;

class MonitoringTest : public testing::AccessFixture {
 protected:
  Texts problems(const std::string& user, const std::string& request = "") {
    const auto done = call(user, kDiagnose, request);
    EXPECT_EQ(done->outcome(), "OK");
    diagnosis_ = done->answer<v1::Diagnosis>();
    Texts texts;
    for (const v1::Diagnosis::Problem& problem : diagnosis_.problems())
      texts.push_back(fmt::format("{} {} {}", problem.finding().name(), problem.kind(), problem.name()));
    return texts;
  }
  UnaryClient open_session(int64_t id) {
    UnaryClient client(cluster_, id, server_id_);
    EXPECT_EQ(client.open(kHourTtlMs), "OK");
    return client;
  }
  void add_pool_without_workers(const std::string& name) {
    call_expecting_ok("", kPoolsCreate, fmt::format("name: '{}'", name));
    cluster_.put(coordination::item_key(name, "1"), "");
  }
  v1::ServerHistory history() { return call("", kHistory, "")->answer<v1::ServerHistory>(); }

  v1::Diagnosis diagnosis_;
};

TEST_F(MonitoringTest, ADeadlockIsReportedUntilOneClientGivesUp) {
  UnaryClient first = open_session(1);
  UnaryClient second = open_session(2);
  (void)first.hold("a/x");
  (void)second.hold("a/y");
  const auto first_wait = first.acquire({"a/y"});
  const auto second_wait = second.acquire({"a/x"});
  EXPECT_EQ(problems(""), Texts{});
  cluster_.advance(5s);
  EXPECT_EQ(problems(""), Texts{"deadlock lock a/x"});
  second_wait->cancel();
  cluster_.advance(1s);
  EXPECT_EQ(problems(""), Texts{});
  EXPECT_EQ(problems("", "long_wait_ms: 3000"), Texts{"long_wait lock a/y"});
  EXPECT_TRUE(outcome("", kDiagnose, "long_wait_ms: -1").starts_with("3 INVALID_REQUEST"));
}

TEST_F(MonitoringTest, AUserHearsOnlyOfWhatTheUserMaySee) {
  add_pool_without_workers("a/pool");
  add_pool_without_workers("b/pool");
  cluster_.advance(1s);
  enable();
  EXPECT_EQ(problems("root"), (Texts{"items_without_owner pool a/pool", "items_without_owner pool b/pool"}));
  EXPECT_EQ(problems("root", "prefix: 'b/'"), Texts{"items_without_owner pool b/pool"});
  EXPECT_EQ(problems("ann"), Texts{"items_without_owner pool a/pool"});
  EXPECT_TRUE(outcome("ann", kDiagnose, "prefix: 'b/'").starts_with("7 "));
  EXPECT_TRUE(outcome("", kDiagnose, "").starts_with("16 "));
}

TEST_F(MonitoringTest, ManyProblemsOfOneKindDoNotHideAnother) {
  UnaryClient holder = open_session(1);
  UnaryClient waiter = open_session(2);
  std::vector<std::unique_ptr<testing::FakeCall>> waits;
  for (int i = 0; i < 60; ++i) {
    (void)holder.hold(fmt::format("lock{}", i));
    waits.push_back(waiter.acquire({fmt::format("lock{}", i)}));
  }
  add_pool_without_workers("pool");
  cluster_.advance(5s);
  const Texts found = problems("", "long_wait_ms: 1000");
  ASSERT_EQ(found.size(), 51U);
  EXPECT_EQ(found.back(), "items_without_owner pool pool");
  EXPECT_TRUE(diagnosis_.more());
}

TEST_F(MonitoringTest, ACancelledDiagnosisLeavesNoCallOpen) {
  add_pool_without_workers("pool");
  const auto diagnosis = send("", kDiagnose, "");
  // The inner calls begin when the diagnosis has heard from a quorum.
  while (cluster_.service(server_id_).unary_calls_open() == 1) cluster_.run_one_round();
  diagnosis->cancel();
  cluster_.advance(1s);
  EXPECT_TRUE(diagnosis->cancelled);
  EXPECT_EQ(cluster_.service(server_id_).unary_calls_open(), 0U);
}

TEST_F(MonitoringTest, WithoutAQuorumTheDiagnosisFailsAndTheHistoryShowsWhy) {
  cluster_.server(server_id_).is_partitioned = true;
  cluster_.advance(25s);
  EXPECT_TRUE(outcome("", kDiagnose, "").starts_with("14 NO_QUORUM"));
  EXPECT_TRUE(history().samples().rbegin()->no_leader());
}

TEST_F(MonitoringTest, TheHistoryCountsEachRequestOnceAndKeepsAnHour) {
  cluster_.advance(15s);
  const int before = history().samples_size();
  for (int i = 0; i < 50; ++i) cluster_.put("key", "", 0, server_id_);
  (void)problems("");
  cluster_.advance(25s);
  const v1::ServerHistory busy = history();
  ASSERT_GE(busy.samples_size(), before + 2);
  EXPECT_NEAR(busy.samples(before).requests_per_second(), 5, 0.09);
  EXPECT_TRUE(busy.samples(before).has_latency_ms());
  EXPECT_EQ(busy.samples(before + 1).requests_per_second(), 0);
  EXPECT_FALSE(busy.samples(before + 1).has_latency_ms());

  UnaryClient holder = open_session(1);
  UnaryClient waiter = open_session(2);
  (void)holder.hold("lock");
  const auto wait = waiter.acquire({"lock"});
  call_expecting_ok("", "/conclave.v1.Queues/Create", "name: 'mail'");
  v1::EnqueueRequest task;
  task.mutable_enqueue()->set_queue("mail");
  task.mutable_enqueue()->set_task("welcome");
  ASSERT_EQ(holder.send_operation("Queues/Enqueue", task)->outcome(), "OK");
  cluster_.advance(11s);
  EXPECT_EQ(history().samples().rbegin()->lock_waiters(), 1);
  EXPECT_EQ(history().samples().rbegin()->tasks_waiting(), 1);

  cluster_.advance(65min);
  EXPECT_EQ(history().samples_size(), 360);
}

}  // namespace
}  // namespace conclave::api
