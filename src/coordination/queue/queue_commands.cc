#include "coordination/queue/queue_commands.h"

#include <algorithm>
#include <chrono>

#include "base/key_layout.h"
#include "coordination/common/recipe.h"
#include "coordination/common/sessions_backend.h"
#include "coordination/common/timer_record.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/on_dead.h"
#include "coordination/queue/queues.h"
#include "coordination/work/declaration.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_records.h"

namespace conclave::coordination {
namespace {

// Gives the task that this command puts as `name` what `task` of `queue` was enqueued with.
void add_attachments_of(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task,
                        const TaskName& name, CommandBuilder& command) {
  add_headers(name, find_headers(view, queue, task), command);
  if (const std::optional<v1::After> after = find_after(view, queue, task)) add_after(name, *after, command);
}

}  // namespace

void add_queue_sequencer_write(CommandBuilder& command) {
  command.put_record(kQueueSequencerRecordKey, "\1", {});
}

void add_task_record(ByteView queue, const keyspace::KeyValue& task, TaskRecord record, CommandBuilder& command) {
  record.created = task.create;
  record.as_of = task.mod;
  record.attempts = std::min(record.attempts, kTaskAttemptsSettingMax);
  command.put_record(task_record_key(queue, task_name_of(queue, task)), encode(record), {});
}

uint64_t task_timer_ms(uint64_t delay_ms) {
  const Duration length = without_drift_margin(std::chrono::milliseconds(delay_ms));
  return static_cast<uint64_t>(std::chrono::ceil<std::chrono::milliseconds>(length).count());
}

void add_task_delay(const TaskName& name, const keyspace::KeyValue* task, uint64_t delay_ms, CommandBuilder& command) {
  if (task == nullptr) {
    command.put_record_with_revision(task_timer_key(name),
                                     encode(TimerRecord{.time = std::chrono::milliseconds(delay_ms)}));
  } else {
    command.put_record(task_timer_key(name), encode_task_timer(std::chrono::milliseconds(delay_ms), task->mod), {});
  }
}

void add_task_reset(const keyspace::View& view, const TaskName& name, CommandBuilder& command) {
  add_record_erasure(view, kTaskRecordPrefix, name, command);
  add_record_erasure(view, kTaskTimerPrefix, name, command);
  if (const keyspace::Record* const record = record_of_task(view, kDelayRecordPrefix, name)) {
    command.if_record_written_at(delay_record_key(name.queue, name.task), record->last_write_index)
        .revoke(record->lease);
  }
}

void add_record_erasure(const keyspace::View& view, std::string_view records, const TaskName& name,
                        CommandBuilder& command) {
  if (record_of_task(view, records, name) != nullptr) command.erase_record(record_key_of_task(records, name));
}

void add_unique_mark_erasure(const keyspace::View& view, const TaskName& name, CommandBuilder& command) {
  add_record_erasure(view, kUniqueMarkPrefix, name, command);
}

void add_task_end(const keyspace::View& view, const TaskName& name, ByteView key, const TaskEnd& end, RunChanges& runs,
                  CommandBuilder& command) {
  erase_as(end.ending, key, command);
  uint64_t unique_for_ms = end.unique_for_ms;
  for (const TaskRecordKind& kind : kTaskRecordKinds) {
    const keyspace::Record* const record = kind.ends_with_task() ? record_of_task(view, kind.prefix, name) : nullptr;
    // A delay on a lease is left to TaskCleanup, because its end would fail this command.
    if (record == nullptr || record->lease.is_set()) continue;
    if (kind.prefix == kUniqueMarkPrefix) unique_for_ms = decode_unique_mark(record->value).value_or(0);
    command.erase_record(record_key_of_task(kind.prefix, name));
  }
  if (is_done(end.ending) && unique_for_ms > 0) add_done_timer(name, unique_for_ms, command);
  if (end.keep_ms > 0) {
    EndRecord record = end.record;
    record.ending = end.ending;
    if (!is_done(end.ending)) record.state = v1::NO_RESULT;
    record.keep_ms = has_end_records(view) ? end.keep_ms : 0;
    // The drift margin stays on the time, so that a result is kept at least as long as the setting says.
    if (record.keep_ms > 0 || is_done(end.ending)) add_end_record(name, record, end.keep_ms, command);
  }
  if (end.ending != Ending::kRetried) runs.on_end(name, end.ending);
}

void add_task_deletion(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task, const Queues& queues,
                       uint64_t keep_ms, CommandBuilder& command) {
  const TaskName name{.queue = queue, .task = task_name_of(queue, task)};
  // Without a record, its parent would run as if the task had never been there.
  if (keep_ms == 0 && queues.is_awaited(view, name)) keep_ms = queues.settings_of(view, queue).keep_result_ms();
  // Only a schedule's last run changes its progress here, so a command that deletes many tasks writes that once.
  RunChanges runs(view);
  add_task_end(view, name, task.key, {.ending = Ending::kCancelled, .keep_ms = keep_ms}, runs,
               command.if_attached_to_lease(task.key, {}));
  // With this guard the command still counts as a release, which no quota or rate stops.
  if (keep_ms > 0 || runs.has_changes()) command.if_create_revision(task.key, task.create);
  runs.add_to(command);
  if (!queue.ends_with(kDeadSide)) return;
  // Deleting a dead task also erases the error in its end record.
  const TaskName origin{.queue = queue.substr(0, queue.size() - kDeadSide.size()), .task = name.task};
  if (const std::optional<EndRecord> end = find_end_record(view, origin);
      end && end->ending == Ending::kDead && view.namespaces().owns_dead_letters(origin.queue)) {
    const std::string record = record_key_of_task(kResultTimerPrefix, origin);
    command.if_record_written_at(record, written_at(view, record));
    if (queues.is_awaited(view, origin)) {
      EndRecord without_error = *end;
      without_error.value = {};
      add_end_record(origin, without_error, end->keep_ms, command);
    } else {
      command.erase_record(record);
    }
  }
}

void add_task_stop(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task,
                   const keyspace::KeyValue& owner, CommandBuilder& command) {
  const TaskName name{.queue = queue, .task = task_name_of(queue, task)};
  const TaskRecord record{.attempts = task_record(view, queue, task).attempts,
                          .is_cancelled = true,
                          .is_superseded = queue.ends_with(kDeadSide) && is_superseded(view, queue, task)};
  command.move(task.key, {})
      .put(owner.key, encode_owner(owner_value_of(owner.value).worker, kNoNextOwner), owner.lease);
  command.put_record_with_revision(task_record_key(queue, name.task), encode_without_revision(record));
  add_attachments_of(view, queue, task, name, command);
  add_unique_mark_erasure(view, name, command);
}

void add_done_timer(const TaskName& name, uint64_t unique_for_ms, CommandBuilder& command) {
  // With the timers' margin of 1 %, a name that is unique for 23 h 50 min would still be taken the next night.
  const std::chrono::milliseconds length(task_timer_ms(unique_for_ms));
  command.put_record(done_timer_key(name), encode(TimerRecord{.time = length}), {});
}

bool add_dead_letter(const SessionsBackend& backend, ByteView queue, const keyspace::KeyValue& task,
                     const TaskRecord& last_failure, uint64_t keep_ms, RunChanges& runs, CommandBuilder& command) {
  const keyspace::View& view = backend.view();
  if (!view.namespaces().owns_dead_letters(queue)) return false;
  const std::string dead_queue = dead_letter_queue_name(queue);
  const TaskName name{.queue = queue, .task = task_name_of(queue, task)};
  const TaskName dead{.queue = dead_queue, .task = name.task};
  const std::string dead_key = item_key(dead.queue, dead.task);
  const std::optional<keyspace::KeyValue> there = view.get(dead_key);
  if ((there && !is_task(there)) || view.get(pool_key(dead.queue))) return false;
  const uint32_t attempts = std::min(last_failure.attempts, kTaskAttemptsSettingMax);
  const TaskEnd end{
      .ending = Ending::kDead, .keep_ms = keep_ms, .record = {.value = last_failure.error, .attempts = attempts}};
  add_task_end(view, name, task.key, end, runs, command.if_attached_to_lease(dead_key, {}));
  command.put(dead_key, task.value, {});
  add_task_reset(view, dead, command);
  add_attachments_of(view, queue, task, dead, command);
  add_copy_on_dead(backend, queue, task, last_failure, command);
  const TaskRecord record{.error = last_failure.error,
                          .stack_trace = last_failure.stack_trace,
                          .attempts_before_death = has_end_records(view) ? attempts : 0};
  command.put_record_with_revision(task_record_key(dead.queue, dead.task), encode_without_revision(record));
  return true;
}

RetryResult add_dead_task_retry(const keyspace::View& view, const TaskName& name, uint64_t unique_for_ms,
                                CommandBuilder& command) {
  if (!view.namespaces().owns_dead_letters(name.queue)) return RetryResult::kNotFailed;
  const std::string dead_queue = dead_letter_queue_name(name.queue);
  const std::string dead_key = item_key(dead_queue, name.task);
  const std::optional<keyspace::KeyValue> dead = view.get(dead_key);
  if (!is_task(dead) || view.get(pool_key(dead_queue))) return RetryResult::kNotFailed;
  const std::string key = item_key(name.queue, name.task);
  const std::string dead_owner = ownership_key(dead_queue, name.task);
  // A later task of that name may have done the work, and a unique one must not run again.
  const bool is_taken = view.get(key) || view.system_record(done_timer_key(name)) != nullptr;
  if (is_taken || view.get(dead_owner)) return RetryResult::kBlocked;
  command.if_mod_revision(dead_key, dead->mod).if_create_revision(key, Revision()).if_create_revision(dead_owner, {});
  RunChanges unchanged(view);
  add_task_end(view, {.queue = dead_queue, .task = name.task}, dead_key, {.ending = Ending::kRetried}, unchanged,
               command);
  command.put(key, dead->value, {});
  add_task_reset(view, name, command);
  add_attachments_of(view, dead_queue, *dead, name, command);
  if (unique_for_ms > 0) command.put_record(unique_mark_key(name), encode_unique_mark(unique_for_ms), {});
  return RetryResult::kRetried;
}

RetryResult add_failed_task_retry(const keyspace::View& view, const TaskName& name, CommandBuilder& command) {
  const std::optional<keyspace::KeyValue> task = view.get(item_key(name.queue, name.task));
  const std::string owner = ownership_key(name.queue, name.task);
  if (!task || !is_task(task) || view.get(owner)) return RetryResult::kNotFailed;
  const std::optional<TaskRecord> record = find_task_record(view, name.queue, *task);
  if (!record || record->is_cancelled) return RetryResult::kNotFailed;
  // A task that is put again meanwhile keeps its new delay.
  command.if_mod_revision_below(task->key, task->mod.next());
  add_task_reset(view, name, command);
  if (name.queue.ends_with(kDeadSide)) {
    // It stays a dead letter. Without its mark, a retry of its own queue would repeat work that a later task has done.
    const TaskRecord letter{.error = record->error,
                            .stack_trace = record->stack_trace,
                            .is_superseded = record->is_superseded,
                            .attempts_before_death = record->attempts_before_death};
    add_task_record(name.queue, *task, letter, command);
  }
  return RetryResult::kRetried;
}

std::string encode_delete_queue(const keyspace::View& view, ByteView queue) {
  CommandBuilder command;
  add_declaration_erasure(view, queue, command);
  add_setter_of_on_dead(view, queue, {}, command);
  add_queue_deletion(view, queue, command);
  return command.build();
}

}  // namespace conclave::coordination
