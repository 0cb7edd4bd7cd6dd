// One namespace's backlog at the leader must not hold up another's work.
#include "coordination/common/timer_record.h"
#include "coordination/testing/queues_fixture.h"

namespace conclave::coordination {
namespace {

class TimerTurnsTest : public QueuesTest {
 protected:
  static constexpr int kBacklog = 500;

  void create_namespace(const std::string& name, uint64_t id) {
    const keyspace::NamespaceRecord record{.id = keyspace::NamespaceId(id), .prefix = name + '/'};
    put_record(keyspace::namespace_record_key(name), keyspace::encode(record));
  }
  static std::string timer_of(const std::string& queue, int number) {
    return done_timer_key({.queue = queue, .task = std::to_string(number)});
  }
  void put_record(const std::string& key, const std::string& value) {
    apply(CommandBuilder().put_record(key, value, {}).build());
    ASSERT_NE(backend_.view().system_record(key), nullptr);
  }
  void add_timers(const std::string& queue, int count, Duration length) {
    for (int i = 0; i < count; ++i) put_record(timer_of(queue, i), encode(TimerRecord{.time = length}));
  }
  // Lets the time pass at once, and returns how many entries the leader then needs until `is_done`.
  uint64_t entries_until(Duration passed, const std::function<bool()>& is_done) {
    const uint64_t before = backend_.view().index().value();
    backend_.now += passed;
    backend_.coordinator().tick(backend_.now);
    while (!is_done() && backend_.step()) {
    }
    EXPECT_TRUE(is_done());
    return backend_.view().index().value() - before;
  }
  uint64_t entries_until_gone(Duration passed, const std::string& record) {
    return entries_until(passed, [&] { return backend_.view().system_record(record) == nullptr; });
  }
};

TEST_F(TimerTurnsTest, ATimerOvertakesThoseOfAnotherNamespaceThatFellDueBefore) {
  create_namespace("a", 1);
  create_namespace("b", 2);
  for (const Duration until_started : {0s, 1s}) {
    add_timers("a/q", kBacklog, 10s);
    add_timers("b/q", 1, 11s);
    backend_.advance(until_started);
    EXPECT_EQ(entries_until_gone(20s, timer_of("b/q", 0)), 1U);
    backend_.settle();
    EXPECT_FALSE(backend_.record_keys().contains("timer/"));
  }
}

TEST_F(TimerTurnsTest, ATimerOvertakesThoseOfAnotherQueue) {
  for (const Duration until_started : {0s, 1s}) {
    add_timers("emails", kBacklog, 10s);
    add_timers("payments", 1, 11s);
    backend_.advance(until_started);
    EXPECT_EQ(entries_until_gone(20s, timer_of("payments", 0)), 1U);
    backend_.settle();
  }
}

TEST_F(TimerTurnsTest, TheClockStaysWhileTimersAreStillBeingLoaded) {
  add_timers("a", static_cast<int>(CoordinatorOptions().pool_keys_per_turn), 10s);
  add_timers("z", 1, 1h);
  backend_.advance(1s);
  backend_.coordinator().before_state_replaced(backend_.now);
  backend_.coordinator().work(backend_.now);
  EXPECT_EQ(entries_until_gone(20s, timer_of("a", 99)), 2U);
  EXPECT_NE(backend_.view().system_record(kClockRecordKey), nullptr);
}

TEST_F(TimerTurnsTest, ATimerIsStartedWhileThoseOfAnotherNamespaceEnd) {
  create_namespace("a", 1);
  add_timers("a/q", kBacklog, 1s);
  add_timers("q", 1, 1h);
  const auto is_started = [this] {
    return decode_timer(backend_.view().system_record(timer_of("q", 0))->value).value_or(TimerRecord()).is_started;
  };
  EXPECT_EQ(entries_until(2s, is_started), 1U);
}

TEST_F(TimerTurnsTest, RunningTimersJoinTheLineOfANewNamespace) {
  for (int i = 0; i < kBacklog; ++i) add_timers(fmt::format("a/q{}", i), 1, 10s);
  add_timers("q", 9, 11s);
  backend_.advance(1s);
  create_namespace("a", 1);
  EXPECT_EQ(entries_until_gone(20s, timer_of("q", 8)), 1U);
}

TEST_F(TimerTurnsTest, NamespacesTakeTurnsAtLosingTheRecordsOfDeletedTasks) {
  create_namespace("a", 1);
  backend_.coordinator().set_leading(Term());
  const std::string failures = encode(TaskRecord{.attempts = 1});
  for (int i = 0; i < kBacklog; ++i)
    put_record(task_record_key(fmt::format("a/q{}", i % 9), std::to_string(i)), failures);
  put_record(task_record_key("q", "t"), failures);
  backend_.coordinator().set_leading(Term(++backend_.term));
  EXPECT_LE(entries_until_gone(0s, task_record_key("q", "t")), 3U);
}

class ClockTicksTest : public TimerTurnsTest {
 protected:
  uint64_t entries_within(Duration duration) {
    const LogIndex before = backend_.view().index();
    backend_.advance(duration);
    return backend_.view().index() - before;
  }
};

TEST_F(ClockTicksTest, ADistantDelayCostsOneEntryAMinute) {
  (void)enqueue_later("a", std::chrono::days(30));
  backend_.advance(5min);
  EXPECT_NEAR(static_cast<double>(entries_within(1h)), 60, 1);
}

TEST_F(ClockTicksTest, TheEndOfAUniqueNameNeedsNoTicksOfItsOwn) {
  backend_.advance(5min);
  add_timers("q", 1, 50s);
  EXPECT_EQ(entries_within(1min), 2U) << "its start and its end";
}

TEST_F(ClockTicksTest, TheWaitOfAnItemGetsTheTicksOfADelayAndTheRestOfItsTimerNone) {
  backend_.advance(5min);
  put_record(loss_timer_key("pool", "item"), encode_loss_timer({}, 5s, 0s));
  EXPECT_GE(entries_within(5s), 8U);
  backend_.advance(2s);
  EXPECT_LE(entries_within(50s), 1U);
}

TEST_F(ClockTicksTest, AReturningVoterGetsATickAtOnceAndAFewMore) {
  (void)enqueue_later("a", std::chrono::days(30));
  backend_.advance(330s);
  backend_.coordinator().hasten_clock_ticks(backend_.now);
  EXPECT_EQ(entries_within(100ms), 1U);
  EXPECT_EQ(entries_within(1min), 7U);
}

TEST_F(ClockTicksTest, ADelayOfFiveMinutesEndsOnTime) {
  (void)consume(1, 1);
  (void)enqueue_later("a", 300s);
  EXPECT_LT(entries_within(300s - 1ms), 60U);
  EXPECT_EQ(running(), "");
  backend_.advance(1s);
  EXPECT_EQ(running(), "a");
}

TEST_F(QueuesTest, ADelayOf30DaysEndsOnTimeThroughChangesOfTheLeader) {
  (void)consume(1, 1);
  const Instant due = backend_.now + std::chrono::days(30);
  (void)enqueue_later("a", std::chrono::days(30));
  // The steps leave out nine ticks in ten.
  for (int step = 1; backend_.now + 11min < due; ++step) {
    backend_.advance(1s);
    if (step % 1000 == 0) restart();
    backend_.now += 10min;
  }
  backend_.advance(due - backend_.now - 1ms);
  EXPECT_EQ(running(), "");
  backend_.advance(5s);
  EXPECT_EQ(running(), "a");
}

}  // namespace
}  // namespace conclave::coordination
