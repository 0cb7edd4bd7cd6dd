// The timers and the newer records of queues and pools, as frozen with feature level 6.
#include <gtest/gtest.h>

#include "coordination/common/command_builder.h"
#include "coordination/common/timer_record.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/part_results.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

using namespace std::chrono_literals;
using namespace coordination;

constexpr const char* kGoldenTimers = "6/timers.txt";

// The values that the golden file holds.
struct Level6Values {
  TaskName name{.queue = "emails", .task = "8f3a"};
  TimerRecord started{.is_started = true, .time = 90s, .payload = "x"};
  TaskRecord task{.attempts = 300, .error = "no such address", .as_of = Revision(17), .runs_among_max = 2};
  ConsumerRecord take{.once = true, .worker = "w1", .queues = {"emails"}, .take_wait_ms = 30'000};
  PartResults results{.sequence = 70, .results = {v1::ENQUEUED, v1::RECENTLY_DONE}};
  LossRecord loss{.length = 90s, .worker = "w1", .kept_for = 30s, .lease = LeaseId(0x1f)};
  ReleaseRecord release{.item = "acme", .to = "w2"};
  std::string settings = R"({"attempts":3,"backoff_ms":"500","backoff_max_ms":"60000","running_max":9,)"
                         R"("starts_per_second":2.5,"running_per_key_max":1,"unique_for_ms":"1000","paused":true})";
};

TEST(Timers, AreWrittenAsTheyWere) {
  const Level6Values values;
  expect_golden_text(kGoldenTimers, "Timers, and records of queues and pools: docs/internals/coordination.md",
                     {{"clock-key", std::string(kClockRecordKey)},
                      {"task-timer-key", task_timer_key(values.name)},
                      {"done-timer-key", done_timer_key(values.name)},
                      {"loss-timer-key", loss_timer_key("tenants", "acme")},
                      {"unique-key", unique_mark_key(values.name)},
                      {"results-key", part_results_key(LeaseId(0x1f), 70)},
                      {"clock", encode_clock(5s)},
                      {"started-timer", encode(values.started)},
                      {"task-timer", encode_task_timer(1h, Revision(17))},
                      {"loss-timer", encode_loss_timer(values.loss, 30s, 1s)},
                      {"task", encode(values.task)},
                      {"take", encode(values.take)},
                      {"unique", encode_unique_mark(1000)},
                      {"results", encode(values.results)},
                      {"release", encode(values.release)},
                      {"settings", encode(decode_queue_settings(values.settings))},
                      {"command", CommandBuilder().put_record_with_revision("key", "value").build()}});
}

template <class Record>
void expect_decoded(ByteView bytes, const Record& wanted) {
  Record record;
  EXPECT_TRUE(decode(bytes, record));
  EXPECT_TRUE(record == wanted);
}

TEST(Timers, WhatWasWrittenIsRead) {
  const Level6Values values;
  const auto golden = read_golden_text(kGoldenTimers);
  EXPECT_EQ(decode_clock(golden.at("clock")), 5s);
  EXPECT_TRUE(decode_timer(golden.at("started-timer")) == values.started);
  EXPECT_TRUE(delay_applies_to(kTaskTimerPrefix, golden.at("task-timer"), {.mod = Revision(17)}));
  EXPECT_FALSE(delay_applies_to(kTaskTimerPrefix, golden.at("task-timer"), {.mod = Revision(18)}));
  expect_decoded(decode_timer(golden.at("loss-timer")).value_or(TimerRecord()).payload, values.loss);
  expect_decoded(golden.at("task"), values.task);
  expect_decoded(golden.at("take"), values.take);
  expect_decoded(golden.at("results"), values.results);
  expect_decoded(golden.at("release"), values.release);
  EXPECT_EQ(decode_unique_mark(golden.at("unique")), 1000U);
  EXPECT_EQ(golden.at("settings"), values.settings);
}

}  // namespace
}  // namespace conclave::compat
