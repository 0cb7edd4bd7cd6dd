// Tests of the settings of queues, and of uniqueness and guards.
#include <cmath>
#include <set>

#include "coordination/queue/queue_settings.h"
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

using QueueControlsTest = QueuesTest;

TEST_F(QueueControlsTest, TheLimitOfRunningTasksHoldsAcrossWorkers) {
  set(R"({"running_max":3})");
  for (const char* task : {"a", "b", "c", "d", "e"}) put(fmt::format("q/{}", task));
  (void)consume(1, 2);
  (void)consume(2, 10);
  EXPECT_EQ(running(), "a b c");
  (void)done(1, "a", token_of("a"));
  EXPECT_EQ(running(), "b c d");
  set(R"({"paused":true})");
  EXPECT_EQ(running(), "b c d");
  set("{}");
  EXPECT_EQ(running(), "b c d e");
}

TEST_F(QueueControlsTest, AnAssignmentInFlightDoesNotOutliveAPause) {
  (void)consume(1, 1);
  std::string body;
  keyspace::append_bytes_field(body, 1, "q/a");
  backend_.apply({.kind = keyspace::CommandKind::kPut}, body);
  backend_.delay_write();
  set(R"({"paused":true})");
  backend_.apply_delayed_writes();
  EXPECT_EQ(running(), "");
}

TEST_F(QueueControlsTest, TheRateHoldsInAnyWindowAndAcrossARestart) {
  set(R"({"starts_per_second":2})");
  (void)consume(1, 10);
  put("q/a");
  backend_.advance(600ms);
  for (const char* task : {"b", "c", "d", "e", "f"}) put(fmt::format("q/{}", task));
  EXPECT_EQ(running(), "a b");
  backend_.advance(500ms);
  EXPECT_EQ(running(), "a b c");
  restart();
  backend_.advance(1s);
  EXPECT_EQ(running(), "a b c") << "the server no longer knows when those started";
  backend_.advance(20ms);
  EXPECT_EQ(running(), "a b c d e");
}

TEST_F(QueueControlsTest, AFractionalRateStartsNoSecondBatchWithinASecond) {
  set(R"({"starts_per_second":2.5})");
  (void)consume(1, 10);
  for (const char* task : {"a", "b", "c", "d", "e", "f", "g"}) put(fmt::format("q/{}", task));
  backend_.advance(1100ms);
  EXPECT_EQ(running(), "a b c");
  backend_.advance(200ms);
  EXPECT_EQ(running(), "a b c d e f");
}

TEST_F(QueueControlsTest, ARateJustBelowAWholeNumberStartsNoMoreThanThatNumber) {
  set(R"({"starts_per_second":2.99})");
  (void)consume(1, 10);
  for (const char* task : {"a", "b", "c", "d", "e", "f", "g"}) put(fmt::format("q/{}", task));
  backend_.advance(1s);
  EXPECT_EQ(running(), "a b c");
  backend_.advance(50ms);
  EXPECT_EQ(running(), "a b c d e f");
}

TEST_F(QueueControlsTest, KeysTakeTurns) {
  for (const char* task : {"big:1", "big:2", "big:3", "big:4", "small:1", "small:2", "x"})
    put(fmt::format("q/{}", task));
  set(R"({"running_per_key_max":100})");
  (void)consume(1, 1);
  std::string order;
  for (std::string task = running(); !task.empty(); task = running()) {
    order += task + " ";
    (void)done(1, task, token_of(task));
  }
  EXPECT_EQ(order, "big:1 small:1 x big:2 small:2 big:3 big:4 ");
}

TEST_F(QueueControlsTest, TheTasksOfAKeyRunInOrderAcrossRetries) {
  (void)consume(1, 10);
  put("q/k:1");
  set(R"({"running_per_key_max":1,"attempts":2})");
  for (const char* task : {"k:2", "k:3", "other:1"}) put(fmt::format("q/{}", task));
  EXPECT_EQ(running(), "k:1 other:1") << "a task that ran before the setting counts";
  (void)failed(1, "k:1");
  restart();
  EXPECT_EQ(running(), "other:1");
  backend_.advance(2s);
  EXPECT_EQ(running(), "k:1 other:1");
  (void)failed(1, "k:1");
  EXPECT_TRUE(exists("q.dead/k:1"));
  EXPECT_EQ(running(), "k:2 other:1");
  set("{}");
  EXPECT_EQ(running(), "k:2 k:3 other:1");
}

TEST_F(QueueControlsTest, AHandlerCanSayDoNotRetry) {
  (void)consume(1, 1);
  put("q/a", "bad");
  v1::SessionRequest request = operation_of(1);
  request.mutable_failed()->set_queue("q");
  request.mutable_failed()->set_task("a");
  request.mutable_failed()->set_token(token_of("a"));
  request.mutable_failed()->set_do_not_retry(true);
  EXPECT_EQ(answer_to(request), "ended");
  EXPECT_EQ(backend_.view().get("q.dead/a")->value, "bad");
}

TEST_F(QueueControlsTest, AnAssignmentInFlightDoesNotUndoARetry) {
  // With three attempts the assignment records the loss, and with two it buries the task.
  for (const int attempts : {3, 2}) {
    SCOPED_TRACE(attempts);
    const int64_t lost = 10 + attempts;
    const int64_t next = 20 + attempts;
    stream_.open(lost);
    stream_.open(next);
    set(fmt::format(R"({{"attempts":{}}})", attempts));
    (void)consume(lost, 1);
    put("q/a");
    (void)failed(lost, "a");
    backend_.advance(2s);
    (void)consume(next, 1);
    backend_.expire(lost);
    backend_.delay_write();
    CommandBuilder retry;
    ASSERT_EQ(add_failed_task_retry(backend_.view(), {.queue = "q", .task = "a"}, retry), RetryResult::kRetried);
    backend_.apply({.kind = keyspace::CommandKind::kInternal}, retry.build());
    backend_.apply_delayed_writes();
    backend_.advance(2s);
    ASSERT_EQ(running(), "a");
    EXPECT_EQ(record_of("q", "a").attempts, 1U) << "only the loss counts";
    (void)done(next, "a", token_of("a"));
    expire(next);
  }
}

TEST_F(QueueControlsTest, AUniqueNameIsRememberedHoweverItsTaskWasCompleted) {
  const auto unique = [](v1::EnqueueMany& request) { request.set_unique_for_ms(60'000); };
  (void)consume(1, 2);
  EXPECT_EQ(enqueue("a", unique), "enqueued");
  EXPECT_EQ(enqueue("b", unique), "enqueued");
  backend_.advance(1h);
  EXPECT_EQ(enqueue("a", unique), "enqueued ALREADY_THERE");
  (void)done(1, "a", token_of("a"));
  backend_.coordinator().set_leading(Term());
  backend_.erase("q/b");
  EXPECT_EQ(enqueue("b", unique), "enqueued RECENTLY_DONE") << "before the leader has noticed";
  restart();
  backend_.advance(60s);
  for (const char* task : {"a", "b"}) EXPECT_EQ(enqueue(task, unique), "enqueued RECENTLY_DONE");
  backend_.advance(1s);
  for (const char* task : {"a", "b"}) EXPECT_EQ(enqueue(task, unique), "enqueued");
}

TEST_F(QueueControlsTest, ARetriedEnqueueGetsTheSameAnswer) {
  put("q/old");
  v1::SessionRequest request = operation_of(3);
  request.mutable_enqueue_many()->set_queue("q");
  request.mutable_enqueue_many()->set_if_absent(true);
  for (const char* task : {"new", "old"}) request.mutable_enqueue_many()->add_tasks()->set_task(task);
  EXPECT_EQ(answer_to(request), "enqueued ENQUEUED ALREADY_THERE");
  erase("q/old");
  EXPECT_EQ(answer_to(request), "enqueued ENQUEUED ALREADY_THERE");
  EXPECT_FALSE(exists("q/old"));
}

TEST_F(QueueControlsTest, AGuardThatFailsEnqueuesNothing) {
  put("lock");
  const auto guarded_by = [](int64_t token) {
    return [token](v1::EnqueueMany& request) {
      request.add_guards()->set_key("lock");
      request.mutable_guards(0)->set_create_revision(token);
    };
  };
  const int64_t token = backend_.view().get("lock")->create.value();
  EXPECT_EQ(enqueue("a", guarded_by(token + 1)), "error GUARD_FAILED");
  EXPECT_FALSE(exists("q/a"));
  EXPECT_EQ(enqueue("a", guarded_by(token)), "enqueued");
}

TEST(QueueSettings, RetryDelaysStayBetweenTheFirstAndTheLongest) {
  EXPECT_NE(retry_delay_ms_of({}, 3, 7), retry_delay_ms_of({}, 3, 8)) << "they vary without settings too";
  const v1::QueueSettings settings = decode_queue_settings(R"({"backoff_ms":10000,"backoff_max_ms":60000})");
  for (const uint32_t failure : {1U, 2U, 4U, 999U}) {
    std::set<uint64_t> delays;
    for (uint64_t seed = 0; seed < 100; ++seed) delays.insert(retry_delay_ms_of(settings, failure, seed));
    EXPECT_GT(delays.size(), 50U);
    EXPECT_GE(*delays.begin(), failure < 4 ? 10'000 * failure : 48'000);
    EXPECT_LE(*delays.rbegin(), failure < 4 ? 12'500 * failure : 60'000);
  }
}

TEST(QueueSettings, ABadSettingIsNamed) {
  v1::QueueSettings settings;
  settings.set_starts_per_second(std::nan(""));
  EXPECT_TRUE(validate_settings(settings).starts_with("starts_per_second"));
  settings.Clear();
  settings.set_attempts(0);
  EXPECT_TRUE(validate_settings(settings).starts_with("attempts"));
  settings.Clear();
  settings.set_running_max(0);
  EXPECT_EQ(encode(settings), kNoQueueSettings);
}

TEST_F(QueueControlsTest, ABacklogOfOneNamespaceDoesNotDelayAnother) {
  backend_.coordinator().set_leading(Term());
  apply(CommandBuilder()
            .put_record(keyspace::namespace_record_key("a"),
                        keyspace::encode(keyspace::NamespaceRecord{.id = keyspace::NamespaceId(1), .prefix = "a/"}), {})
            .build());
  consume(1, 1000, {"a/q"});
  consume(2, 1);
  for (int i = 1000; i < 2000; ++i) put(fmt::format("a/q/{}", i));
  put("q/t");
  backend_.coordinator().set_leading(Term(++backend_.term));
  backend_.settle();
  const int64_t first_token = backend_.view().get(ownership_key("a/q", "1000"))->create.value();
  EXPECT_GT(backend_.view().get(ownership_key("a/q", "1999"))->create.value(), first_token);
  EXPECT_EQ(token_of("t"), first_token);
}

}  // namespace
}  // namespace conclave::coordination
