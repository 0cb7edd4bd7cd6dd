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
  int64_t result_bytes() { return cluster_.keyspace(server_id_).tables().task_outputs().total().results; }
  v1::TasksTaken take_up_to(int count, const std::string& queue = "a/q") {
    const std::string request = fmt::format("take {{ queues: '{}' count: {} up_to_ms: 300 }}", queue, count);
    const auto taken = call("ann", path_of("Take"), operation(kSession, request));
    for (int i = 0; i < 20 && taken->outcome() == "open"; ++i) cluster_.advance(100ms);
    return taken->ok() ? taken->answer<v1::TasksTaken>() : v1::TasksTaken();
  }
  v1::QueueDescription description() {
    return call("ann", path_of("Describe"), "name: 'a/q' with_history: true")->answer<v1::QueueDescription>();
  }
  uint32_t charted_attempts() {
    const v1::QueueDescription queue = description();
    uint32_t sum = 0;
    for (const v1::AttemptCounts& minute : queue.history()) sum += minute.done() + minute.failed();
    return sum;
  }
  void compact() {
    call_expecting_ok("root", kPut, put_of("later"));
    call_expecting_ok("root", "/etcdserverpb.KV/Compact",
                      fmt::format("revision: {}", cluster_.keyspace(server_id_).revision()));
    cluster_.advance(2s);
  }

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
  EXPECT_EQ(result_bytes(), 0);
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
  EXPECT_EQ(records(), "headers/timer/result/trace/");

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

TEST_F(TaskOutputsTest, ADeathIsNotReportedOnceTheNameHasSucceeded) {
  keep_results();
  enqueue("t");
  fail_next("do_not_retry: true");
  enqueue("t");
  finish("42");
  cluster_.advance(62s);
  compact();
  EXPECT_TRUE(outcome_of("t").contains("NO_TASK"));
  EXPECT_EQ(ask("Retry", "queue: 'a/q'"), "OK");
  EXPECT_EQ(description().dead(), 1);
  EXPECT_EQ(ask("Retry", "queue: 'a/q' task: 't'"), "OK");
  EXPECT_EQ(outcome_of("t"), "WAITING");
}

TEST_F(TaskOutputsTest, ADeathIsReportedAfterItsDeadLetterWasHandled) {
  keep_results("attempts: 2");
  enqueue("t");
  fail_next("error: 'first' retry_after_ms: 0");
  fail_next("error: 'last'");
  EXPECT_EQ(described("t").attempts(), 2U);
  const v1::TasksTaken letter = take_up_to(1, "a/q.dead");
  ASSERT_EQ(letter.tasks_size(), 1);
  EXPECT_EQ(letter.tasks(0).task().attempts(), 0U);
  ASSERT_EQ(
      operate("Done", fmt::format("done {{ queue: 'a/q.dead' task: 't' token: {} }}", letter.tasks(0).task().token())),
      "OK");
  compact();
  EXPECT_EQ(described("t").ShortDebugString(), R"(task: "t" state: DEAD attempts: 2 error: "last")");
}

TEST_F(TaskOutputsTest, ACancelledTaskKeepsItsPlaceUntilItsWorkerHasStopped) {
  keep_results("running_per_key_max: 1");
  for (const char* const task : {"k:1", "k:2", "k:3"}) enqueue(task);
  const v1::OwnedItem first = take();
  EXPECT_EQ(ask("Cancel", "queue: 'a/q' task: 'k:1'"), "OK");
  EXPECT_TRUE(described("k:1").stopping());
  EXPECT_TRUE(outcome_of("k:1").contains("NO_TASK"));
  (void)take_up_to(2);
  cluster_.advance(1s);
  EXPECT_EQ(description().waiting(), 2);
  EXPECT_EQ(operate("Done", report("done", first, "result: 'late'")), "OK");
  cluster_.advance(1s);
  EXPECT_TRUE(outcome_of("k:1").contains("NO_TASK"));
  EXPECT_EQ(take().item(), "k:2");

  // This worker hangs.
  for (int i = 0; i < 2; ++i) EXPECT_EQ(ask("Cancel", "queue: 'a/q' task: 'k:2'"), "OK");
  EXPECT_EQ(take().item(), "k:3");
  EXPECT_EQ(charted_attempts(), 0U);
}

TEST_F(TaskOutputsTest, ATaskThatIsEnqueuedWhileItsNamesakeStopsIsRun) {
  keep_results("running_max: 1 unique_for_ms: 60000");
  enqueue("t");
  const v1::OwnedItem first = take();
  EXPECT_EQ(ask("Cancel", "queue: 'a/q' task: 't'"), "OK");
  enqueue("t");
  EXPECT_EQ(operate("Done", report("done", first, "result: 'late'")), "OK");
  finish("second");
  EXPECT_EQ(outcome_of("t"), "second");
}

TEST_F(TaskOutputsTest, TasksWaitForRoomUntilKeepResultIsLowered) {
  limit_ann("stored_bytes: 400000");
  keep_results();
  for (int i = 0; i < 30; ++i) enqueue(fmt::format("t{}", i));
  const std::string result(10'000, 'x');
  std::vector<std::string> done;
  for (v1::TasksTaken taken = take_up_to(30); taken.tasks_size() > 0; taken = take_up_to(30)) {
    for (const v1::TakenTask& each : taken.tasks()) {
      ASSERT_EQ(operate("Done", report("done", each.task(), "result: '" + result + "'")), "OK");
      done.push_back(each.task().item());
    }
  }
  EXPECT_EQ(done.size(), 9U);
  for (const std::string& task : done) EXPECT_EQ(outcome_of(task), result);
  EXPECT_LE(result_bytes(), 100'000);
  EXPECT_EQ(description().result_bytes(), result_bytes());

  // A smaller queue of the same team still runs.
  ASSERT_EQ(ask("Create", "name: 'a/small' settings { keep_result_ms: 60000 }"), "OK");
  operate("Enqueue", "enqueue { queue: 'a/small' task: 't' }");
  EXPECT_EQ(take_up_to(1, "a/small").tasks_size(), 1);

  cluster_.advance(10s);
  ASSERT_EQ(ask("Update", "name: 'a/q' settings { keep_result_ms: 5000 }"), "OK");
  cluster_.advance(1s);
  EXPECT_EQ(result_bytes(), 0);
  EXPECT_EQ(take_up_to(2).tasks_size(), 1);
}

TEST_F(TaskOutputsTest, TasksThatAreCancelledBeforeTheyStartTakeNoRoom) {
  keep_results();
  enqueue("t");
  EXPECT_EQ(ask("Cancel", "queue: 'a/q' task: 't'"), "OK");
  EXPECT_EQ(result_bytes(), 0);
}

TEST_F(TaskOutputsTest, ABacklogThatFillsTheClusterRunsAndKeepsItsResults) {
  call_expecting_ok("root", "/conclave.v1.Cluster/ChangeSettings", "settings { quota_bytes: 1048576 }");
  keep_results();
  for (int i = 0; i < 10; ++i) {
    enqueue(fmt::format("early{}", i));
    finish(std::string(15'000, 'x'));
  }
  const auto put_large = [this](int number) {
    return operate("Enqueue", fmt::format("enqueue {{ queue: 'a/q' task: 't{}' payload: '{}' }}", number,
                                          std::string(20'000, 'x')));
  };
  // The first round stops just short of the quota, and the second raises the alarm.
  for (const int most : {43, 100}) {
    int count = 0;
    while (count < most && put_large(count) == "OK") ++count;
    EXPECT_EQ(count == most, most == 43) << count;
    cluster_.advance(2s);
    for (int i = 0; i < count; ++i) {
      const v1::TasksTaken taken = take_up_to(1);
      ASSERT_EQ(taken.tasks_size(), 1) << i;
      ASSERT_EQ(operate("Done", report("done", taken.tasks(0).task(), "result: '42'")), "OK");
      EXPECT_EQ(outcome_of(taken.tasks(0).task().item()), "42");
    }
  }
}

TEST_F(TaskOutputsTest, ResultsThatGrowLeaveTheClusterItsLastRoom) {
  call_expecting_ok("root", "/conclave.v1.Cluster/ChangeSettings", "settings { quota_bytes: 16777216 }");
  keep_results();
  for (int i = 0; i < 300; ++i) {
    enqueue(fmt::format("early{}", i));
    finish("");
  }
  for (int i = 0; i < 16; ++i) call_expecting_ok("root", kPut, put_of(fmt::format("data{}", i), 1'000'000));
  for (int i = 0; i < 60; ++i) {
    const std::string payload(4000, 'x');
    ASSERT_EQ(operate("Enqueue", fmt::format("enqueue {{ queue: 'a/q' task: 't{}' payload: '{}' }}", i, payload)),
              "OK");
  }
  const std::string result(16'000, 'x');
  for (v1::TasksTaken taken = take_up_to(1); taken.tasks_size() > 0; taken = take_up_to(1)) {
    ASSERT_EQ(operate("Done", report("done", taken.tasks(0).task(), "result: '" + result + "'")), "OK");
    ASSERT_EQ(outcome_of(taken.tasks(0).task().item()), result);
  }
  EXPECT_GT(description().waiting(), 0);
  EXPECT_LT(description().waiting(), 40);
  call_expecting_ok("root", kPut, put_of("other", 10'000));
}

TEST_F(TaskOutputsTest, ANamespaceThatDataHasFilledKeepsItsResultsAndDropsStackTraces) {
  limit_ann("stored_bytes: 100000");
  keep_results();
  call_expecting_ok("ann", kPut, put_of("a/data", 80'000));
  enqueue("t");
  finish("42");
  EXPECT_EQ(outcome_of("t"), "42");
  enqueue("fails");
  fail_next("stack_trace: 'here'");
  EXPECT_TRUE(described("fails").stack_trace_dropped());
}

TEST_F(TaskOutputsTest, TheWriteRateDelaysStartsAndNoOtherWrite) {
  keep_results();
  for (const char* const task : {"t1", "t2"}) enqueue(task);
  limit_ann("written_bytes_per_second: 10000");
  finish(std::string(16'000, 'x'));
  EXPECT_EQ(take_up_to(1).tasks_size(), 0);
  call_expecting_ok("ann", kPut, put_of("a/x"));
  cluster_.advance(2s);
  finish(std::string(16'000, 'x'));
  for (const char* const task : {"t1", "t2"}) EXPECT_EQ(outcome_of(task).size(), 16'000U);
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
