#include "coordination/queue/task_description.h"

#include <algorithm>
#include <utility>

#include "base/key_layout.h"
#include "base/to_text.h"
#include "coordination/queue/blame.h"
#include "coordination/queue/child_errors.h"
#include "coordination/queue/queues.h"
#include "coordination/timer/timers.h"
#include "coordination/work/after_record.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

int64_t milliseconds_left(InspectionHost& host, const std::string& timer) {
  return to_milliseconds(with_drift_margin(host.timers().time_left(host.now(), timer).value_or(Duration())));
}

void add_awaited(InspectionHost& host, const v1::After& after, v1::TaskDescription& task) {
  const keyspace::KeyspaceView view(host.keyspace());
  const access::Check caller = host.check_caller();
  for (const v1::Awaited& awaited : after.awaited()) {
    const AwaitedName name(awaited.name());
    v1::AwaitedState& state = *task.add_awaited();
    state.set_name(awaited.name());
    state.set_unfinished(name.count_tasks(view));
    const std::optional<keyspace::KeyValue> first = name.first_task(view);
    if (first && (caller.may_monitor() || caller.may_read_below(name.queue())))
      state.set_first_unfinished(to_text(first->key));
  }
}

v1::TaskDescription describe_with_values(InspectionHost& host, const FoundTask& found) {
  const keyspace::KeyspaceView view(host.keyspace());
  v1::TaskDescription task = describe_task(host, found.queue, found.key);
  if (found.is_dead) task.set_state(v1::DEAD);
  if (found.key.value.size() <= kTaskBytesMax) task.set_payload(std::string(found.key.value));
  (void)decode_headers(find_headers(view, found.queue, found.key), *task.mutable_headers());
  const TaskRecord record = task_record(view, found.queue, found.key);
  task.set_stack_trace(std::string(find_stack_trace(view, {.queue = found.queue, .task = task.task()}, record)));
  task.set_stack_trace_dropped(record.stack_trace == StackTrace::kDropped);
  return task;
}

std::optional<v1::TaskDescription> describe_done(InspectionHost& host, const TaskName& name,
                                                 const std::optional<EndRecord>& result) {
  const keyspace::KeyspaceView view(host.keyspace());
  v1::TaskDescription done;
  done.set_task(std::string(name.task));
  done.set_state(v1::DONE);
  if (const keyspace::Record* const mark = view.system_record(unique_mark_key(name))) {
    done.set_due_in_ms(static_cast<int64_t>(decode_unique_mark(mark->value).value_or(0)));
  } else if (view.system_record(done_timer_key(name)) != nullptr) {
    done.set_due_in_ms(milliseconds_left(host, done_timer_key(name)));
  } else if (!result) {
    return std::nullopt;
  }
  if (result) {
    done.set_result_state(result->state);
    done.set_result(std::string(result->value));
    done.set_attempts(result->attempts);
  }
  return done;
}

// Without room for an end record, only the statement of the task's deletion tells, until the history is compacted.
std::optional<EndRecord> end_of(InspectionHost& host, const TaskName& name) {
  if (auto record = find_end_record(keyspace::KeyspaceView(host.keyspace()), name)) return record;
  const keyspace::Key* const key = host.keyspace().store().tree().find(item_key(name.queue, name.task));
  if (key == nullptr || stated_ending_of(*key) != Ending::kDoneWithoutResult) return std::nullopt;
  return EndRecord{.state = v1::RESULT_DROPPED};
}

std::optional<v1::TaskDescription> describe_latest(InspectionHost& host, const TaskName& name) {
  const keyspace::KeyspaceView view(host.keyspace());
  const std::optional<FoundTask> found = find_task(view, name);
  if (found && !found->is_dead) {
    v1::TaskDescription task = describe_with_values(host, *found);
    return task.stopping() && task.state() != v1::RUNNING ? std::nullopt : std::optional(std::move(task));
  }
  const std::optional<EndRecord> end = end_of(host, name);
  if (end && end->ending == Ending::kCancelled) return std::nullopt;
  // The record of a task that a transaction has deleted is only for its parent, and comes a moment after the deletion.
  if (end && end->ending == Ending::kDone)
    return describe_done(host, name, end->state == v1::NO_RESULT ? std::nullopt : end);
  const bool has_dead_letter = found && !is_superseded(view, found->queue, found->key);
  if (!end) return has_dead_letter ? describe_with_values(host, *found) : describe_done(host, name, std::nullopt);
  // A worker on QUEUE.dead may have taken the dead letter, or have failed it with an error of its own.
  v1::TaskDescription dead = has_dead_letter ? describe_with_values(host, *found) : v1::TaskDescription();
  dead.set_task(std::string(name.task));
  dead.set_state(v1::DEAD);
  dead.set_attempts(end->attempts);
  dead.set_error(std::string(end->value));
  return dead;
}

}  // namespace

std::optional<FoundTask> find_task(const keyspace::View& view, const TaskName& name) {
  for (const bool is_dead : {false, true}) {
    if (is_dead && !view.namespaces().owns_dead_letters(name.queue)) break;
    const std::string queue = is_dead ? dead_letter_queue_name(name.queue) : std::string(name.queue);
    const std::optional<keyspace::KeyValue> key = view.get(item_key(queue, name.task));
    if (key && is_task(key) && !view.get(pool_key(queue)))
      return FoundTask{.queue = queue, .key = *key, .is_dead = is_dead};
  }
  return std::nullopt;
}

v1::TaskDescription describe_task(InspectionHost& host, ByteView queue, const keyspace::KeyValue& key) {
  const keyspace::KeyspaceView view(host.keyspace());
  const ByteView name = task_name_of(queue, key);
  const std::optional<TaskRecord> found = find_task_record(view, queue, key);
  const TaskRecord record = found.value_or(TaskRecord());
  v1::TaskDescription task;
  task.set_task(std::string(name));
  task.set_attempts(record.attempts_before_death + record.attempts);
  task.set_stopping(record.is_cancelled);
  task.set_error(record.error);
  task.set_runs_among_max(enforced_runs_among_max(record));
  task.set_payload_bytes(static_cast<int64_t>(key.value.size()));
  if (const auto owner = view.get(ownership_key(queue, name))) {
    task.set_state(v1::RUNNING);
    task.set_worker(std::string(owner_value_of(owner->value).worker));
    task.set_token(owner->create.value());
    task.set_session(owner->lease.value());
    task.set_for_ms(to_milliseconds(host.queues().age_of(host.now(), owner->create)));
  } else if (is_delayed(view, queue, key)) {
    task.set_state(v1::LATER);
    task.set_retrying(is_failure(found));
    task.set_due_in_ms(milliseconds_left(host, task_timer_key({.queue = queue, .task = name})));
  }
  if (const std::optional<v1::After> after = find_after(view, queue, key)) add_awaited(host, *after, task);
  const auto is_unfinished = [](const v1::AwaitedState& awaited) { return awaited.unfinished() > 0; };
  if (task.state() == v1::WAITING && !queue.ends_with(kDeadSide) &&
      std::ranges::any_of(task.awaited(), is_unfinished)) {
    task.set_state(v1::LATER);
    task.set_blocked(true);
  }
  return task;
}

std::optional<v1::TaskDescription> describe_in_full(InspectionHost& host, const TaskName& name) {
  std::optional<v1::TaskDescription> task = describe_latest(host, name);
  if (!task) return task;
  const access::Check caller = host.check_caller();
  if (caller.may_read_below(name.queue)) {
    task->set_error(with_errors_of_children(keyspace::KeyspaceView(host.keyspace()), caller, task->error()));
  } else {
    hide_values(*task);
  }
  return task;
}

bool was_cancelled(const keyspace::View& view, const TaskName& name) {
  if (const std::optional<keyspace::KeyValue> task = find_item(view, name.queue, name.task))
    return is_cancelled(view, name.queue, *task);
  const std::optional<EndRecord> end = find_end_record(view, name);
  return end && end->ending == Ending::kCancelled;
}

// An error often quotes the payload.
void hide_values(v1::TaskDescription& task) {
  task.clear_error();
  task.clear_payload();
  task.clear_headers();
  task.clear_stack_trace();
  task.clear_result();
  task.set_values_hidden(true);
}

}  // namespace conclave::coordination
