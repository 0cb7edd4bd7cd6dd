// Tests of what goes wrong in queues only with time: delays, blame, putting again, and leftovers.
#include "coordination/claims/session_end.h"
#include "coordination/common/namespace_room.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

using QueueLifeTest = QueuesTest;

// ---- Time ----

TEST_F(QueueLifeTest, ADelaySurvivesRestarts) {
  (void)consume(1, 1);
  EXPECT_EQ(enqueue_later("a", 660s), "enqueued");
  const Instant began = backend_.now;
  int restarts = 0;
  for (; running().empty() && restarts < 100; ++restarts) {
    for (int step = 0; step < 203 && running().empty(); ++step) backend_.advance(100ms);
    restart();
  }
  EXPECT_GE(backend_.now - began, 666s) << "this clock may run 1 % fast";
  EXPECT_LE(backend_.now - began, 667s + restarts * 10s) << "each loses the time since its last tick";
}

TEST_F(QueueLifeTest, ANewLeaderThatDidNotRestartLosesNoTime) {
  (void)consume(1, 1);
  (void)enqueue_later("a", 30s);
  backend_.advance(5s);
  backend_.coordinator().set_leading(Term());
  backend_.advance(24700ms);
  backend_.coordinator().set_leading(Term(++backend_.term));
  backend_.advance(290ms);
  EXPECT_EQ(running(), "");
  backend_.advance(30ms);
  EXPECT_EQ(running(), "a");
}

TEST_F(QueueLifeTest, TheClockTicksOnlyWhileADelayIsPending) {
  (void)enqueue_later("a", 10s);
  const uint64_t before = backend_.index();
  backend_.advance(11s);
  EXPECT_LE(backend_.index() - before, 22U);
  EXPECT_EQ(backend_.record_keys(), "");
  const uint64_t idle = backend_.index();
  backend_.advance(24h);
  EXPECT_EQ(backend_.index(), idle);
}

TEST_F(QueueLifeTest, ATickThatArrivesLateShortensNoDelay) {
  (void)consume(1, 1);
  (void)enqueue_later("a", 10s);
  backend_.advance(2s);
  backend_.now = backend_.coordinator().next_deadline();
  backend_.coordinator().tick(backend_.now);
  backend_.delay_write();
  backend_.advance(3s);
  backend_.apply_delayed_writes();
  backend_.advance(4500ms);
  EXPECT_EQ(running(), "");
  backend_.advance(700ms);
  EXPECT_EQ(running(), "a");
}

TEST_F(QueueLifeTest, ALeaderLosesNoTimeToATickThatItHadGivenUpOn) {
  (void)consume(1, 1);
  (void)enqueue_later("a", 10s);
  backend_.advance(2s);
  backend_.now = backend_.coordinator().next_deadline();
  backend_.coordinator().tick(backend_.now);
  backend_.delay_write();
  backend_.now += 3s;
  backend_.apply_delayed_writes();
  backend_.advance(4500ms);
  EXPECT_EQ(running(), "");
  backend_.advance(700ms);
  EXPECT_EQ(running(), "a");
}

TEST_F(QueueLifeTest, ADelayOfAnEarlierReleaseBecomesATimer) {
  apply(CommandBuilder()
            .put("q/a", "", {})
            .grant(LeaseId(77), 100'000)
            .put_record(delay_record_key("q", "a"), encode_delay_record({}), LeaseId(77))
            .build());
  (void)consume(1, 1);
  EXPECT_FALSE(backend_.view().lease(LeaseId(77)));
  backend_.advance(70s);
  restart();
  backend_.advance(30s);
  EXPECT_EQ(running(), "");
  backend_.advance(30s);
  EXPECT_EQ(running(), "a") << "a lease would have started again";
}

TEST_F(QueueLifeTest, ALockDelayGoesOnAcrossRestarts) {
  v1::SessionRequest acquire = operation_of(1);
  acquire.mutable_acquire()->add_names("backup");
  acquire.mutable_acquire()->set_lock_delay_ms(30'000);
  (void)round_trip(acquire);
  apply(encode_expiry_with_lock_delay(backend_.view(), LeaseId(1)).value());
  for (int round = 0; round < 3; ++round) {
    backend_.advance(10s);
    backend_.restart();
  }
  EXPECT_TRUE(exists("backup/1"));
  // Each restart may lose an eighth of what remains.
  backend_.advance(8s);
  EXPECT_FALSE(exists("backup/1"));
  EXPECT_EQ(backend_.record_keys(), "");
}

// ---- Blame ----

TEST_F(QueueLifeTest, OnlyTheTaskThatKillsItsWorkersIsCharged) {
  for (const char* task : {"good1", "poison", "good2", "good3", "good4"}) put(fmt::format("q/{}", task));
  for (int64_t session = 10; exists("q/poison") && session < 40; ++session) {
    stream_.open(session);
    (void)consume(session, 8);
    for (const char* task : {"good1", "good2", "good3", "good4", "good1", "good2", "good3", "good4"}) {
      if (token_of("poison") != 0 || token_of(task) == 0) continue;
      EXPECT_EQ(record_of("q", task).attempts, 0U);
      (void)done(session, task, token_of(task));
    }
    if (token_of("poison") != 0) expire(session);
  }
  EXPECT_TRUE(exists("q.dead/poison"));
  for (const char* task : {"good1", "good2", "good3", "good4"}) EXPECT_FALSE(exists(fmt::format("q.dead/{}", task)));
}

TEST_F(QueueLifeTest, OneWorkerDrainsForASuspectWhileTheOthersGoOn) {
  put("q/a");
  put("q/b");
  for (int64_t session = 20; session <= 20 + kHarmlessLossesMax; ++session) {
    stream_.open(session);
    (void)consume(session, 2);
    expire(session);
  }
  stream_.open(11);
  (void)consume(11, 2);
  for (const char* task : {"c", "d"}) put(fmt::format("q/{}", task));
  (void)consume(1, 1);
  (void)consume(2, 1);
  (void)consume(1, 4);
  (void)consume(2, 4);
  expire(11);
  EXPECT_EQ(running(), "c d") << "both are suspects, and no worker is idle";
  put("q/e");
  EXPECT_EQ(worker_of("e"), "w2");
  (void)done(1, "c", token_of("c"));
  EXPECT_EQ(worker_of("a"), "w1");
  put("q/f");
  EXPECT_EQ(running(), "a d e") << "w1 runs a alone, and w2 drains for b";
}

TEST_F(QueueLifeTest, AnOutageAndACloseAreNobodysFault) {
  put("q/a");
  (void)consume(1, 1);
  backend_.coordinator().on_outage(backend_.now);
  backend_.advance(10'300ms);
  expire(1);
  (void)consume(2, 1);
  v1::SessionRequest close = operation_of(2);
  close.mutable_close();
  (void)round_trip(close);
  (void)consume(3, 1);
  EXPECT_EQ(worker_of("a"), "w3");
  EXPECT_EQ(record_of("q", "a").attempts, 0U);
  expire(3);
  stream_.open(4);
  (void)consume(4, 1);
  EXPECT_EQ(record_of("q", "a").attempts, 1U) << "session 3 began to consume after the outage";
}

TEST_F(QueueLifeTest, AFailureWithAFullQuotaUsesNoAttempt) {
  set(R"({"attempts":1})");
  (void)consume(1, 1);
  put("q/a");
  backend_.has_full_quota = true;
  (void)failed(1, "a");
  EXPECT_EQ(record_of("q", "a").attempts, 0U);
  backend_.advance(4s);
  EXPECT_EQ(running(), "");
  backend_.advance(2s);
  backend_.has_full_quota = false;
  (void)failed(1, "a");
  EXPECT_TRUE(exists("q.dead/a"));
}

// ---- Names ----

TEST_F(QueueLifeTest, NoCallOfQueuesChangesAPoolOrAGroup) {
  apply(CommandBuilder().put(pool_key("tenants"), "{}", {}).put("tenants/acme", "large", {}).build());
  EXPECT_EQ(enqueue_later("acme", 0s, "tenants"), "error IS_A_POOL");
  EXPECT_EQ(backend_.view().get("tenants/acme")->value, "large");
  v1::SessionRequest completion = operation_of(1);
  completion.mutable_done()->set_queue("tenants");
  completion.mutable_done()->set_task("acme");
  completion.mutable_done()->set_token(99);
  EXPECT_EQ(answer_to(completion), "error IS_A_POOL");
  backend_.put("q/member", LeaseId(2));
  EXPECT_EQ(enqueue("member"), "error NAME_TAKEN");

  set(R"({"attempts":1})");
  backend_.put("q.dead/a", LeaseId(2));
  (void)consume(1, 1);
  put("q/a");
  (void)failed(1, "a");
  EXPECT_TRUE(exists("q/a")) << "it stays rather than evicting the member";
  EXPECT_EQ(backend_.view().get("q.dead/a")->lease, LeaseId(2));
}

// ---- Putting again, and leftovers ----

TEST_F(QueueLifeTest, TheNewPutDecides) {
  (void)consume(1, 1);
  put("q/a");
  (void)failed(1, "a");
  put("q/a");
  EXPECT_EQ(running(), "a");
  EXPECT_EQ(record_of("q", "a").attempts, 0U);
  (void)done(1, "a", token_of("a"));

  (void)enqueue_later("b", 1h);
  backend_.erase("q/b");
  put("q/b");
  EXPECT_EQ(running(), "b") << "before the leader has erased the old delay";
  (void)enqueue_later("b", 5s);
  (void)done(1, "b", token_of("b"));
  EXPECT_EQ(running(), "");
  backend_.advance(6s);
  EXPECT_EQ(running(), "b");
}

TEST_F(QueueLifeTest, NothingRemainsOfWhatWasDeleted) {
  (void)consume(1, 1);
  put("q/failed");
  (void)failed(1, "failed");
  (void)enqueue_later("later", 24h);
  (void)enqueue_later("later", 48h);
  apply(CommandBuilder()
            .put("q.dead/x", "", {})
            .put_record(task_record_key("q.dead", "x"), encode(TaskRecord()), {})
            .build());
  (void)consume(1, 0);
  apply(encode_delete_queue(backend_.view(), "q"));
  for (const char* key : {"q/failed", "q/later", "q.dead/x"}) erase(key);
  backend_.advance(1s);
  EXPECT_EQ(backend_.record_keys(), "");
  EXPECT_EQ(backend_.keyspace().tables().leases().size(), 3U);
}

TEST_F(QueueLifeTest, WhatAnEarlierReleaseLeftIsCleanedUp) {
  backend_.coordinator().set_leading(Term());
  apply(CommandBuilder()
            .put_record(task_record_key("old.dead", "x"), encode(TaskRecord()), {})
            .grant(LeaseId(77), 86'400'000)
            .put_record(delay_record_key("old", "y"), encode_delay_record({}), LeaseId(77))
            .put_record(kQueueSequencerRecordKey, "\1", {})
            .build());
  backend_.restart();
  EXPECT_EQ(backend_.record_keys(), "");
  EXPECT_FALSE(backend_.view().lease(LeaseId(77)));
}

// ---- Take ----

TEST_F(QueueLifeTest, ATakeThatNobodyWaitsForSwallowsNothing) {
  const auto register_take = [&](uint64_t wait_ms) {
    const ConsumerRecord record{.once = true, .worker = "gone", .queues = {"q"}, .take_wait_ms = wait_ms};
    apply(CommandBuilder().put_record(consumer_record_key(LeaseId(1)), encode(record), LeaseId(1)).build());
  };
  set("{}");
  register_take(0);
  backend_.coordinator().on_outage(backend_.now);
  put("q/a");
  EXPECT_EQ(running(), "");
  erase("q/a");
  register_take(2000);
  backend_.advance(2300ms);
  put("q/a");
  EXPECT_EQ(running(), "");
}

TEST_F(QueueLifeTest, ATakeThatStillWaitsOutlivesAnOutage) {
  v1::SessionRequest take = operation_of(1);
  take.mutable_take()->add_queues("q");
  (void)round_trip(take);
  backend_.coordinator().on_outage(backend_.now);
  backend_.advance(1s);
  put("q/a");
  EXPECT_NE(stream_.responses().find("1#1 taken 1"), std::string::npos);
}

TEST_F(QueueLifeTest, EnqueueDeclaresTheQueueWhileThereIsRoom) {
  (void)enqueue("a");
  EXPECT_EQ(backend_.coordinator().queues().summary("q")->waiting, 1U);
  CommandBuilder others;
  for (size_t i = 1; i < kPoolsOrQueuesMax; ++i) others.put(queue_key(fmt::format("q{}", i)), kNoQueueSettings, {});
  apply(others.build());
  EXPECT_TRUE(enqueue_later("a", 0s, "one-more").contains("TOO_MANY_QUEUES"));
  EXPECT_FALSE(exists("one-more/a")) << "no worker could take it";
  EXPECT_EQ(enqueue_later("b", 0s), "enqueued");
  EXPECT_FALSE(is_queue(backend_.view(), "one-more"));
}

}  // namespace
}  // namespace conclave::coordination
