// Tests queue consumers against a real server.
#include <gtest/gtest.h>

#include <condition_variable>
#include <mutex>
#include <set>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "conclave/client.h"
#include "tests/libraries/cpp_and_python/real_server.h"

namespace conclave::client {
namespace {

using namespace std::chrono_literals;

constexpr std::chrono::milliseconds kLong = 30s;

// Lets a test wait for the `changed` callback of a consumer.
class Changes {
 public:
  void notify() {
    const std::lock_guard lock(mutex_);
    has_changed_ = true;
    changed_.notify_all();
  }
  [[nodiscard]] bool wait() {
    std::unique_lock lock(mutex_);
    return changed_.wait_for(lock, kLong, [this] { return std::exchange(has_changed_, false); });
  }

 private:
  std::mutex mutex_;
  std::condition_variable changed_;
  bool has_changed_ = false;
};

class QueueOnAServerTest : public testing::Test {
 protected:
  static void SetUpTestSuite() { server_ = std::make_unique<RealServer>(); }
  static void TearDownTestSuite() { server_.reset(); }
  static std::string client_endpoint() { return server_->endpoint(); }

  const std::string queue = testing::UnitTest::GetInstance()->current_test_info()->name();
  Client client = std::move(*Client::open({.endpoints = server_->endpoint(), .request_timeout = 20s}));

 private:
  static inline std::unique_ptr<RealServer> server_;
};

TEST_F(QueueOnAServerTest, TasksAreTakenByManyThreadsAndEachIsDoneOnce) {
  constexpr int kTasks = 200;
  ASSERT_TRUE(client.create_queue(queue));
  EXPECT_EQ(client.kv().put(queue + "/record", "x").error().reason, reason::kNameTaken);
  EXPECT_EQ(client.update_queue(queue, {.open = true}).value().open, true);
  EXPECT_TRUE(client.describe_queue(queue).value().is_open);
  for (int i = 0; i < kTasks; ++i) {
    const auto put = client.kv().put(fmt::format("{}/{}", queue, i), "x");
    ASSERT_TRUE(put) << put.error().reason << ": " << put.error().message;
  }
  auto consumer = client.consume({queue}, {.capacity = 8});
  ASSERT_TRUE(consumer) << consumer.error().message;
  std::mutex mutex;
  std::multiset<std::string> done;
  std::vector<std::thread> threads;
  for (int i = 0; i < 8; ++i) {
    threads.emplace_back([&] {
      while (const auto task = consumer->take(kLong)) {
        EXPECT_TRUE(consumer->owns(*task));
        EXPECT_TRUE(consumer->done(*task));
        const std::lock_guard lock(mutex);
        done.insert(task->name);
        if (done.size() == kTasks) (void)consumer->stop(0ms);
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  EXPECT_EQ(done.size(), static_cast<size_t>(kTasks));
  EXPECT_EQ(std::set(done.begin(), done.end()).size(), static_cast<size_t>(kTasks));
  EXPECT_EQ(client.describe_queue(queue)->waiting, 0);
}

TEST_F(QueueOnAServerTest, FailedTasksAreRetriedAndListed) {
  ASSERT_TRUE(client.put_task(queue, "a", "poison"));
  auto consumer = client.consume({queue}, {.name = "w1"});
  ASSERT_TRUE(consumer) << consumer.error().message;
  const auto task = consumer->take(kLong);
  ASSERT_TRUE(task);
  EXPECT_EQ(task->value, "poison");
  EXPECT_EQ(client.describe_queue(queue)->longest->worker, "w1");
  ASSERT_TRUE(consumer->failed(*task, "no such address", 1h));
  EXPECT_EQ(consumer->done(*task).error().reason, "NOT_OWNER");
  const auto tasks = client.queue_tasks(queue);
  ASSERT_TRUE(tasks);
  ASSERT_EQ(tasks->size(), 1U);
  EXPECT_EQ(tasks->front().state, "LATER");
  EXPECT_EQ(tasks->front().error, "no such address");
  EXPECT_EQ(*client.retry_tasks(queue, "a"), 1);
  const auto again = consumer->take(kLong);
  ASSERT_TRUE(again);
  EXPECT_GT(again->token, task->token);
  ASSERT_TRUE(consumer->give_back(*again));
  ASSERT_TRUE(consumer->take(kLong)) << "it is the only worker";
}

TEST_F(QueueOnAServerTest, StoppingReturnsUntakenTasks) {
  for (const char* name : {"a", "b", "c"}) ASSERT_TRUE(client.put_task(queue, name, ""));
  {
    auto consumer = client.consume({queue}, {.capacity = 3});
    ASSERT_TRUE(consumer) << consumer.error().message;
    const auto task = consumer->take(kLong);
    ASSERT_TRUE(task);
    EXPECT_FALSE(consumer->stop(100ms)) << "one was taken";
    EXPECT_TRUE(consumer->done(*task));
    EXPECT_TRUE(consumer->stop(kLong));
    EXPECT_FALSE(consumer->take(0ms));
  }
  const auto tasks = client.queue_tasks(queue);
  ASSERT_TRUE(tasks);
  ASSERT_EQ(tasks->size(), 2U);
  EXPECT_EQ(tasks->front().attempts, 0U) << "nobody tried it";
  EXPECT_EQ(client.delete_queue(queue).error().reason, reason::kInUse);
  ASSERT_TRUE(client.purge_queue(queue));
  ASSERT_TRUE(client.delete_queue(queue));
}

TEST_F(QueueOnAServerTest, NobodyWaitsForAConsumerWhoseClientIsClosed) {
  auto other = Client::open({.endpoints = client_endpoint(), .request_timeout = 20s});
  ASSERT_TRUE(other);
  std::optional<Client> closing(std::move(*other));
  auto consumer = closing->consume({queue});
  ASSERT_TRUE(consumer) << consumer.error().message;
  closing.reset();
  EXPECT_FALSE(consumer->take(kLong));
  EXPECT_FALSE(consumer->done({.queue = queue, .name = "a", .token = 1}));
}

TEST_F(QueueOnAServerTest, BadOptionsAreRefused) {
  EXPECT_EQ(client.consume({}).error().reason, "INVALID_REQUEST");
  EXPECT_EQ(client.consume({"a/"}).error().reason, "INVALID_REQUEST");
  ASSERT_TRUE(client.create_pool(queue));
  EXPECT_EQ(client.consume({queue}).error().reason, "IS_A_POOL");
}

TEST_F(QueueOnAServerTest, ATaskThatRunsTooLongGoesToAnotherWorker) {
  ASSERT_TRUE(client.put_task(queue, "a", "x"));
  Consumer hanging = client.consume({queue}, {.run_max = 200ms}).value();
  const Task first = hanging.take(kLong).value();
  EXPECT_TRUE(hanging.stop(kLong));
  EXPECT_FALSE(hanging.owns(first));
  EXPECT_EQ(client.queue_tasks(queue).value().at(0).error, "it ran longer than run_max");
  Consumer other = client.consume({queue}, {}).value();
  const Task second = other.take(kLong).value();
  EXPECT_EQ(second.attempts, 1U);
  EXPECT_GT(second.token, first.token);
  EXPECT_FALSE(hanging.done(first));
  EXPECT_TRUE(other.done(second));
}

TEST_F(QueueOnAServerTest, ATaskThatNobodyTookInTimeCountsNoAttempt) {
  ASSERT_TRUE(client.put_task(queue, "a", "x"));
  Changes changes;
  const Consumer idle = client.consume({queue}, {.changed = [&] { changes.notify(); }, .run_max = 50ms}).value();
  for (std::set<int64_t> tokens{0}; tokens.size() < 3;) {
    ASSERT_TRUE(changes.wait());
    const TaskDescription task = client.queue_tasks(queue).value().at(0);
    ASSERT_EQ(task.attempts, 0U);
    tokens.insert(task.token);
  }
}

TEST_F(QueueOnAServerTest, LosingATaskLeavesThoseThatWereHandedOutWithIt) {
  ASSERT_TRUE(client.put_task(queue, "a", "x"));
  ASSERT_TRUE(client.put_task(queue, "b", "x"));
  Changes changes;
  Consumer consumer = client.consume({queue}, {.capacity = 2, .changed = [&] { changes.notify(); }}).value();
  const Task first = consumer.take(kLong).value();
  ASSERT_TRUE(client.kv().commit({.erasures = {queue + "/" + first.name}}));
  while (consumer.owns(first)) ASSERT_TRUE(changes.wait());
  const auto second = consumer.take(kLong);
  ASSERT_TRUE(second);
  EXPECT_EQ(second->token, first.token);
}

TEST_F(QueueOnAServerTest, SettingsAreChangedAndABadOneIsNamed) {
  EXPECT_TRUE(client.create_queue(queue, {.attempts = 3, .backoff = 2s}).value());
  EXPECT_EQ(client.create_queue(queue, {.attempts = 4}).error().reason, reason::kQueueDiffers);
  EXPECT_EQ(client.update_queue(queue, {.paused = true}).value().attempts, 3U);
  EXPECT_TRUE(client.update_queue(queue, {.attempts = 0, .paused = false}).error().message.contains("attempts"));
  EXPECT_TRUE(client.update_queue(queue, {.unique_for = -1s}).error().message.contains("unique_for"));
  const QueueSettings settings = client.describe_queue(queue).value().settings;
  EXPECT_EQ(settings.backoff, 2s);
  EXPECT_EQ(settings.paused, true);
}

TEST_F(QueueOnAServerTest, ManyTasksAreEnqueuedUnderAGuard) {
  ASSERT_TRUE(client.put_task(queue, "there", "old"));
  const auto put =
      client.enqueue(queue, {{.value = "1"}, {.value = "2"}, {.name = "there"}}, {.if_absent = true}).value();
  EXPECT_LT(put[0].name, put[1].name);
  EXPECT_EQ(put[1].result, EnqueueResult::kEnqueued);
  EXPECT_EQ(put[2].result, EnqueueResult::kAlreadyThere);
  EXPECT_EQ(client.describe_task(queue, "there").value().value, "old");
  EXPECT_EQ(client.enqueue(queue, {{}}, {.when = {{.key = "absent", .create_revision = 1}}}).error().reason,
            reason::kGuardFailed);
  EXPECT_EQ(client.enqueue(queue, {{.name = "\xff"}}).error().reason, reason::kInvalidRequest);
  EXPECT_EQ(client.cancel_task(queue, "there").value(), "WAITING");
  EXPECT_EQ(client.purge_queue(queue).value().tasks, 2);
}

TEST_F(QueueOnAServerTest, ATaskThatIsPutAgainIsAnnouncedAndGuardsNothing) {
  ASSERT_TRUE(client.put_task(queue, "a", "old"));
  Changes changes;
  Consumer consumer = client.consume({queue}, {.on_put_again = [&](const Task&) { changes.notify(); }}).value();
  const Task task = consumer.take(kLong).value();
  EXPECT_TRUE(client.enqueue(queue + "-next", {{}}, {.while_running = &task}));
  ASSERT_TRUE(client.put_task(queue, "a", "new"));
  EXPECT_TRUE(changes.wait());
  EXPECT_EQ(client.enqueue(queue + "-next", {{}}, {.while_running = &task}).error().reason, reason::kGuardFailed);
}

TEST_F(QueueOnAServerTest, AFailureChoosesWhatBecomesOfItsTask) {
  for (const char* name : {"a", "b"}) ASSERT_TRUE(client.put_task(queue, name, ""));
  Consumer consumer = client.consume({queue}).value();
  ASSERT_TRUE(
      consumer.fail(consumer.take(kLong).value(), {.error = "x" + std::string(150, '\xc3'), .do_not_retry = true}));
  EXPECT_EQ(client.describe_task(queue, "a").value().state, "DEAD");
  ASSERT_TRUE(consumer.fail(consumer.take(kLong).value(), failure_of({.reason = reason::kNoSpace})));
  EXPECT_EQ(client.describe_task(queue, "b").value().attempts, 0U);
  EXPECT_FALSE(failure_of({.reason = reason::kPermissionDenied}).was_refused);
}

TEST_F(QueueOnAServerTest, AHookAddsHeadersAndNeverFailsAnEnqueue) {
  Headers supplied = {{"traceparent", "00-1"}, {"tenant", "none"}};
  Client traced =
      Client::open({.endpoints = client_endpoint(), .request_timeout = 20s, .task_headers = [&] { return supplied; }})
          .value();
  ASSERT_TRUE(traced.create_queue(queue, {.keep_result = 1h}));
  ASSERT_TRUE(traced.enqueue(queue, {{.name = "a", .headers = {{"tenant", "acme"}}}}));
  EXPECT_EQ(client.describe_task(queue, "a").value().headers, (Headers{{"traceparent", "00-1"}, {"tenant", "acme"}}));
  supplied["large"] = std::string(2048, 'x');
  ASSERT_TRUE(traced.enqueue(queue, {{.name = "b"}}));
  EXPECT_TRUE(client.describe_task(queue, "b").value().headers.empty());
  EXPECT_EQ(client.enqueue(queue, {{.headers = supplied}}).error().reason, reason::kInvalidRequest);
}

}  // namespace
}  // namespace conclave::client
