#include "coordination/queue/task_cleanup.h"

#include <algorithm>
#include <array>

#include "base/mark.h"
#include "coordination/common/namespace_turns.h"
#include "coordination/common/timer_record.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

constexpr std::array kRecordsOfTasks{kTaskRecordPrefix, kTaskTimerPrefix,     kDelayRecordPrefix,
                                     kUniqueMarkPrefix, kHeadersRecordPrefix, kStackTraceRecordPrefix,
                                     kResultTimerPrefix};
constexpr size_t kTasksPerCleanupMax = 64;
// Checking a task takes about this many look-ups, each of which may miss the cache.
constexpr size_t kLookUpsPerCheck = 4;

bool has_task_records(const keyspace::View& view, ByteView queue) {
  return std::ranges::any_of(kRecordsOfTasks, [&](std::string_view kind) {
    bool is_found = false;
    view.scan_records(record_key_of_task(kind, {.queue = queue, .task = {}}), {}, 1,
                      [&](ByteView, const keyspace::Record&) { return is_found = true; });
    return is_found;
  });
}

// `task` is unset if it does not exist. The record of failures is judged separately.
bool still_applies(const keyspace::View& view, std::string_view kind, const TaskName& name, ByteView value,
                   const std::optional<keyspace::KeyValue>& task) {
  if (kind == kResultTimerPrefix) return find_result(view, name).has_value();
  if (!task) return false;
  if (kind == kHeadersRecordPrefix) return !find_headers(view, name.queue, *task).empty();
  if (kind == kStackTraceRecordPrefix) return task_record(view, name.queue, *task).stack_trace == StackTrace::kKept;
  return kind == kUniqueMarkPrefix || delay_applies_to(kind, value, *task);
}

}  // namespace

TaskCleanup::TaskCleanup(const SessionParts& parts)
    : options_(parts.options), backend_(parts.backend), pacer_(kTasksPerCleanupMax) {}

// ---- Finding what is left ----

void TaskCleanup::rebuild() {
  tasks_to_check_.clear();
  for (const std::string_view kind : kRecordsOfTasks) sweeps_[std::string(kind)].clear();
}

void TaskCleanup::reload(ByteView queue) {
  if (!has_records_in(queue)) return;
  for (const std::string_view kind : kRecordsOfTasks)
    sweeps_[record_key_of_task(kind, {.queue = queue, .task = {}})].clear();
}

void TaskCleanup::on_applied(Instant /*now*/, const keyspace::Applied& applied) {
  for (const keyspace::RecordChange& change : applied.effects.records) on_record(change);
  if (applied.events.empty() || queues_with_records_.empty()) return;
  for (const keyspace::Version* const event : applied.events) {
    const std::optional<PoolItemName> name = parse_item_key(event->key->bytes());
    if (!name || !queues_with_records_.contains(name->pool)) continue;
    // The only record that a new task outdates is the result of an earlier one.
    if (!event->is_tombstone() && event->version == 1 &&
        backend_.view().system_record(record_key_of_task(kResultTimerPrefix, {name->pool, name->item})) == nullptr) {
      continue;
    }
    tasks_to_check_.emplace_back(name->pool, name->item);
  }
}

void TaskCleanup::on_record(const keyspace::RecordChange& change) {
  for (const std::string_view kind : kRecordsOfTasks) {
    const std::optional<TaskName> name = parse_task_record_key(change.key, kind);
    if (!name) continue;
    (void)queues_with_records_.emplace(name->queue);
    if (change.deleted) (void)queues_with_fewer_records_.emplace(name->queue);
    // New failures and delays may be in an older format, and a stack trace goes with its failure.
    const bool needs_check = kind == kTaskRecordPrefix || (kind == kDelayRecordPrefix && !change.deleted);
    if (needs_check || !tasks_to_clean_.empty()) tasks_to_check_.emplace_back(name->queue, name->task);
  }
}

bool TaskCleanup::has_work() const {
  return !tasks_to_check_.empty() || !queues_with_fewer_records_.empty() || !sweeps_.empty() || has_decisions();
}

void TaskCleanup::work(Instant /*now*/) {
  size_t checks_left = std::max<size_t>(1, options_.pool_keys_per_turn / kLookUpsPerCheck);
  if (!queues_with_fewer_records_.empty()) {
    const auto queue = queues_with_fewer_records_.extract(queues_with_fewer_records_.begin());
    if (!has_task_records(backend_.view(), queue.value())) queues_with_records_.erase(queue.value());
  }
  for (; checks_left > 0 && !tasks_to_check_.empty(); --checks_left) {
    check({.queue = tasks_to_check_.front().first, .task = tasks_to_check_.front().second});
    tasks_to_check_.pop_front();
  }
  if (checks_left > 0 && !sweeps_.empty()) sweep(checks_left);
}

void TaskCleanup::sweep(size_t records_max) {
  const std::string& prefix = sweeps_.begin()->first;
  std::string& next_key = sweeps_.begin()->second;
  const std::string_view kind =
      *std::ranges::find_if(kRecordsOfTasks, [&](std::string_view each) { return prefix.starts_with(each); });
  const std::string from = std::exchange(next_key, {});
  backend_.view().scan_records(prefix, from, SIZE_MAX, [&](ByteView key, const keyspace::Record&) {
    if (records_max-- == 0) {
      next_key = key;
      return false;
    }
    if (const std::optional<TaskName> name = parse_task_record_key(key, kind)) {
      (void)queues_with_records_.emplace(name->queue);
      check(*name);
    }
    return true;
  });
  if (next_key.empty()) sweeps_.erase(sweeps_.begin());
}

void TaskCleanup::check(const TaskName& name) {
  CommandBuilder unused;
  if (add_cleanup(name, unused)) {
    tasks_to_clean_.emplace(name.queue, name.task);
  } else if (!tasks_to_clean_.empty()) {
    tasks_to_clean_.erase(Name(name.queue, name.task));
  }
}

// ---- Cleaning up ----

// A record that has ceased to apply never applies again unless it is rewritten, so only the records need guards.
bool TaskCleanup::add_cleanup(const TaskName& name, CommandBuilder& command) const {
  const keyspace::View& view = backend_.view();
  std::optional<keyspace::KeyValue> task = view.get(item_key(name.queue, name.task));
  if (!is_task(task)) task.reset();
  bool is_needed = false;
  for (const std::string_view kind : kRecordsOfTasks) {
    const std::string key = record_key_of_task(kind, name);
    const keyspace::Record* const record = view.system_record(key);
    if (record == nullptr) continue;
    if (task && kind == kTaskRecordPrefix) {
      const std::optional<TaskRecord> failures = find_task_record(view, name.queue, *task);
      if (failures && failures->as_of != Revision()) continue;
      if (failures) add_task_record(name.queue, *task, *failures, command);
      if (!failures) command.erase_record(key);
    } else if (still_applies(view, kind, name, record->value, task)) {
      continue;
    } else if (record->lease.is_set()) {
      command.revoke(record->lease);
    } else {
      command.erase_record(key);
      // A task that a worker's transaction completed cannot be told from one that a user deleted.
      if (kind == kUniqueMarkPrefix) add_done_timer(name, decode_unique_mark(record->value).value_or(0), command);
    }
    command.if_record_written_at(key, record->last_write_index);
    is_needed = true;
  }
  return is_needed;
}

std::optional<Proposal> TaskCleanup::next_proposal(Instant /*now*/) {
  if (!has_decisions()) return std::nullopt;
  CommandBuilder command;
  bool is_needed = false;
  // A task stays listed until a check finds it clean, so a failed command needs no bookkeeping.
  auto at = tasks_to_clean_.lower_bound({next_queue_to_clean_, {}});
  if (at == tasks_to_clean_.end()) at = tasks_to_clean_.begin();
  next_queue_to_clean_ = name_of_next_turn(backend_.view().namespaces(), at->first);
  for (size_t left = pacer_.batch_size(); left > 0 && at != tasks_to_clean_.end(); --left) {
    const bool is_added = add_cleanup({.queue = at->first, .task = at->second}, command);
    at = is_added ? std::next(at) : tasks_to_clean_.erase(at);
    is_needed = is_needed || is_added;
  }
  if (!is_needed) return std::nullopt;
  REACHED(queue_records_cleaned_up);
  return Proposal{.command = command.build(),
                  .on_finished = [this, number = pacer_.begin()](Instant finished_at, ProposalOutcome outcome) {
                    (void)pacer_.finish(finished_at, number, outcome);
                  }};
}

}  // namespace conclave::coordination
