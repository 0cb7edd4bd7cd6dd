// Tests of what a queue does about consumers that fail their tasks.
#include <sstream>

#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class FailingConsumersTest : public QueuesTest {
 protected:
  // Session 1 has room for one task. Session 2 is busy with a long one.
  void begin(const std::string& attempts = "10", const std::string& more = "") {
    set(fmt::format(R"({{"attempts":{},"backoff_ms":100,"backoff_max_ms":100{}}})", attempts, more));
    put("q/long");
    (void)consume(2, 1);
    (void)consume(1, 1);
  }
  // Returns the task that the session runs, or an empty string.
  std::string task_of(int64_t session) {
    std::istringstream names(running());
    for (std::string name; names >> name;) {
      if (worker_of(name) == fmt::format("w{}", session)) return name;
    }
    return {};
  }
  // Makes the session fail whatever it gets, and returns how many attempts that were.
  int fail_for(Duration time, int64_t session = 1) {
    int attempts = 0;
    for (const Instant end = backend_.now + time; backend_.now < end; backend_.advance(50ms)) {
      for (std::string task = task_of(session); !task.empty(); task = task_of(session), ++attempts)
        (void)failed(session, task);
    }
    return attempts;
  }
  std::string set_aside() {
    std::string out;
    for (const v1::WorkerTrouble& each : backend_.coordinator().queues().workers_set_aside(backend_.now, "q"))
      out += fmt::format("{} {} {}", each.worker(), each.count(), each.last());
    return out;
  }
  std::string wait_reason() {
    return std::string(backend_.coordinator().queues().wait_reason(backend_.now, backend_.view(), "q").reason);
  }
  std::string postpone(const std::string& task, uint64_t delay_ms) {
    v1::SessionRequest request = operation_of(1);
    request.mutable_postpone()->set_queue("q");
    request.mutable_postpone()->set_task(task);
    request.mutable_postpone()->set_token(token_of(task));
    request.mutable_postpone()->set_delay_ms(delay_ms);
    return answer_to(request);
  }
  void put_many(int count) {
    for (int i = 0; i < count; ++i) put(fmt::format("q/t{}", i));
  }
};

TEST_F(FailingConsumersTest, ASingleFailureIsRetriedEvenIfAllOthersAreBusy) {
  begin("2");
  put("q/a");
  (void)failed(1, "a");
  backend_.advance(200ms);
  EXPECT_EQ(worker_of("a"), "w1");
}

TEST_F(FailingConsumersTest, ARetryGoesToAWorkerThatHasNotJustFailedIfOneHasRoom) {
  begin();
  put("q/a");
  (void)consume(2, 2);
  (void)failed(1, "a");
  backend_.advance(200ms);
  EXPECT_EQ(worker_of("a"), "w2") << "although it is more loaded";
}

TEST_F(FailingConsumersTest, AWorkerThatIsSetAsideGetsFreshTasksAtOnceAndRetriesAfterARest) {
  begin();
  put_many(8);
  EXPECT_EQ(fail_for(900ms), 8);
  EXPECT_EQ(set_aside(), "w1 8 t7");
  EXPECT_EQ(wait_reason(), "SET_ASIDE");
  EXPECT_EQ(fail_for(2500ms), 3);
  put("q/fresh");
  ASSERT_EQ(task_of(1), "fresh") << "the retries that wait do not block it";
  (void)done(1, "fresh", token_of("fresh"));
  EXPECT_EQ(set_aside(), "");
  EXPECT_EQ(task_of(1), "t0");
  EXPECT_EQ(backend_.record_keys().find("failing/"), std::string::npos);
}

TEST_F(FailingConsumersTest, RetriesTakeTurnsAtAWorkerThatIsSetAside) {
  begin();
  put_many(4);
  (void)fail_for(500ms);
  std::set<std::string> tried;
  for (int turn = 0; turn < 4; ++turn) {
    backend_.advance(5s);
    (void)failed(1, *tried.insert(task_of(1)).first);
  }
  EXPECT_EQ(tried, (std::set<std::string>{"t0", "t1", "t2", "t3"}));
}

TEST_F(FailingConsumersTest, EveryFailureCostsAnAttemptAndTheLastWaitsTenRests) {
  begin("5");
  put("q/a");
  EXPECT_EQ(fail_for(10s), 4);
  EXPECT_EQ(record_of("q", "a").attempts, 4U);
  EXPECT_EQ(wait_reason(), "SET_ASIDE");
  EXPECT_EQ(fail_for(2s), 1);
  EXPECT_TRUE(exists("q.dead/a"));
}

TEST_F(FailingConsumersTest, ALastRetryBlocksNoOther) {
  begin("4");
  put("q/a");
  ASSERT_EQ(fail_for(1s), 3);
  put("q/b");
  EXPECT_EQ(fail_for(5s), 3);
  EXPECT_EQ(record_of("q", "a").attempts, 3U);
}

TEST_F(FailingConsumersTest, TheEvidenceLapsesUntilTheNextFailure) {
  begin("3");
  put("q/a");
  (void)fail_for(19s);
  EXPECT_EQ(set_aside(), "w1 3 a");
  backend_.advance(2s);
  EXPECT_EQ(set_aside(), "");
  put("q/b");
  (void)failed(1, "b");
  EXPECT_EQ(set_aside(), "w1 4 b");
}

TEST_F(FailingConsumersTest, TheLastHealthyWorkerHasTenMinutesToReturn) {
  begin("100");
  put("q/a");
  (void)fail_for(1s);
  (void)consume(2, 0);
  (void)fail_for(5min);
  EXPECT_EQ(fail_for(4min), 4) << "the longest rest is a minute";
  (void)fail_for(150s);
  EXPECT_EQ(set_aside(), "");
  EXPECT_TRUE(exists("q.dead/a"));
}

TEST_F(FailingConsumersTest, PostponingCostsNoAttemptIsNoFailureAndKeepsTheOrderOfAKey) {
  begin("1", R"(,"running_per_key_max":1)");
  put("q/k:first");
  put("q/k:second");
  for (int round = 0; round < 12; ++round) {
    ASSERT_EQ(task_of(1), "k:first");
    (void)postpone("k:first", 5000);
    backend_.advance(4999ms);
    EXPECT_EQ(wait_reason(), "PER_KEY_MAX");
    backend_.advance(3ms);
  }
  EXPECT_EQ(record_of("q", "k:first").attempts, 0U);
  EXPECT_EQ(set_aside(), "");
}

TEST_F(FailingConsumersTest, PostponedTasksTakeTurnsWithYoungerOnes) {
  begin();
  put_many(3);
  for (const int per_key : {0, 1, 2}) {
    set(fmt::format(R"({{"running_per_key_max":{}}})", per_key));
    std::string order;
    for (int turn = 0; turn < 6; ++turn) {
      order += task_of(1);
      (void)postpone(task_of(1), 0);
    }
    EXPECT_EQ(order, "t0t1t2t0t1t2") << per_key;
  }
}

TEST_F(FailingConsumersTest, APostponedTaskThatIsPutAgainReturnsToItsPlace) {
  begin();
  put_many(3);
  (void)postpone("t0", 0);
  ASSERT_EQ(task_of(1), "t1");
  put("q/t0");
  (void)postpone("t1", 0);
  EXPECT_EQ(task_of(1), "t0");
}

TEST_F(FailingConsumersTest, PostponedTasksKeepNoRetryFromAWorkerThatIsSetAside) {
  begin();
  put("q/parent");
  (void)fail_for(500ms);
  put("q/poll");
  backend_.advance(2s);
  (void)postpone("poll", 0);
  EXPECT_EQ(task_of(1), "parent");
}

TEST_F(FailingConsumersTest, AnEmptyTakeDoesNotSetTheOnlyWorkerAside) {
  set(R"({"backoff_ms":100,"backoff_max_ms":100})");
  (void)consume(1, 1);
  put("q/a");
  (void)fail_for(50ms);
  (void)consume(2, 1, {"q"}, true);
  (void)consume(2, 0);
  EXPECT_EQ(fail_for(3s), 9);
}

TEST_F(FailingConsumersTest, OnlyTheSeventhLossInCompanyMakesSuspects) {
  put_many(2);
  for (int64_t session = 10; session < 17; ++session) {
    stream_.open(session);
    (void)consume(session, 8);
    EXPECT_EQ(running(), "t0 t1");
    expire(session);
  }
  (void)consume(1, 8);
  EXPECT_EQ(running(), "t0");
  EXPECT_EQ(wait_reason(), "CRASHES");
  EXPECT_EQ(record_of("q", "t0").attempts, 0U);
}

TEST_F(FailingConsumersTest, DeadLettersCountAsFailures) {
  begin("1");
  put_many(5);
  (void)fail_for(1s);
  EXPECT_EQ(set_aside(), "w1 5 t4");
  (void)consume(2, 10);
  backend_.advance(1s);
  put("q/fresh");
  put("q/second");
  EXPECT_EQ(worker_of("fresh") + worker_of("second"), "w1w2") << "once rested, it is an equal for fresh tasks";
}

TEST_F(FailingConsumersTest, ADeadLetterThatAUserPutsTurnsNoSuccessIntoAFailure) {
  begin();
  for (const std::string task : {"a", "b", "c"}) {
    put("q/" + task);
    ASSERT_EQ(task_of(1), task);
    put("q.dead/" + task);
    (void)done(1, task, token_of(task));
  }
  EXPECT_EQ(set_aside(), "");
}

TEST_F(FailingConsumersTest, TheOrderOfAKeyHoldsWhileItsRetryWaits) {
  begin("10", R"(,"running_per_key_max":1)");
  for (int i = 0; i < 5; ++i) put(fmt::format("q/k{}:first", i));
  (void)fail_for(500ms);
  put("q/k0:second");
  EXPECT_EQ(task_of(1), "");
  put("q/other:first");
  EXPECT_EQ(task_of(1), "other:first");
}

TEST_F(FailingConsumersTest, AWorkerAloneIsNeverSetAside) {
  set(R"({"backoff_ms":100,"backoff_max_ms":100})");
  (void)consume(1, 1);
  put("q/a");
  EXPECT_EQ(fail_for(3s), 10);
  EXPECT_TRUE(exists("q.dead/a"));
}

TEST_F(FailingConsumersTest, AfterAnOutageEachWorkerIsClearedByItsOwnSuccess) {
  begin("2");
  (void)failed(2, "long");
  put_many(30);
  for (int i = 0; i < 6; ++i) {
    for (const int64_t session : {1, 2}) (void)failed(session, task_of(session));
  }
  EXPECT_EQ(set_aside(), "");
  for (const int64_t session : {1, 2}) (void)done(session, task_of(session), token_of(task_of(session)));
  EXPECT_EQ(set_aside(), "");
}

TEST_F(FailingConsumersTest, ANewSessionOfTheSameNameBeginsWithItsStreak) {
  begin();
  put_many(5);
  (void)fail_for(500ms);
  backend_.advance(1s);
  expire(1);
  v1::SessionRequest request = operation_of(3);
  request.mutable_consume()->add_queues("q");
  request.mutable_consume()->set_capacity(5);
  request.mutable_consume()->set_worker("w1");
  (void)round_trip(request);
  EXPECT_EQ(set_aside(), "w1 6 t0");
}

}  // namespace
}  // namespace conclave::coordination
