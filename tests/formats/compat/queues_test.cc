// The keys and records of queues, as frozen with feature level 4.
#include <gtest/gtest.h>

#include "coordination/work/after_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"
#include "tests/formats/compat/golden.h"

namespace conclave::compat {
namespace {

using coordination::ConsumerRecord;
using coordination::TaskRecord;

const std::string kQueues = "4/queues.txt";
const ConsumerRecord kConsumer{.capacity = 8, .once = true, .worker = "w1", .queues = {"urgent", "emails"}};
const TaskRecord kTask{.created = Revision(17), .attempts = 3, .error = "no such address"};

TEST(Queues, AreWrittenAsTheyWere) {
  expect_golden_text(kQueues, "Keys and records of queues: docs/internals/coordination.md",
                     {{"queue-key", coordination::queue_key("emails")},
                      {"dead-queue", coordination::dead_letter_queue_name("emails")},
                      {"consumer-key", coordination::consumer_record_key(LeaseId(0x1f))},
                      {"task-key", coordination::task_record_key("emails", "8f3a")},
                      {"later-key", coordination::delay_record_key("emails", "8f3a")},
                      {"handed-out-key", std::string(coordination::kQueueSequencerRecordKey)},
                      {"consumer", coordination::encode(kConsumer)},
                      {"task", coordination::encode(kTask)},
                      {"later", coordination::encode_delay_record(Revision(17))}});
}

TEST(Queues, WhatWasWrittenIsRead) {
  const auto golden = read_golden_text(kQueues);
  ConsumerRecord consumer;
  ASSERT_TRUE(coordination::decode(golden.at("consumer"), consumer));
  EXPECT_EQ(consumer, kConsumer);
  TaskRecord task;
  ASSERT_TRUE(coordination::decode(golden.at("task"), task));
  EXPECT_EQ(task, kTask);
  EXPECT_EQ(coordination::decode_delay_record(golden.at("later")), Revision(17));
  std::string later = golden.at("task");
  later[0] = 3;
  EXPECT_FALSE(coordination::decode(later, task)) << "of a later version";
}

TEST(Queues, TheRecordsOfLevel10StayAsTheyWere) {
  const std::string file = "10/workers.txt";
  const TaskRecord task{
      .attempts = 3, .error = "busy", .as_of = Revision(17), .shared_loss_count = 2, .is_postponed = true};
  expect_golden_text(file, "A task's record, and the mark of a worker that is away: docs/internals/coordination.md",
                     {{"task", encode(task)}, {"away-key", coordination::away_record_key(LeaseId(171))}});
  TaskRecord read;
  ASSERT_TRUE(decode(read_golden_text(file).at("task"), read));
  EXPECT_EQ(read, task);
}

TEST(Queues, TheRecordsOfLevel12StayAsTheyWere) {
  const std::string file = "12/jobs.txt";
  const TaskRecord task{.attempts = 3, .as_of = Revision(17), .stack_trace = coordination::StackTrace::kDropped};
  const ConsumerRecord consumer{.capacity = 8, .worker = "w1", .queues = {"a", "b"}, .takes_turns = true};
  coordination::Headers headers;
  headers.Add()->set_name("traceparent");
  headers[0].set_value("00-1");
  const coordination::TaskName name{.queue = "emails", .task = "8f3a"};
  coordination::CommandBuilder command;
  add_headers(name, coordination::encode_headers(headers), command);
  add_stack_trace(name, "at send()", command);
  add_end_record(name, {.value = "42"}, 1000, command);
  expect_golden_text(file,
                     "Records of tasks, and a command that writes their attachments: docs/internals/coordination.md",
                     {{"task", encode(task)}, {"consumer", encode(consumer)}, {"attachments", command.build()}});
  TaskRecord read_task;
  EXPECT_TRUE(decode(read_golden_text(file).at("task"), read_task) && read_task == task);
  ConsumerRecord read_consumer;
  EXPECT_TRUE(decode(read_golden_text(file).at("consumer"), read_consumer) && read_consumer == consumer);
}

TEST(Queues, TheEndingsOfLevel13StayAsTheyWere) {
  using coordination::Ending;
  const std::string file = "13/endings.txt";
  const TaskRecord task{.attempts = 1, .as_of = Revision(17), .is_cancelled = true, .attempts_before_death = 10};
  const coordination::TaskName name{.queue = "emails", .task = "8f3a"};
  coordination::CommandBuilder command;
  add_end_record(name, {.value = "42", .keep_ms = 1000}, 1000, erase_as(Ending::kDone, "emails/8f3a", command));
  add_end_record(name,
                 {.ending = Ending::kDead, .state = v1::NO_RESULT, .value = "why", .attempts = 3, .keep_ms = 1000},
                 1000, erase_as(Ending::kDead, "emails/8f3a", command));
  add_end_record(name, {.ending = Ending::kCancelled, .state = v1::NO_RESULT, .keep_ms = 1000}, 1000,
                 erase_as(Ending::kCancelled, "emails/8f3a", command));
  expect_golden_text(file,
                     "The record of a task, and a command that writes end records: docs/internals/coordination.md",
                     {{"task", encode(task)}, {"endings", command.build()}});
  TaskRecord read_task;
  EXPECT_TRUE(decode(read_golden_text(file).at("task"), read_task) && read_task == task);
}

TEST(Queues, TheFamiliesOfLevel13StayAsTheyWere) {
  const std::string file = "13/families.txt";
  v1::After after;
  after.set_runs_after_failures(true);
  v1::Awaited& awaited = *after.add_awaited();
  awaited.set_name("parts/8f3a:");
  awaited.set_count(300);
  awaited.set_present(200);
  const coordination::TaskName name{.queue = "emails", .task = "8f3a"};
  coordination::CommandBuilder command;
  add_after(name, after, command);
  add_end_record(name, {.state = v1::NO_RESULT, .keep_ms = 1000, .ended_at = Revision(17)}, 1000, command);
  expect_golden_text(file, "What a task awaits, and the end of one that was deleted: docs/internals/coordination.md",
                     {{"after", coordination::encode_without_revision(after) + '\x11'}, {"records", command.build()}});
  const auto read = coordination::decode_after_record(read_golden_text(file).at("after"));
  EXPECT_TRUE(read && read->after.SerializeAsString() == after.SerializeAsString() && read->as_of == Revision(17));
}

}  // namespace
}  // namespace conclave::compat
