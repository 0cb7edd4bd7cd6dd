// Tests of queues through the API, for workers and for operators.
#include "api/testing/sessions.h"
#include "conclave/v1/cluster.pb.h"
#include "conclave/v1/queue.pb.h"
#include "coordination/work/queue_records.h"

namespace conclave::api {
namespace {

using namespace std::chrono_literals;
using testing::Cluster;
using testing::FakeCall;
using testing::UnaryClient;

class QueuesTest : public ::testing::Test {
 protected:
  explicit QueuesTest(const Cluster::Options& options = {}) : cluster_(options) {
    cluster_.elect();
    cluster_.advance(1s);  // lets the cluster reach its feature level
    EXPECT_EQ(calls_.open(), "OK");
    open_queue("emails");
  }
  // These tests enqueue by plain puts.
  void open_queue(const std::string& name) {
    v1::CreateQueue request;
    request.set_name(name);
    request.mutable_settings()->set_open(true);
    EXPECT_EQ(cluster_.call("/conclave.v1.Queues/Create", request)->outcome(), "OK");
  }
  std::unique_ptr<FakeCall> take(UnaryClient& calls, uint32_t count = 1, uint64_t up_to_ms = 0) {
    v1::TakeRequest request;
    request.mutable_take()->add_queues("emails");
    request.mutable_take()->set_count(count);
    request.mutable_take()->set_up_to_ms(up_to_ms);
    request.mutable_take()->set_worker("w");
    return calls.send_operation("Queues/Take", request);
  }
  std::unique_ptr<FakeCall> failed(const v1::TakenTask& taken, uint64_t retry_after_ms = 60'000) {
    v1::FailedRequest request;
    request.mutable_failed()->set_queue(taken.queue());
    request.mutable_failed()->set_task(taken.task().item());
    request.mutable_failed()->set_token(taken.task().token());
    request.mutable_failed()->set_error("no such address");
    request.mutable_failed()->set_retry_after_ms(retry_after_ms);
    return calls_.send_operation("Queues/Failed", request);
  }
  std::string done(const v1::TakenTask& taken) {
    v1::DoneRequest request;
    request.mutable_done()->set_queue(taken.queue());
    request.mutable_done()->set_task(taken.task().item());
    request.mutable_done()->set_token(taken.task().token());
    return calls_.send_operation("Queues/Done", request)->outcome();
  }
  template <class Answer, class Request>
  Answer call_method(const std::string& method, Request request) {
    if constexpr (requires { request.set_queue(""); }) {
      request.set_queue("emails");
    } else {
      request.set_name("emails");
    }
    return cluster_.call("/conclave.v1.Queues/" + method, request)->template answer<Answer>();
  }

  Cluster cluster_;
  UnaryClient calls_{cluster_, 7};
  UnaryClient other_client_{cluster_, 8};
};

TEST_F(QueuesTest, TasksAreTakenAndDone) {
  const auto waits = take(calls_, 2);
  cluster_.settle();
  EXPECT_EQ(waits->outcome(), "open");
  cluster_.put("emails/a", "hello");
  cluster_.settle();
  ASSERT_EQ(waits->outcome(), "OK");
  const auto taken = waits->answer<v1::TasksTaken>();
  ASSERT_EQ(taken.tasks_size(), 1);
  EXPECT_EQ(taken.tasks(0).task().value(), "hello");
  cluster_.put("emails/b", "");
  cluster_.settle();
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).waiting(), 1) << "it takes no more";
  // A second Take returns the task that the session already has.
  const auto again = take(calls_)->answer<v1::TasksTaken>();
  ASSERT_EQ(again.tasks_size(), 1);
  EXPECT_EQ(again.tasks(0).task().token(), taken.tasks(0).task().token());
  EXPECT_EQ(done(again.tasks(0)), "OK");
  EXPECT_NE(done(again.tasks(0)).find("NOT_OWNER"), std::string::npos);
}

TEST_F(QueuesTest, WhoWaitsInVainIsGivenNothingAfterwards) {
  const auto waits = take(calls_, 1, 500);
  cluster_.advance(1s);
  ASSERT_EQ(waits->outcome(), "OK");
  EXPECT_EQ(waits->answer<v1::TasksTaken>().tasks_size(), 0);
  const auto leaves = take(calls_);
  leaves->cancel();
  cluster_.settle();
  cluster_.put("emails/a", "");
  cluster_.settle();
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).waiting(), 1);
}

TEST_F(QueuesTest, ATakeThatIsCancelledOnItsWayToTheLogLeavesNoConsumer) {
  v1::TakeRequest request;
  *request.mutable_identity() = calls_.identity();
  request.mutable_identity()->set_sequence(1);
  request.mutable_take()->add_queues("emails");
  const auto leaves = cluster_.open("/conclave.v1.Queues/Take", 1);
  leaves->send_request(request);
  leaves->cancel();
  cluster_.settle();
  cluster_.put("emails/a", "");
  cluster_.settle();
  const auto queue = call_method<v1::QueueDescription>("Describe", v1::DescribeQueue());
  EXPECT_EQ(queue.waiting(), 1);
  EXPECT_EQ(queue.workers(), 0);
}

TEST_F(QueuesTest, ARetryOfAWaitingTakeGetsTheTaskAlthoughTheFirstCallIsCancelledLater) {
  const auto first = take(calls_);
  calls_.set_sequence(0);
  const auto retry = take(calls_);
  first->cancel();
  cluster_.settle();
  cluster_.put("emails/a", "");
  cluster_.settle();
  ASSERT_EQ(retry->outcome(), "OK");
  EXPECT_EQ(retry->answer<v1::TasksTaken>().tasks_size(), 1);
}

TEST_F(QueuesTest, CancelEndsAWaitingTake) {
  const auto waits = take(calls_);
  v1::CancelRequest request;
  request.mutable_cancel()->set_operation(1);
  request.mutable_cancel()->add_names("emails");
  EXPECT_EQ(calls_.send_operation("Sessions/Cancel", request)->outcome(), "OK");
  EXPECT_NE(waits->outcome().find("CANCELLED"), std::string::npos);
  cluster_.put("emails/a", "");
  cluster_.settle();
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).waiting(), 1);
}

TEST_F(QueuesTest, TakeWorksOnTheStreamAndReturnsOnlyTasksOfItsQueues) {
  open_queue("emails/eu");
  testing::SessionStream stream(cluster_);
  ASSERT_TRUE(stream.ask(testing::SessionStream::open_request(9)).has_opened());
  const auto take_from = [&](uint64_t sequence, const std::string& queue) {
    cluster_.put(queue + "/a", queue);
    v1::SessionRequest request;
    request.set_session(9);
    request.set_sequence(sequence);
    request.mutable_take()->add_queues(queue);
    request.mutable_take()->set_count(2);
    stream.send_request(request);
    std::string values;
    for (const v1::SessionResponse& response : stream.take_responses()) {
      if (response.sequence() != sequence) continue;
      for (const v1::TakenTask& taken : response.tasks_taken().tasks()) values += taken.task().value() + ";";
    }
    return values;
  };
  EXPECT_EQ(take_from(1, "emails/eu"), "emails/eu;");
  EXPECT_EQ(take_from(2, "emails"), "emails;");
}

TEST_F(QueuesTest, OperatorsSeeWhatFailedAndHaveItTriedAgain) {
  cluster_.put("emails/a", "");
  cluster_.put("emails/b", "");
  const auto first = take(calls_)->answer<v1::TasksTaken>();
  EXPECT_EQ(failed(first.tasks(0))->answer<v1::TaskEnded>().again(), true);
  const auto tasks = call_method<v1::TaskList>("Tasks", v1::ListTasks());
  ASSERT_EQ(tasks.tasks_size(), 2);
  EXPECT_EQ(tasks.tasks(0).state(), v1::LATER);
  EXPECT_EQ(tasks.tasks(0).attempts(), 1U);
  EXPECT_EQ(tasks.tasks(0).error(), "no such address");
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).later(), 1);
  EXPECT_EQ(call_method<v1::TasksRetried>("Retry", v1::RetryTasks()).tasks(), 1);
  cluster_.settle();
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).waiting(), 2);
  v1::RetryTasks one;
  one.set_queue("emails");
  one.set_task("b");
  EXPECT_NE(cluster_.call("/conclave.v1.Queues/Retry", one)->outcome().find("NO_TASK"), std::string::npos);
  // Fail the task until it moves to the dead-letter queue.
  for (int attempt = 0; attempt < 10; ++attempt) {
    const auto taken = take(calls_)->answer<v1::TasksTaken>();
    ASSERT_EQ(taken.tasks_size(), 1);
    EXPECT_EQ(taken.tasks(0).task().item(), "a");
    (void)failed(taken.tasks(0), 0);
    cluster_.settle();
  }
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).dead(), 1);
  EXPECT_EQ(call_method<v1::TasksRetried>("Retry", v1::RetryTasks()).tasks(), 1);
  EXPECT_EQ(call_method<v1::TaskList>("Tasks", v1::ListTasks()).tasks_size(), 2);
}

TEST_F(QueuesTest, TheAnswerToAFailureTellsADeadTaskFromOneThatIsGone) {
  cluster_.put("emails/a", "");
  v1::TaskEnded ended;
  do {
    ended = failed(take(calls_)->answer<v1::TasksTaken>().tasks(0), 0)->answer<v1::TaskEnded>();
    EXPECT_FALSE(ended.gone());
    cluster_.settle();
  } while (ended.again());
  ASSERT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).dead(), 1);
  // The first name has a dead letter from its earlier task, and the second has none.
  for (const char* key : {"emails/a", "emails/b"}) {
    cluster_.put(key, "");
    const auto taken = take(calls_)->answer<v1::TasksTaken>();
    // The failure arrives before the leader has taken the deleted task from its worker.
    etcdserverpb::DeleteRangeRequest deletion;
    deletion.set_key(key);
    const auto deleting = cluster_.open("/etcdserverpb.KV/DeleteRange", 1, {});
    deleting->send_request(deletion);
    deleting->half_close();
    ended = failed(taken.tasks(0))->answer<v1::TaskEnded>();
    EXPECT_TRUE(ended.gone()) << key;
    EXPECT_FALSE(ended.again()) << key;
  }
}

TEST_F(QueuesTest, AQueueIsForgottenOnceNobodyUsesIt) {
  v1::DeleteQueue request;
  request.set_name("emails");
  const auto outcome = [&] { return cluster_.call("/conclave.v1.Queues/Delete", request)->outcome(); };
  cluster_.put("emails/a", "");
  const auto taken = take(calls_)->answer<v1::TasksTaken>();
  EXPECT_NE(outcome().find("IN_USE"), std::string::npos);
  EXPECT_EQ(done(taken.tasks(0)), "OK");
  cluster_.settle();
  EXPECT_EQ(outcome(), "OK");
  EXPECT_NE(outcome().find("NO_QUEUE"), std::string::npos);
}

// The job runs for four hours of simulated time.
TEST_F(QueuesTest, AJobStaysWithItsWorkerForAsLongAsThatLives) {
  EXPECT_EQ(other_client_.open(), "OK");
  cluster_.put("emails/a", "");
  const auto taken = take(calls_)->answer<v1::TasksTaken>();
  const auto rival = take(other_client_);
  const auto keep_alive = [&](UnaryClient& calls) {
    v1::KeepSession request;
    *request.mutable_identity() = calls.identity();
    return cluster_.call("/conclave.v1.Sessions/KeepAlive", request)->outcome();
  };
  for (Duration passed{}; passed < 4h; passed += 5s) {
    cluster_.advance(5s);
    ASSERT_EQ(keep_alive(calls_), "OK");
    ASSERT_EQ(keep_alive(other_client_), "OK");
    ASSERT_EQ(rival->outcome(), "open");
  }
  for (int i = 0; i < 3 && rival->outcome() == "open"; ++i) {
    cluster_.advance(4s);
    EXPECT_EQ(keep_alive(other_client_), "OK");
  }
  ASSERT_EQ(rival->outcome(), "OK") << "the worker is gone";
  EXPECT_GT(rival->answer<v1::TasksTaken>().tasks(0).task().token(), taken.tasks(0).task().token());
  EXPECT_NE(done(taken.tasks(0)).find("SESSION_EXPIRED"), std::string::npos);
}

TEST_F(QueuesTest, WhereTasksHaveFilledTheQuotaLocksAndTasksGoOn) {
  v1::ChangeSettingsRequest quota;
  quota.mutable_settings()->set_quota_bytes(1 << 20);
  ASSERT_EQ(cluster_.call("/conclave.v1.Cluster/ChangeSettings", quota)->outcome(), "OK");
  const auto enqueue = [&](int task) {
    v1::EnqueueRequest request;
    request.mutable_enqueue()->set_queue("emails");
    request.mutable_enqueue()->set_task(std::to_string(task));
    request.mutable_enqueue()->set_payload(std::string(60'000, 'v'));
    return calls_.send_operation("Queues/Enqueue", request)->outcome();
  };
  int tasks = 0;
  while (enqueue(tasks) == "OK") ASSERT_LT(++tasks, 100);
  EXPECT_GT(tasks, 10);
  EXPECT_NE(enqueue(tasks).find("NO_SPACE"), std::string::npos);
  EXPECT_GT(calls_.hold("a lock"), 0);
  EXPECT_EQ(calls_.campaign("an election", "here")->outcome(), "OK");
  for (int i = 0; i < tasks; ++i) {
    const auto taken = take(calls_)->answer<v1::TasksTaken>();
    ASSERT_EQ(taken.tasks_size(), 1);
    ASSERT_EQ(done(taken.tasks(0)), "OK");
  }
  cluster_.advance(5s);
  EXPECT_EQ(enqueue(tasks), "OK") << "there is room again";
}

TEST_F(QueuesTest, HowQueuesStandIsMeasured) {
  cluster_.put("emails/a", "");
  cluster_.put("emails/b", "");
  (void)take(calls_);
  cluster_.advance(10s);
  std::string metrics;
  cluster_.service().on_http({.method = "GET", .target = "/metrics"},
                             [&](net::HttpResponse response) { metrics = std::move(response.body); });
  for (const std::string_view line :
       {"conclave_queue_tasks{queue=\"emails\",state=\"waiting\"} 1\n",
        "conclave_queue_tasks{queue=\"emails\",state=\"running\"} 1\n", "conclave_queue_workers{queue=\"emails\"} 0\n",
        "conclave_queue_oldest_seconds{queue=\"emails\"} 10.",
        "conclave_queue_longest_run_seconds{queue=\"emails\"} 10."}) {
    EXPECT_NE(metrics.find(line), std::string::npos) << line;
  }
}

TEST_F(QueuesTest, AQueueIsCreatedAndItsSettingsAreChanged) {
  (void)call_method<v1::QueueDeleted>("Delete", v1::DeleteQueue());
  v1::CreateQueue create;
  create.set_name("emails");
  create.mutable_settings()->set_attempts(3);
  create.mutable_settings()->set_open(true);
  EXPECT_FALSE(call_method<v1::QueueCreated>("Create", create).existed());
  v1::UpdateQueue update;
  update.set_name("emails");
  update.mutable_settings()->set_paused(true);
  EXPECT_EQ(call_method<v1::QueueUpdated>("Update", update).settings().attempts(), 3U);
  EXPECT_TRUE(call_method<v1::QueueCreated>("Create", create).settings().paused());
  create.mutable_settings()->set_attempts(4);
  EXPECT_NE(cluster_.call("/conclave.v1.Queues/Create", create)->outcome().find("QUEUE_DIFFERS"), std::string::npos);
  update.mutable_settings()->set_paused(false);
  update.mutable_settings()->set_attempts(0);
  EXPECT_NE(cluster_.call("/conclave.v1.Queues/Update", update)->outcome().find("INVALID_REQUEST"), std::string::npos);

  const auto waits = take(calls_);
  cluster_.put("emails/a", "");
  cluster_.settle();
  EXPECT_EQ(waits->outcome(), "open") << "neither the bad change nor the worker has ended the pause";
  update.mutable_settings()->clear_attempts();
  (void)call_method<v1::QueueUpdated>("Update", update);
  cluster_.settle();
  EXPECT_EQ(waits->outcome(), "OK");
}

TEST_F(QueuesTest, PurgeLeavesRunningTasksAndOtherQueues) {
  for (int i = 0; i < 300; ++i) cluster_.put(fmt::format("emails/t{}", i), "payload");
  cluster_.put("emails/eu/a", "");
  const auto waits = take(calls_);
  cluster_.settle();
  const auto purged = call_method<v1::QueuePurged>("Purge", v1::PurgeQueue());
  EXPECT_EQ(purged.tasks(), 299);
  EXPECT_EQ(purged.running(), 1);
  v1::DescribeTask show;
  show.set_task("t0");
  EXPECT_EQ(call_method<v1::TaskDescription>("Task", show).payload(), "payload");
  v1::CancelTask cancel;
  cancel.set_task("t0");
  EXPECT_EQ(call_method<v1::TaskCancelled>("Cancel", cancel).state(), v1::RUNNING);
  cluster_.settle();
  EXPECT_EQ(call_method<v1::QueueDescription>("Describe", v1::DescribeQueue()).running(), 0);
  v1::ListTasks nested;
  nested.set_queue("emails/eu");
  EXPECT_EQ(cluster_.call("/conclave.v1.Queues/Tasks", nested)->answer<v1::TaskList>().tasks_size(), 1);
}

TEST_F(QueuesTest, RetrySkipsADeadTaskThatAWorkerHas) {
  cluster_.put("emails.dead/held", "");
  cluster_.put("emails.dead/free", "");
  v1::TakeRequest request;
  request.mutable_take()->add_queues("emails.dead");
  const auto holds = calls_.send_operation("Queues/Take", request);
  cluster_.settle();
  const auto retried = call_method<v1::TasksRetried>("Retry", v1::RetryTasks());
  EXPECT_EQ(retried.tasks(), 1);
  EXPECT_EQ(retried.skipped(), 1);
}

TEST_F(QueuesTest, ARetryInTheDeadLetterQueueKeepsWhatIsKnownOfALetter) {
  const auto put_and_take = [&] {
    cluster_.put("emails/a", "");
    const auto taken = take(calls_);
    cluster_.settle();
    return taken->answer<v1::TasksTaken>().tasks(0);
  };
  v1::FailedRequest death;
  death.mutable_failed()->set_queue("emails");
  death.mutable_failed()->set_task("a");
  death.mutable_failed()->set_token(put_and_take().task().token());
  death.mutable_failed()->set_error("no such address");
  death.mutable_failed()->set_do_not_retry(true);
  ASSERT_EQ(calls_.send_operation("Queues/Failed", death)->outcome(), "OK");
  ASSERT_EQ(done(put_and_take()), "OK");
  cluster_.advance(1s);
  // After this, only the letter's record tells that its name was put again.
  etcdserverpb::PutRequest later;
  later.set_key("later");
  etcdserverpb::CompactionRequest compact;
  compact.set_revision(
      cluster_.call("/etcdserverpb.KV/Put", later)->answer<etcdserverpb::PutResponse>().header().revision());
  ASSERT_EQ(cluster_.call("/etcdserverpb.KV/Compact", compact)->outcome(), "OK");
  cluster_.advance(1s);

  v1::RetryTasks retry;
  retry.set_queue("emails.dead");
  EXPECT_EQ(cluster_.call("/conclave.v1.Queues/Retry", retry)->answer<v1::TasksRetried>().tasks(), 1);
  v1::DescribeTask show;
  show.set_queue("emails.dead");
  show.set_task("a");
  EXPECT_EQ(cluster_.call("/conclave.v1.Queues/Task", show)->answer<v1::TaskDescription>().error(), "no such address");
  const auto retried = call_method<v1::TasksRetried>("Retry", v1::RetryTasks());
  EXPECT_EQ(retried.tasks(), 0);
  EXPECT_EQ(retried.skipped(), 1);
}

TEST_F(QueuesTest, TheMethodsOfOlderServersRefuseWhatThoseWouldIgnore) {
  v1::PurgeQueue purge;
  purge.set_queue("emails");
  purge.set_keep_done(true);
  v1::RetryTasks retry;
  retry.set_queue("emails");
  retry.set_error_contains("timeout");
  for (const std::string suffix : {"", "More"}) {
    EXPECT_TRUE(cluster_.call("/conclave.v1.Queues/Purge" + suffix, purge)->outcome().contains("INVALID_REQUEST"));
    EXPECT_TRUE(cluster_.call("/conclave.v1.Queues/Retry" + suffix, retry)->outcome().contains("INVALID_REQUEST"));
  }
  purge.add_only_tasks("task");
  retry.set_whole_error(true);
  EXPECT_TRUE(cluster_.call("/conclave.v1.Queues/PurgeSome", purge)->outcome().contains("PurgeExactly"));
  EXPECT_TRUE(cluster_.call("/conclave.v1.Queues/RetrySome", retry)->outcome().contains("RetryExactly"));
}

TEST_F(QueuesTest, APurgeInPartsKeepsWhatIsPutAfterItBegan) {
  for (int i = 100; i < 400; ++i) cluster_.put(fmt::format("emails/{}", i), "");
  v1::PurgeQueue request;
  request.set_queue("emails");
  request.set_in_parts(true);
  auto part = call_method<v1::QueuePurged>("Purge", request);
  cluster_.put("emails/399", "again");
  cluster_.put("emails/new", "");
  int64_t tasks = part.tasks();
  for (; !part.cursor().empty(); tasks += part.tasks()) {
    request.set_cursor(part.cursor());
    part = call_method<v1::QueuePurged>("PurgeMore", request);
  }
  EXPECT_EQ(tasks, 299);
  EXPECT_EQ(call_method<v1::QueuePurged>("PurgeMore", request).tasks(), 0);
  request.set_cursor("AAAAAAAA");
  EXPECT_TRUE(cluster_.call("/conclave.v1.Queues/PurgeMore", request)->outcome().contains("INVALID_REQUEST"));
  EXPECT_EQ(call_method<v1::TaskList>("Tasks", v1::ListTasks()).tasks_size(), 2);
}

TEST_F(QueuesTest, ARetryInPartsGoesByAgeAndMeetsNoTaskTwice) {
  cluster_.put("emails.dead/eu/nested", "");
  for (int i = 399; i >= 100; --i) cluster_.put(fmt::format("emails.dead/{}", i), "");
  cluster_.put("emails/398", "");
  v1::RetryTasks request;
  request.set_in_parts(true);
  auto part = call_method<v1::TasksRetried>("Retry", request);
  EXPECT_EQ(part.skipped(), 1);
  EXPECT_EQ(call_method<v1::TaskList>("Tasks", v1::ListTasks()).tasks(0).task(), "273");
  cluster_.put("emails.dead/399", "has died again");
  cluster_.put("emails.dead/100", "has died again");
  int64_t tasks = part.tasks();
  for (; !part.cursor().empty(); tasks += part.tasks()) {
    request.set_cursor(part.cursor());
    part = call_method<v1::TasksRetried>("RetryMore", request);
    EXPECT_EQ(part.skipped(), 0);
  }
  EXPECT_EQ(tasks, 298);
}

}  // namespace
}  // namespace conclave::api
