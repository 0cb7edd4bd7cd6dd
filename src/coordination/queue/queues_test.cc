// Tests of queues through the session protocol.
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

TEST_F(QueuesTest, ATaskIsHandedOutAndDone) {
  EXPECT_EQ(consume(1, 1), "1#1 consuming; 1 items of q whole");
  put("q/a", "hello");
  const int64_t token = token_of("a");
  EXPECT_EQ(stream_.responses(), fmt::format("1 items of q +a@{}=hello", token));
  EXPECT_EQ(done(2, "a", token), "2#2 error NOT_OWNER");
  EXPECT_EQ(done(1, "a", token + 1), "1#3 error NOT_OWNER");
  EXPECT_EQ(done(1, "a", token), "1#4 ended");
  EXPECT_FALSE(exists("q/a"));
  EXPECT_EQ(worker_of("a"), "none");
  EXPECT_EQ(done(1, "a", token), "1#5 error NOT_OWNER");
}

TEST_F(QueuesTest, TheOldestComesFirstAndNoWorkerGetsMoreThanItTakes) {
  for (const char* task : {"c", "a", "b", "d"}) put(fmt::format("q/{}", task));
  (void)consume(1, 2);
  EXPECT_EQ(worker_of("c"), "w1");
  EXPECT_EQ(worker_of("a"), "w1");
  EXPECT_EQ(worker_of("b"), "none");
  (void)consume(2, 1);
  EXPECT_EQ(worker_of("b"), "w2");
  (void)done(1, "a", token_of("a"));
  EXPECT_EQ(worker_of("d"), "w1");
}

TEST_F(QueuesTest, WhatIsUrgentComesFirst) {
  put("q/a");
  put("urgent/b");
  put("urgent/c");
  (void)consume(1, 1, {"urgent", "q"});
  EXPECT_EQ(worker_of("b", "urgent"), "w1");
  (void)consume(1, 2, {"urgent", "q"});
  EXPECT_EQ(worker_of("c", "urgent"), "w1");
  EXPECT_EQ(worker_of("a"), "none");
  (void)consume(1, 3, {"urgent", "q"});
  EXPECT_EQ(worker_of("a"), "w1");
}

TEST_F(QueuesTest, ATaskThatIsPutAgainIsDoneAgain) {
  (void)consume(1, 1);
  put("q/a", "one");
  const int64_t token = token_of("a");
  put("q/a", "two");
  EXPECT_EQ(token_of("a"), token) << "who has it has it still";
  (void)stream_.responses();
  const std::string responses = done(1, "a", token);
  EXPECT_TRUE(responses.starts_with("1#2 ended, again")) << responses;
  EXPECT_TRUE(responses.ends_with("=two")) << responses;
  EXPECT_GT(token_of("a"), token);
  (void)done(1, "a", token_of("a"));
  EXPECT_FALSE(exists("q/a"));
}

TEST_F(QueuesTest, ATaskMayBeEndedByATransactionOfItsWorker) {
  (void)consume(1, 1);
  put("q/a");
  const int64_t token = token_of("a");
  // An etcd client completes the task by deleting its key.
  backend_.erase("q/a");
  put("q/b");
  EXPECT_EQ(worker_of("a"), "none") << "the leader cleans up";
  EXPECT_EQ(worker_of("b"), "w1");
  // The task is deleted and recreated before the leader has cleaned up.
  backend_.erase("q/b");
  backend_.lose_write();
  put("q/b", "new");
  backend_.advance(std::chrono::seconds(1));
  EXPECT_EQ(worker_of("b"), "w1");
  EXPECT_GT(token_of("b"), token);
  const std::string responses = stream_.responses();
  EXPECT_TRUE(responses.find("!a@") != std::string::npos) << responses;
  EXPECT_TRUE(responses.ends_with("=new")) << responses;
}

TEST_F(QueuesTest, WhatALostSessionHadIsHandedOutAgain) {
  (void)consume(1, 2);
  put("q/a");
  put("q/b");
  const int64_t token = token_of("a");
  (void)consume(2, 2);
  (void)stream_.responses();
  backend_.expire(1);
  EXPECT_EQ(stream_.responses().substr(0, 15), "1 ended EXPIRED");
  EXPECT_EQ(worker_of("a"), "w2");
  EXPECT_EQ(worker_of("b"), "w2");
  EXPECT_GT(token_of("a"), token);
  EXPECT_EQ(record_of("q", "a").attempts, 0U) << "it did not run alone";
}

class DeadLetterRaceTest : public QueuesTest, public testing::WithParamInterface<std::vector<std::string>> {};

TEST_P(DeadLetterRaceTest, ADeadLetterIsNotWrittenAndAssignedAtOneRevision) {
  set(R"({"attempts":1})");
  (void)consume(1, 1);
  put("q/a", "new");
  (void)consume(3, 1, {"q.dead"});
  (void)consume(3, 0, {"q.dead"});
  put("q.dead/a", "old");
  expire(1);
  (void)consume(2, 2, GetParam());
  const auto letter = backend_.view().get("q.dead/a");
  const auto owner = backend_.view().get(ownership_key("q.dead", "a"));
  ASSERT_TRUE(letter && owner);
  EXPECT_EQ(letter->value, "new");
  EXPECT_NE(letter->mod, owner->create);
}

INSTANTIATE_TEST_SUITE_P(EitherQueueFirst, DeadLetterRaceTest,
                         testing::Values(std::vector<std::string>{"q", "q.dead"},
                                         std::vector<std::string>{"q.dead", "q"}));

TEST_F(QueuesTest, WhatIsGivenBackWasNotTried) {
  (void)consume(1, 1);
  put("q/a");
  v1::SessionRequest back = operation_of(1);
  back.mutable_give_back()->set_pool("q");
  back.mutable_give_back()->set_item("a");
  back.mutable_give_back()->set_token(token_of("a"));
  (void)consume(1, 0);
  (void)round_trip(back);
  EXPECT_EQ(worker_of("a"), "none");
  EXPECT_EQ(record_of("q", "a").attempts, 0U);
}

TEST_F(QueuesTest, AFailureIsTriedAgainLaterAndTheTenthIsTheLast) {
  (void)consume(1, 1);
  put("q/a", "poison");
  for (uint32_t attempt = 1; attempt < kTaskAttemptsDefault; ++attempt) {
    const std::string responses = failed(1, "a");
    EXPECT_TRUE(responses.ends_with("ended, again")) << responses;
    EXPECT_EQ(record_of("q", "a").attempts, attempt);
    EXPECT_EQ(worker_of("a"), "none");
    EXPECT_EQ(backend_.coordinator().queues().summary("q")->delayed, 1U);
    const std::chrono::milliseconds delay(1000 << (attempt - 1));
    backend_.advance(delay);
    EXPECT_EQ(worker_of("a"), "none");
    backend_.advance(delay / 4 + delay / 50);  // the jitter, and the margin for drift
    EXPECT_EQ(worker_of("a"), "w1");
    const std::string told = stream_.responses();
    EXPECT_TRUE(told.ends_with(fmt::format("=poison after {}", attempt))) << told;
  }
  const std::string responses = failed(1, "a", "no such address");
  EXPECT_TRUE(responses.ends_with("ended")) << responses;
  EXPECT_FALSE(exists("q/a"));
  EXPECT_EQ(backend_.view().system_record(task_record_key("q", "a")), nullptr);
  EXPECT_EQ(backend_.view().get("q.dead/a")->value, "poison");
  EXPECT_EQ(record_of("q.dead", "a").error, "no such address");
  CommandBuilder retry;
  ASSERT_EQ(add_dead_task_retry(backend_.view(), {.queue = "q", .task = "a"}, 0, retry), RetryResult::kRetried);
  apply(retry.build());
  EXPECT_EQ(worker_of("a"), "w1");
  EXPECT_EQ(record_of("q", "a").attempts, 0U);
  EXPECT_FALSE(exists("q.dead/a"));
}

TEST_F(QueuesTest, ATaskThatTakesItsWorkersAlongDiesToo) {
  put("q/a", "poison");
  for (int64_t session = 10; session < 10 + kTaskAttemptsDefault; ++session) {
    stream_.open(session);
    (void)consume(session, 1);
    EXPECT_NE(worker_of("a"), "none");
    backend_.expire(session);
    backend_.settle();
  }
  (void)consume(1, 1);
  EXPECT_FALSE(exists("q/a"));
  EXPECT_EQ(backend_.view().get("q.dead/a")->value, "poison");
}

TEST_F(QueuesTest, ADelayedTaskComesWhenItIsDue) {
  (void)consume(1, 1);
  v1::SessionRequest request = operation_of(2);
  request.mutable_enqueue()->set_queue("q");
  request.mutable_enqueue()->set_task("a");
  request.mutable_enqueue()->set_payload("later");
  request.mutable_enqueue()->set_delay_ms(60'000);
  EXPECT_EQ(round_trip(request), "2#2 enqueued");
  EXPECT_EQ(worker_of("a"), "none");
  backend_.advance(60s);
  EXPECT_EQ(worker_of("a"), "none");
  backend_.advance(620ms);
  EXPECT_EQ(worker_of("a"), "w1");
}

TEST_F(QueuesTest, WhoTakesOnceIsGivenNothingMore) {
  for (const char* task : {"a", "b", "c"}) put(fmt::format("q/{}", task));
  (void)consume(1, 2, {"q"}, true);
  EXPECT_EQ(worker_of("a"), "w1");
  EXPECT_EQ(worker_of("b"), "w1");
  (void)done(1, "a", token_of("a"));
  EXPECT_EQ(worker_of("c"), "none");
}

TEST_F(QueuesTest, AnIndexIsReadFromTheState) {
  (void)consume(1, 3);
  for (int i = 0; i < 50; ++i) put(fmt::format("q/{:02}", i));
  put("q/deeper/item");
  backend_.put("q/claim", LeaseId(3));
  backend_.coordinator().before_state_replaced(backend_.now);
  backend_.settle();
  const auto summary = backend_.coordinator().queues().summary("q");
  ASSERT_TRUE(summary);
  EXPECT_EQ(summary->waiting, 47U);
  EXPECT_EQ(summary->running, 3U);
  EXPECT_EQ(summary->workers, 1U);
  EXPECT_EQ(summary->longest_running_task, "00");
  EXPECT_EQ(worker_of("03"), "none");
}

TEST_F(QueuesTest, AQueueThatIsForgottenWhileItIsReadHoldsUpNoOther) {
  (void)consume(1, 1);
  (void)consume(2, 1, {"z"});
  (void)consume(2, 0, {"z"});
  backend_.coordinator().before_state_replaced(backend_.now);
  while (!backend_.coordinator().queues().summary("q")) ASSERT_TRUE(backend_.step());
  ASSERT_FALSE(backend_.coordinator().queues().summary("z"));
  apply(encode_delete_queue(backend_.view(), "z"));
  put("q/a");
  EXPECT_EQ(worker_of("a"), "w1");
}

TEST_F(QueuesTest, NoTwoDecisionsAreMadeOnOneState) {
  put("q/a");
  v1::SessionRequest request = operation_of(1);
  request.mutable_consume()->add_queues("urgent");
  request.mutable_consume()->add_queues("q");
  request.mutable_consume()->set_capacity(1);
  stream_.send_request(request);
  while (backend_.writes_waiting() == 0 || !backend_.coordinator().queues().summary("q")) ASSERT_TRUE(backend_.step());
  // The assignment stays in flight while a snapshot makes the server forget it.
  backend_.delay_write();
  backend_.coordinator().before_state_replaced(backend_.now);
  put("urgent/b");
  EXPECT_EQ(worker_of("b", "urgent"), "1");
  backend_.apply_delayed_writes();
  EXPECT_EQ(worker_of("a"), "none") << "it takes one";
}

TEST_F(QueuesTest, BadRequestsAreRefused) {
  EXPECT_EQ(consume(1, 1, {"a/"}), "1#1 error INVALID_REQUEST");
  EXPECT_EQ(consume(1, 1001), "1#2 error INVALID_REQUEST");
  EXPECT_EQ(consume(1, 1, {}), "1#3 error INVALID_REQUEST");
  EXPECT_EQ(done(1, "a/b", 1), "1#4 error INVALID_REQUEST");
  EXPECT_EQ(done(1, "a", 0), "1#5 error INVALID_REQUEST");
  apply(CommandBuilder().put(pool_key("p"), "{}", {}).build());
  EXPECT_EQ(consume(1, 1, {"p"}), "1#6 error IS_A_POOL");
}

TEST(QueueRecords, AreReadAsTheyWereWritten) {
  const ConsumerRecord consumer{.capacity = 7, .once = true, .worker = "w", .queues = {"a", "b/c"}};
  ConsumerRecord consumer_again;
  ASSERT_TRUE(decode(encode(consumer), consumer_again));
  EXPECT_EQ(consumer_again, consumer);
  EXPECT_EQ(parse_consumer_record_key(consumer_record_key(LeaseId(0x1f))), LeaseId(0x1f));
  const TaskRecord task{.created = Revision(9), .attempts = 3, .error = "no"};
  TaskRecord task_again;
  ASSERT_TRUE(decode(encode(task), task_again));
  EXPECT_EQ(task_again, task);
  EXPECT_FALSE(decode("", task_again));
  EXPECT_FALSE(decode(encode(task) + "x", task_again));
  EXPECT_EQ(parse_task_record_key(task_record_key("q", "t"), kTaskRecordPrefix)->task, "t");
}

TEST(RevisionTimes, KnowTheAgeOfARevision) {
  RevisionTimes times;
  const Instant start{std::chrono::hours(1)};
  for (int second = 0; second < 10'000; ++second)
    times.record_revision(start + std::chrono::seconds(second), Revision(second));
  const Instant now = start + std::chrono::seconds(10'000);
  EXPECT_EQ(times.age_of(now, Revision(9'990)), 10s);
  EXPECT_NEAR(std::chrono::duration<double>(times.age_of(now, Revision(1'000))).count(), 9'000, 200);
  EXPECT_EQ(times.age_of(now, Revision(20'000)), 0s);
}

}  // namespace
}  // namespace conclave::coordination
