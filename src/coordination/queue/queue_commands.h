// Builds the parts of commands that change a task and its records.
#pragma once

#include <cstdint>
#include <string>

#include "base/bytes.h"
#include "coordination/common/command_builder.h"
#include "coordination/schedule/runs.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/task_attachments.h"
#include "keyspace/interface.h"

namespace conclave::coordination {

class Queues;
class SessionsBackend;

// Makes the leader's assignment in flight fail, if that is applied after this command.
void add_queue_sequencer_write(CommandBuilder& command);

// The record applies until the task is put again.
void add_task_record(ByteView queue, const keyspace::KeyValue& task, TaskRecord record, CommandBuilder& command);
// The replicated clock runs slow by its drift margin, which a task's delay does not need. Returns the time on that
// clock which lasts `delay_ms` by the leader's own. Use it once, when a user's delay is first stored.
[[nodiscard]] uint64_t task_timer_ms(uint64_t delay_ms);
// Delays the task until the time has passed or the task is put again. `task` is null if this command puts it.
void add_task_delay(const TaskName& name, const keyspace::KeyValue* task, uint64_t delay_ms, CommandBuilder& command);
// Erases the task's failures and its delay. TaskCleanup erases a stack trace that has lost its failure.
void add_task_reset(const keyspace::View& view, const TaskName& name, CommandBuilder& command);
// Erases the task's record of that kind, if it has one.
void add_record_erasure(const keyspace::View& view, std::string_view records, const TaskName& name,
                        CommandBuilder& command);
// Erases the mark that makes a task unique, so that its name is not remembered as done.
void add_unique_mark_erasure(const keyspace::View& view, const TaskName& name, CommandBuilder& command);

struct TaskEnd {
  Ending ending = Ending::kDone;
  uint64_t keep_ms = 0;  // how long `record` is kept; zero writes none
  EndRecord record{};
  uint64_t unique_for_ms = 0;  // for a task that is done and has no time of its own
};
// Every command that takes a task out of its queue does so here. This deletes the task with its records, states the
// ending, and keeps what outlasts the task. The caller must guard the task, and write `runs`.
void add_task_end(const keyspace::View& view, const TaskName& name, ByteView key, const TaskEnd& end, RunChanges& runs,
                  CommandBuilder& command);
// A task that an operator deletes is not done, so its name is free again.
void add_task_deletion(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task, const Queues& queues,
                       uint64_t keep_ms, CommandBuilder& command);
// Cancels a running task but keeps its place until its worker has stopped. The task is written again, which voids the
// worker's guards, and is recalled as a pool's item is. The leader deletes it once it has no owner.
void add_task_stop(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task,
                   const keyspace::KeyValue& owner, CommandBuilder& command);
// Remembers the name of a task that is done.
void add_done_timer(const TaskName& name, uint64_t unique_for_ms, CommandBuilder& command);

// Moves the task to the dead-letter queue. Returns false, and adds nothing, if the key there is a pool's item, a
// group's member or a lock's claim. The caller must guard the task, and add the stack trace if that is kept.
[[nodiscard]] bool add_dead_letter(const SessionsBackend& backend, ByteView queue, const keyspace::KeyValue& task,
                                   const TaskRecord& last_failure, uint64_t keep_ms, RunChanges& runs,
                                   CommandBuilder& command);

enum class RetryResult : uint8_t {
  kRetried,
  kNotFailed,
  kBlocked,  // a worker has the dead task, or the queue has a task of that name
};
// Moves a dead task back to its queue, where it is unique if `unique_for_ms` is not zero.
[[nodiscard]] RetryResult add_dead_task_retry(const keyspace::View& view, const TaskName& name, uint64_t unique_for_ms,
                                              CommandBuilder& command);
// Makes a failed task ready at once and resets its attempts, unless it is running. A dead letter keeps its error.
[[nodiscard]] RetryResult add_failed_task_retry(const keyspace::View& view, const TaskName& name,
                                                CommandBuilder& command);

// The caller must have checked that the queue has no consumers.
[[nodiscard]] std::string encode_delete_queue(const keyspace::View& view, ByteView queue);

}  // namespace conclave::coordination
