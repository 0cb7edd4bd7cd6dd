// The key and the record of a schedule, and a namespace's limit of schedules, as frozen with feature level 8.
#include <gtest/gtest.h>

#include "coordination/queue/on_dead.h"
#include "coordination/schedule/schedule_records.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

constexpr const char* kGoldenSchedules = "8/schedules.txt";

struct ScheduleValues {
  coordination::ScheduleDefinition definition{.expression = "30 2 * * *",
                                              .time_zone = "Europe/Berlin",
                                              .queue = "billing/jobs",
                                              .value = "close-books",
                                              .late_max_ms = 3'600'000,
                                              .is_paused = true,
                                              .creator = "ann"};
  coordination::ScheduleProgress progress{.settled_until = 1'806'195'600,
                                          .is_restored = true,
                                          .last_run = 1'806'111'000,
                                          .last_task = "billing/jobs/billing.nightly:2027-03-27T01:30:00Z",
                                          .runs = 300,
                                          .manual_runs = 9,
                                          .last_skipped = 1'806'195'600,
                                          .last_skip_cause = v1::SkippedRuns::OVERLAP,
                                          .skipped = {0, 1, 2, 3, 4, 5, 6, 7, 8}};
  keyspace::NamespaceRecord space{
      .id = keyspace::NamespaceId(3), .prefix = "billing/", .limits = {1, 2, 3, 4, 5, 6, 7, 8, 9, 500}};

  [[nodiscard]] keyspace::NamespaceRecord moving_space() const {
    keyspace::NamespaceRecord moving = space;
    moving.move = {.state = keyspace::MoveState::kDrained, .id = 5, .version = 7};
    return moving;
  }
};

TEST(Schedules, AreWrittenAsTheyWere) {
  const ScheduleValues values;
  expect_golden_text(kGoldenSchedules, "Schedules: docs/internals/coordination.md",
                     {{"key", coordination::schedule_key("billing/nightly")},
                      {"record-key", coordination::schedule_record_key("billing/nightly")},
                      {"task", coordination::scheduled_task_name("billing/v1.2:a%", 1'806'111'000)},
                      {"definition", encode(values.definition)},
                      {"progress", encode(values.progress)},
                      {"namespace", encode(values.space)},
                      {"moving-namespace", encode(values.moving_space())}});
}

TEST(Schedules, WhatWasWrittenIsRead) {
  const ScheduleValues values;
  const auto golden = read_golden_text(kGoldenSchedules);
  const auto reads_as = [&golden]<class Record>(const char* name, const Record& wanted) {
    Record record;
    return decode(golden.at(name), record) && record == wanted;
  };
  EXPECT_TRUE(reads_as("definition", values.definition));
  EXPECT_TRUE(reads_as("progress", values.progress));
  EXPECT_TRUE(reads_as("namespace", values.space));
  EXPECT_TRUE(reads_as("moving-namespace", values.moving_space()));
  EXPECT_EQ(golden.at("task"), "billing.v1%2E2%3Aa%25:2027-03-27T01:30:00Z");
}

TEST(Schedules, TheFieldsOfLevel9AreWrittenAndReadAsTheyWere) {
  ScheduleValues values;
  values.definition.start_within_ms = 60'000;
  values.progress.skipped.back() = 9;
  values.progress.tracking = {.settled_local = 1'806'202'800,
                              .unstarted_from = 1'806'111'000,
                              .last_end = v1::LastRun::DEAD,
                              .failed_in_a_row = 2,
                              .skipped_in_a_row = 3,
                              .earlier_queues = {"billing/old"}};
  expect_golden_text("9/schedules.txt", "Schedules: docs/internals/coordination.md",
                     {{"definition", encode(values.definition)}, {"progress", encode(values.progress)}});
  const auto golden = read_golden_text("9/schedules.txt");
  ScheduleValues read;
  EXPECT_TRUE(decode(golden.at("definition"), read.definition) && read.definition == values.definition);
  EXPECT_TRUE(decode(golden.at("progress"), read.progress) && read.progress == values.progress);
}

TEST(Schedules, TheSettersOfLevel14AreWrittenAndReadAsTheyWere) {
  ScheduleValues values;
  values.definition.setters = {.of_queue = "bob", .of_value = "cy"};
  const coordination::OnDeadRecord on_dead{.setter = "ann"};
  expect_golden_text("14/setters.txt", "Setters: docs/internals/coordination.md",
                     {{"definition", encode(values.definition)}, {"on-dead", encode(on_dead)}});
  auto golden = read_golden_text("14/setters.txt");
  coordination::ScheduleDefinition definition;
  coordination::OnDeadRecord record;
  EXPECT_TRUE(decode(golden.at("definition"), definition) && definition == values.definition);
  EXPECT_TRUE(decode(golden.at("on-dead"), record) && record == on_dead);

  EXPECT_TRUE(decode(read_golden_text(kGoldenSchedules).at("definition"), definition));
  EXPECT_EQ(definition.setters, coordination::ScheduleSetters());
  for (auto& [name, bytes] : golden) ++bytes.front();
  EXPECT_FALSE(decode(golden.at("definition"), definition));
  EXPECT_FALSE(decode(golden.at("on-dead"), record));
}

}  // namespace
}  // namespace conclave::compat
