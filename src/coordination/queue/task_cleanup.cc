#include "coordination/queue/task_cleanup.h"

#include <algorithm>
#include <chrono>
#include <span>
#include <utility>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/namespace_turns.h"
#include "coordination/common/timer_record.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"
#include "coordination/work/task_records.h"

namespace conclave::coordination {
namespace {

// A remembered name needs no cleanup, because its timer ends it.
constexpr auto kCleanedKinds = std::span(kTaskRecordKinds).first<kTaskRecordKinds.size() - 1>();
static_assert(kTaskRecordKinds.back().span == TaskRecordKind::Span::kUntilTimerEnds);
constexpr size_t kTasksPerCleanupMax = 64;
// Checking a task takes about this many look-ups, each of which may miss the cache.
constexpr size_t kLookUpsPerCheck = 4;

bool has_task_records(const keyspace::View& view, ByteView queue) {
  return std::ranges::any_of(kCleanedKinds, [&](const TaskRecordKind& kind) {
    bool is_found = false;
    view.scan_records(record_key_of_task(kind.prefix, {.queue = queue, .task = {}}), {}, 1,
                      [&](ByteView, const keyspace::Record&) { return is_found = true; });
    return is_found;
  });
}

}  // namespace

TaskCleanup::TaskCleanup(const SessionParts& parts, const Queues& queues, const Timers& timers)
    : options_(parts.options), backend_(parts.backend), queues_(queues), timers_(timers), pacer_(kTasksPerCleanupMax) {}

// ---- Finding what is left ----

void TaskCleanup::rebuild() {
  tasks_to_check_.clear();
  for (const TaskRecordKind& kind : kCleanedKinds) sweeps_[std::string(kind.prefix)].clear();
}

void TaskCleanup::reload(ByteView queue) {
  if (!has_records_in(queue)) return;
  for (const TaskRecordKind& kind : kCleanedKinds)
    sweeps_[record_key_of_task(kind.prefix, {.queue = queue, .task = {}})].clear();
}

void TaskCleanup::on_applied(Instant /*now*/, const keyspace::Applied& applied) {
  for (const keyspace::RecordChange& change : applied.effects.records) on_record(change);
  if (applied.events.empty() || queues_with_records_.empty()) return;
  for (const keyspace::Version* const event : applied.events) {
    if (has_prefix(event->key->bytes(), kQueueKeyPrefix)) on_declaration(*event);
    const std::optional<PoolItemName> name = parse_item_key(event->key->bytes());
    if (!name) continue;
    if (!event->is_tombstone() && event->version == 1) {
      const JoinedKey dead(name->pool, kDeadSide);
      if (queues_with_records_.contains(ByteView(dead)) && find_item(backend_.view(), dead, name->item))
        tasks_to_check_.emplace_back(ByteView(dead), name->item);
    }
    if (!queues_with_records_.contains(name->pool)) continue;
    // The only record that a new task outdates is the end record of an earlier one.
    if (!event->is_tombstone() && event->version == 1 &&
        backend_.view().system_record(record_key_of_task(kResultTimerPrefix, {name->pool, name->item})) == nullptr) {
      continue;
    }
    tasks_to_check_.emplace_back(name->pool, name->item);
  }
}

void TaskCleanup::on_declaration(const keyspace::Version& event) {
  const keyspace::Version* const before = event.previous;
  if (event.is_tombstone() || (before != nullptr && before->value() == event.value())) return;
  // A queue that was deleted has kept its results.
  const bool is_lower =
      before == nullptr || before->is_tombstone() ||
      decode_queue_settings(event.value()).keep_result_ms() < decode_queue_settings(before->value()).keep_result_ms();
  const ByteView queue = event.key->bytes().substr(kQueueKeyPrefix.size());
  if (is_lower && has_records_in(queue))
    sweeps_[record_key_of_task(kResultTimerPrefix, {.queue = queue, .task = {}})].clear();
}

void TaskCleanup::on_record(const keyspace::RecordChange& change) {
  for (const auto& [kind, span] : kCleanedKinds) {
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

void TaskCleanup::work(Instant now) {
  now_ = now;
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
  const std::string_view kind = std::ranges::find_if(kCleanedKinds, [&](const TaskRecordKind& each) {
                                  return prefix.starts_with(each.prefix);
                                })->prefix;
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
  if (task && add_superseded_mark(name, *task, command)) return true;
  bool is_needed = false;
  for (const TaskRecordKind& kind : kCleanedKinds) {
    const keyspace::Record* const record = record_of_task(view, kind.prefix, name);
    if (record == nullptr) continue;
    const std::string key = record_key_of_task(kind.prefix, name);
    if (!record_applies(view, kind, name, record->value, task)) {
      record->lease.is_set() ? command.revoke(record->lease) : command.erase_record(key);
      // A task that a worker's transaction completed cannot be told from one that a user deleted.
      if (kind.prefix == kUniqueMarkPrefix)
        add_done_timer(name, decode_unique_mark(record->value).value_or(0), command);
    } else if (task && kind.prefix == kTaskRecordPrefix) {
      const TaskRecord failures = task_record(view, name.queue, *task);
      if (failures.as_of != Revision()) continue;
      add_task_record(name.queue, *task, failures, command);
    } else if (kind.prefix != kResultTimerPrefix || !add_shortening(name, command)) {
      continue;
    }
    command.if_record_written_at(key, record->last_write_index);
    is_needed = true;
  }
  return is_needed;
}

bool TaskCleanup::add_superseded_mark(const TaskName& name, const keyspace::KeyValue& task,
                                      CommandBuilder& command) const {
  const keyspace::View& view = backend_.view();
  if (!name.queue.ends_with(kDeadSide) || !is_superseded(view, name.queue, task)) return false;
  // One without a record was put by a user. A record would make it look like a task that has failed.
  std::optional<TaskRecord> record = find_task_record(view, name.queue, task);
  if (!record || std::exchange(record->is_superseded, true) || !has_end_records(view)) return false;
  REACHED(queue_dead_letter_superseded);
  const std::string key = task_record_key(name.queue, name.task);
  add_task_record(name.queue, task, *record, command.if_record_written_at(key, written_at(view, key)));
  return true;
}

// Makes the end record last as if the queue had always had its present keep_result.
bool TaskCleanup::add_shortening(const TaskName& name, CommandBuilder& command) const {
  const keyspace::View& view = backend_.view();
  std::optional<EndRecord> record = find_end_record(view, name);
  if (!record || !is_queue(view, name.queue)) return false;
  const uint64_t keep_ms = queues_.settings_of(view, name.queue).keep_result_ms();
  if ((record->keep_ms != 0 && record->keep_ms <= keep_ms) || queues_.is_awaited(view, name)) return false;
  const std::string key = record_key_of_task(kResultTimerPrefix, name);
  const Duration left = timers_.time_left(now_, key).value_or(Duration());
  const auto left_ms = static_cast<uint64_t>(std::chrono::ceil<std::chrono::milliseconds>(left).count());
  // A record from before feature level 13 does not tell its age, and counts as new.
  if (record->keep_ms == 0 && left_ms <= keep_ms) return false;
  const uint64_t cut_ms = (record->keep_ms == 0 ? left_ms : record->keep_ms) - keep_ms;
  REACHED(queue_result_shortened);
  if (keep_ms == 0 || left_ms <= cut_ms) {
    command.erase_record(key);
  } else {
    if (record->keep_ms != 0) record->keep_ms = keep_ms;
    add_end_record(name, *record, left_ms - cut_ms, command);
  }
  return true;
}

std::optional<Proposal> TaskCleanup::next_proposal(Instant now) {
  if (!has_decisions()) return std::nullopt;
  now_ = now;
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
