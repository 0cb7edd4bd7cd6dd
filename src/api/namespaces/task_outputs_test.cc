// Tests of the results, headers and stack traces of tasks, and of their share of the limits.
#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "api/testing/namespaces.h"
#include "conclave/v1/move.pb.h"
#include "conclave/v1/queue.pb.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;

class TaskOutputsTest : public testing::NamespacesFixture {
 protected:
  explicit TaskOutputsTest(const testing::Cluster::Options& options = {.servers = 3}) : NamespacesFixture(options) {
    enable();
    EXPECT_EQ(open_session("ann", kSession), "OK");
  }
  static std::string path_of(const std::string& method) { return "/conclave.v1.Queues/" + method; }
  std::string ask(const std::string& method, const std::string& request) {
    return reason("ann", path_of(method), request);
  }
  std::string operate(const std::string& method, const std::string& what) {
    return ask(method, operation(kSession, what));
  }
  void keep_results(const std::string& more = "") {
    ASSERT_EQ(ask("Create", "name: 'a/q' settings { keep_result_ms: 60000 " + more + " }"), "OK");
  }
  std::string enqueue(const std::string& task, const std::string& headers = "") {
    return headers.empty() ? operate("Enqueue", fmt::format("enqueue {{ queue: 'a/q' task: '{}' }}", task))
                           : operate("EnqueueWithHeaders",
                                     fmt::format("enqueue_with_headers {{ queue: 'a/q' tasks {{ task: '{}' {} }} }}",
                                                 task, headers));
  }
  v1::OwnedItem take() {
    const auto taken = call("ann", path_of("Take"), operation(kSession, "take { queues: 'a/q' }"));
    return taken->answer<v1::TasksTaken>().tasks(0).task();
  }
  static std::string report(const std::string& kind, const v1::OwnedItem& task, const std::string& more) {
    return fmt::format("{} {{ queue: 'a/q' task: '{}' token: {} {} }}", kind, task.item(), task.token(), more);
  }
  void finish(const std::string& result) {
    ASSERT_EQ(operate("Done", report("done", take(), "result: '" + result + "'")), "OK");
  }
  void fail_next(const std::string& more) { ASSERT_EQ(operate("Failed", report("failed", take(), more)), "OK"); }
  std::unique_ptr<testing::FakeCall> await(const std::string& task, const std::string& more = "") {
    return call("ann", path_of("Outcome"), fmt::format("queue: 'a/q' task: '{}' {}", task, more));
  }
  static std::string summary(const testing::FakeCall& call) {
    if (!call.ok()) return call.outcome();
    const auto task = call.answer<v1::TaskDescription>();
    if (task.state() != v1::DONE) return v1::TaskState_Name(task.state());
    return task.result_state() == v1::RESULT_KEPT ? task.result() : v1::ResultState_Name(task.result_state());
  }
  std::string outcome_of(const std::string& task) { return summary(*await(task)); }
  v1::TaskDescription described(const std::string& task, const std::string& user = "ann") {
    return call(user, path_of("Task"), fmt::format("queue: 'a/q' task: '{}'", task))->answer<v1::TaskDescription>();
  }
  // Returns the kinds of attachment that have records.
  std::string records() {
    cluster_.advance(1s);
    std::string kinds;
    for (const auto& [key, record] : cluster_.keyspace(server_id_).tables().records()) {
      for (const std::string kind : {"headers/", "timer/result/", "trace/"}) {
        if (key.starts_with(kind)) kinds += kind;
      }
    }
    return kinds;
  }
  int64_t output_bytes() { return cluster_.keyspace(server_id_).tables().output_bytes(); }

  static constexpr int64_t kSession = 5;
  static constexpr const char* kHeader = "headers { name: 'traceparent' value: '00-1' }";
};

TEST_F(TaskOutputsTest, AWaitingCallerGetsTheResultAtOnceAndItExpires) {
  keep_results();
  enqueue("t");
  EXPECT_EQ(outcome_of("t"), "WAITING");
  const auto waits = await("t", "wait_ms: 30000");
  const auto gives_up = await("t", "wait_ms: 1500");
  await("t", "wait_ms: 30000")->cancel();
  cluster_.advance(2200ms);
  EXPECT_EQ(summary(*gives_up), "WAITING");
  EXPECT_EQ(waits->outcome(), "open");
  finish("42");
  cluster_.settle();
  EXPECT_EQ(summary(*waits), "42");
  cluster_.advance(59s);
  EXPECT_EQ(outcome_of("t"), "42");
  cluster_.advance(3s);
  EXPECT_TRUE(outcome_of("t").contains("NO_TASK"));
  EXPECT_EQ(records(), "");
  EXPECT_EQ(output_bytes(), 0);
}

TEST_F(TaskOutputsTest, AQueueWithoutTheSettingSaysSoAtOnce) {
  enqueue("t");
  EXPECT_TRUE(await("t", "wait_ms: 30000")->outcome().contains("RESULTS_NOT_KEPT"));
  const auto expects_worker = await("t", "wait_ms: 30000 workers_keep_results: true");
  EXPECT_EQ(expects_worker->outcome(), "open");
  finish("42");
  cluster_.settle();
  EXPECT_TRUE(expects_worker->outcome().contains("keep_result"));
  EXPECT_EQ(records(), "");
}

TEST_F(TaskOutputsTest, ALargeResultCompletesItsTask) {
  keep_results();
  for (const size_t bytes : {16'384, 16'385}) {
    enqueue("t");
    finish(std::string(bytes, 'x'));
    EXPECT_EQ(outcome_of("t"), bytes == 16'384 ? std::string(bytes, 'x') : "RESULT_TOO_LARGE");
  }
}

TEST_F(TaskOutputsTest, AnOutcomeIsNeverThatOfAnEarlierTask) {
  keep_results("open: true");
  enqueue("t");
  finish("first");
  // The leader cannot erase the result between these two writes. A plain deletion would overtake the put.
  const auto put = send("ann", kPut, put_of("a/q/t"));
  call_expecting_ok("ann", "/etcdserverpb.KV/Txn",
                    "success { request_delete_range { key: 'a/q/t' } } success { request_put { key: 'a/other' } }");
  EXPECT_TRUE(outcome_of("t").contains("NO_TASK"));
  EXPECT_EQ(records(), "");

  enqueue("t");
  fail_next("do_not_retry: true");
  EXPECT_EQ(outcome_of("t"), "DEAD");
  enqueue("t");
  const auto waits = await("t", "wait_ms: 30000");
  EXPECT_EQ(ask("Cancel", "queue: 'a/q' task: 't'"), "OK");
  cluster_.settle();
  EXPECT_TRUE(waits->outcome().contains("NO_TASK"));
  enqueue("t");
  finish("third");
  EXPECT_EQ(outcome_of("t"), "third");
  EXPECT_EQ(ask("PurgeSome", "queue: 'a/q' forget_done: true"), "OK");
  EXPECT_TRUE(outcome_of("t").contains("NO_TASK"));
}

TEST_F(TaskOutputsTest, HeadersAndTheLastStackTraceFollowATask) {
  keep_results("attempts: 3");
  ASSERT_EQ(enqueue("t", kHeader), "OK");
  fail_next("stack_trace: 'first' retry_after_ms: 0");
  EXPECT_EQ(operate("Postpone", report("postpone", take(), "")), "OK");
  EXPECT_EQ(described("t").stack_trace(), "first");
  fail_next("retry_after_ms: 0");
  EXPECT_EQ(described("t").stack_trace(), "");
  EXPECT_EQ(records(), "headers/");
  fail_next("stack_trace: '" + std::string(4095, 'x') + "\u00e9'");
  const v1::TaskDescription dead = described("t");
  EXPECT_EQ(dead.state(), v1::DEAD);
  EXPECT_EQ(dead.stack_trace(), std::string(4095, 'x'));
  EXPECT_EQ(dead.headers_size(), 1);
  EXPECT_EQ(records(), "headers/trace/");

  EXPECT_EQ(ask("Retry", "queue: 'a/q'"), "OK");
  EXPECT_EQ(take().headers(0).ShortDebugString(), R"(name: "traceparent" value: "00-1")");
  EXPECT_EQ(records(), "headers/");
  finish("");
  EXPECT_EQ(records(), "timer/result/");
}

TEST_F(TaskOutputsTest, APutOrADeletionEndsWhatATaskCarried) {
  call_expecting_ok("ann", kQueuesCreate, "name: 'a/q' settings { open: true }");
  for (const bool deletes : {false, true}) {
    enqueue("t", kHeader);
    fail_next("stack_trace: 'here'");
    call_expecting_ok("ann", deletes ? kDeleteRange : kPut, "key: 'a/q/t'");
    if (!deletes) {
      EXPECT_EQ(described("t").ShortDebugString(), R"(task: "t")");
    }
    EXPECT_EQ(records(), "");
  }
}

TEST_F(TaskOutputsTest, BadHeadersAreRefused) {
  EXPECT_EQ(enqueue("t", "headers { value: 'v' }"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue("t", "headers { name: 'n' } headers { name: 'n' }"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue("t", "headers { name: 'n' value: '" + std::string(2048, 'x') + "' }"), "INVALID_REQUEST");
  EXPECT_EQ(enqueue("t", "headers { name: 'n' value: '" + std::string(2047, 'x') + "' }"), "OK");
}

TEST_F(TaskOutputsTest, AMonitorSeesNoneOfThem) {
  call_expecting_ok("root", "/etcdserverpb.Auth/UserGrantRole", "user: 'bob' role: 'monitor'");
  keep_results();
  enqueue("done");
  finish("secret");
  enqueue("failed", kHeader);
  fail_next("stack_trace: 'secret'");
  for (const char* const task : {"done", "failed"}) {
    const std::string seen = described(task, "bob").ShortDebugString();
    EXPECT_TRUE(seen.contains("values_hidden") && !seen.contains("secret") && !seen.contains("traceparent")) << seen;
  }
}

TEST_F(TaskOutputsTest, TheyTakeAQuarterOfTheQuotaAndCallersAreTold) {
  limit_ann("stored_bytes: 40000");
  keep_results();
  std::vector<std::string> outcomes;
  for (int i = 0; i < 20; ++i) {
    const std::string task = fmt::format("t{}", i);
    ASSERT_EQ(enqueue(task), "OK");
    finish(std::string(1000, 'x'));
    outcomes.push_back(outcome_of(task));
  }
  EXPECT_EQ(std::ranges::count(outcomes, std::string(1000, 'x')), 6);
  EXPECT_EQ(std::ranges::count(outcomes, "RESULT_DROPPED"), 14);
  EXPECT_LE(output_bytes(), 10'000);
  enqueue("fails");
  fail_next("stack_trace: 'here'");
  EXPECT_TRUE(described("fails").stack_trace_dropped());
}

TEST_F(TaskOutputsTest, ThoseInFlightCount) {
  limit_ann("stored_bytes: 200000");
  keep_results();
  for (int i = 0; i < 30; ++i) enqueue(fmt::format("t{}", i));
  const auto taken =
      call("ann", path_of("Take"), operation(kSession, "take { queues: 'a/q' count: 30 }"))->answer<v1::TasksTaken>();
  ASSERT_EQ(taken.tasks_size(), 30);
  std::vector<std::unique_ptr<testing::FakeCall>> reports;
  for (const v1::TakenTask& each : taken.tasks()) {
    const std::string done = report("done", each.task(), "result: '" + std::string(10'000, 'x') + "'");
    reports.push_back(send("ann", path_of("Done"), operation(kSession, done)));
  }
  cluster_.advance(1s);
  EXPECT_TRUE(std::ranges::all_of(reports, &testing::FakeCall::ok));
  EXPECT_GT(output_bytes(), 10'000);
  EXPECT_LE(output_bytes(), 50'000);
}

TEST_F(TaskOutputsTest, TheyStopAtTheWarningLevel) {
  limit_ann("stored_bytes: 100000");
  keep_results();
  call_expecting_ok("ann", kPut, put_of("a/data", 80'000));
  enqueue("t");
  finish("42");
  EXPECT_EQ(outcome_of("t"), "RESULT_DROPPED");
  EXPECT_EQ(output_bytes(), 0);
}

TEST_F(TaskOutputsTest, TheyPayTheWriteRateAndLeaveNoDebt) {
  keep_results();
  for (const char* const task : {"t1", "t2"}) enqueue(task);
  limit_ann("written_bytes_per_second: 20000");
  for (int i = 0; i < 2; ++i) finish(std::string(15'000, 'x'));
  EXPECT_EQ(outcome_of("t1").size(), 15'000U);
  EXPECT_EQ(outcome_of("t2"), "RESULT_DROPPED");
  call_expecting_ok("ann", kPut, put_of("a/x"));
}

TEST_F(TaskOutputsTest, AMoveCarriesThem) {
  keep_results("open: true");
  enqueue("done");
  finish("42");
  enqueue("failed", kHeader);
  fail_next("stack_trace: 'here' retry_after_ms: 60000");
  v1::ImportFacts facts;
  facts.mutable_fence()->set_key("marker");
  v1::ExportFacts request;
  request.set_prefix("a/");
  do {
    const auto page = call("root", "/conclave.v1.Moves/Export", request.ShortDebugString())->answer<v1::FactPage>();
    facts.mutable_facts()->MergeFrom(page.facts());
    request.set_cursor(page.cursor());
  } while (!request.cursor().empty());
  EXPECT_EQ(ask("PurgeSome", "queue: 'a/q' forget_done: true"), "OK");
  cluster_.advance(1s);
  EXPECT_EQ(records(), "");

  call_expecting_ok("root", kPut, put_of("a/q/failed"));
  call_expecting_ok("root", "/conclave.v1.Moves/Import", facts.ShortDebugString());
  EXPECT_EQ(outcome_of("done"), "42");
  EXPECT_EQ(described("failed").stack_trace(), "here");
  EXPECT_EQ(described("failed").headers_size(), 1);
  cluster_.advance(61s);
  EXPECT_EQ(records(), "headers/trace/");
}

}  // namespace
}  // namespace conclave::api
