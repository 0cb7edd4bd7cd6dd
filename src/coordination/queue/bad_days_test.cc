// One queue's backlog must not hold up another queue. The tests count entries and turns.
#include "coordination/claims/session_end.h"
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class BadDaysTest : public QueuesTest {
 protected:
  static constexpr size_t kFlood = CoordinatorOptions().pool_events_per_entry_max + 1;

  // These two leave the background work undone.
  void fill(const std::string& name, size_t count) {
    while (count > 0) {
      CommandBuilder command;
      for (size_t left = 4096; left > 0 && count > 0; --left) command.put(fmt::format("{}/{}", name, --count), "", {});
      backend_.apply({.kind = keyspace::CommandKind::kInternal}, command.build());
    }
  }
  void erase_below(const std::string& name) {
    std::string body;
    keyspace::append_bytes_field(body, 1, name + '/');
    keyspace::append_bytes_field(body, 2, name + '0');
    backend_.apply({.kind = keyspace::CommandKind::kDeleteRange}, body);
  }
  bool is_loaded(const std::string& queue) { return backend_.coordinator().queues().summary(queue).has_value(); }
  void run_until_assigned(const std::string& queue) {
    while (worker_of("0", queue) == "none") ASSERT_TRUE(backend_.step());
  }
};

TEST_F(BadDaysTest, TheQueuesOfANamespaceTakeTurns) {
  (void)consume(1, 1000, {"emails"});
  (void)consume(2, 1, {"payments"});
  fill("emails", 1000);
  fill("payments", 1);
  const LogIndex before = backend_.view().index();
  run_until_assigned("payments");
  EXPECT_EQ(backend_.view().index(), before.next());
}

TEST_F(BadDaysTest, AWorkersOrderOfQueuesStaysStrictEvenWhileTheFirstIsLoaded) {
  (void)consume(1, 10, {"urgent", "bulk"});
  fill("urgent", 3000);
  fill("bulk", 1);
  backend_.restart();
  EXPECT_EQ(worker_of("0", "urgent"), "w1");
  EXPECT_EQ(worker_of("0", "bulk"), "none");
}

TEST_F(BadDaysTest, AShortQueueIsServedWhileALongOneIsLoaded) {
  (void)consume(1, 1, {"emails"});
  (void)consume(2, 1, {"payments"});
  fill("emails", 3000);
  fill("payments", 1);
  backend_.coordinator().before_state_replaced(backend_.now);
  run_until_assigned("payments");
  EXPECT_FALSE(is_loaded("emails"));
}

TEST_F(BadDaysTest, ALargeDeletionOfOtherKeysReloadsNothing) {
  (void)consume(1, 1, {"cache/q"});
  (void)enqueue_later("delayed", 1h);
  fill("cache", kFlood);
  put("cache/q/0");
  erase_below("cache");
  EXPECT_TRUE(is_loaded("q") && is_loaded("cache/q"));
  backend_.settle();
  EXPECT_EQ(worker_of("0", "cache/q"), "none");
}

TEST_F(BadDaysTest, ALargeDeletionOfTasksReloadsOnlyTheirQueue) {
  (void)consume(1, 1);
  (void)consume(2, 1, {"payments"});
  (void)enqueue_later("delayed", 1h);
  put("q/running");
  fill("q", kFlood);
  erase_below("q");
  EXPECT_FALSE(is_loaded("q"));
  EXPECT_TRUE(is_loaded("payments"));
  put("q/next");
  EXPECT_EQ(running(), "next");
  EXPECT_FALSE(backend_.record_keys().contains("timer/"));
}

TEST_F(BadDaysTest, ACrashCountsWhileAnotherQueueIsLoaded) {
  (void)consume(1, 1);
  put("q/a");
  (void)consume(2, 1);
  CommandBuilder command;
  add_queue_sequencer_write(command.put(queue_key("new"), "", {}));
  backend_.apply({.kind = keyspace::CommandKind::kInternal}, command.build());
  ASSERT_FALSE(is_loaded("new"));
  expire(1);
  EXPECT_EQ(record_of("q", "a").attempts, 1U);
}

TEST_F(BadDaysTest, AWaitersExpiryReadsOnlyTheFrontOfItsLock) {
  for (int64_t session = 10; session < 110; ++session) {
    stream_.open(session);
    v1::SessionRequest request = TestStream::operation_of(session, 1);
    request.mutable_acquire()->add_names("counted");
    request.mutable_acquire()->set_at_once(3);
    request.mutable_acquire()->set_lock_delay_ms(1000);
    (void)round_trip(request);
  }
  LockFronts fronts;
  for (int64_t session = 10; session < 110; ++session)
    EXPECT_EQ(encode_expiry_with_lock_delay(backend_.view(), LeaseId(session), &fronts).has_value(), session < 13);
  EXPECT_LE(fronts.at("counted/").claims(), 16U);
}

TEST(WorkerFailuresCost, AWorkerThatComesOrFailsHasNoOtherReviewed) {
  WorkerFailures failures;
  for (int64_t number = 1; number <= 100; ++number) {
    const std::string name = std::to_string(number);
    failures.set_worker({}, {LeaseId(number), name}, true);
    if (number <= 2) continue;
    for (int attempt = 0; attempt < 3; ++attempt) failures.on_failure({}, {LeaseId(number), name}, "task");
    EXPECT_EQ(failures.take_changes(), std::set{LeaseId(number)});
  }
}

}  // namespace
}  // namespace conclave::coordination
