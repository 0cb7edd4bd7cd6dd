#include "coordination/move/facts.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/on_dead.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/queue/queues.h"
#include "coordination/schedule/firing.h"
#include "coordination/schedule/schedule_records.h"
#include "coordination/timer/timers.h"
#include "coordination/work/balance_records.h"
#include "coordination/work/declaration.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"
#include "coordination/work/queue_refusals.h"
#include "coordination/work/task_attachments.h"
#include "coordination/work/task_records.h"

namespace conclave::coordination {
namespace {

// A page ends after this many bytes, because the value of a schedule can be large.
constexpr size_t kFactBytesPerPage = size_t{512} << 10;
constexpr uint64_t kAwaitedResultLeftMsMin = 600'000;

// ---- Reading. No fact is set for what has ceased to apply. ----

v1::Fact declaration_of(const keyspace::View& state, const OwnedScan::Entry& entry) {
  v1::Fact fact;
  if (entry.kind == kQueueKeyPrefix) {
    *fact.mutable_queue() = decode_queue_settings(entry.value);
    fact.set_setter(setter_of_on_dead(state, entry.name()));
  } else if (entry.kind == kScheduleKeyPrefix) {
    const keyspace::Record* const progress = state.system_record(schedule_record_key(entry.name()));
    if (progress == nullptr) return fact;
    ScheduleDefinition definition;
    const bool is_known = decode(entry.value, definition);
    fact.set_setter(std::exchange(definition.setters.of_queue, {}));
    fact.set_value_author(std::exchange(definition.setters.of_value, {}));
    fact.mutable_schedule()->set_definition(is_known ? encode(definition) : std::string(entry.value));
    fact.mutable_schedule()->set_progress(progress->value);
  } else if (const auto settings = pool_settings(state, entry.name()); settings && !settings->ends()) {
    *fact.mutable_pool() = *settings;
  }
  return fact;
}

// A stack trace goes with its failure, and the delays from before feature level 6 are no facts.
v1::Fact fact_of_task(const keyspace::View& state, std::string_view kind, ByteView key, ByteView value,
                      uint64_t timer_ms) {
  v1::Fact fact;
  const std::optional<TaskName> name = parse_task_record_key(key, kind);
  if (!name || kind == kStackTraceRecordPrefix || kind == kDelayRecordPrefix) return fact;
  fact.set_task(std::string(name->task));
  std::optional<keyspace::KeyValue> task = state.get(item_key(name->queue, name->task));
  if (!is_task(task)) task.reset();
  if (kind == kDoneTimerPrefix) {
    const int64_t left_ms = to_milliseconds(with_drift_margin(std::chrono::milliseconds(timer_ms)));
    fact.set_done_for_ms(std::min(static_cast<uint64_t>(left_ms), kQueueTimeMsMax));
  } else if (kind == kUniqueMarkPrefix) {
    // The mark of a task that a transaction has deleted stands in for its timer.
    const uint64_t length_ms = decode_unique_mark(value).value_or(0);
    task ? fact.set_unique_for_ms(length_ms) : fact.set_done_for_ms(length_ms);
  } else if (kind == kResultTimerPrefix) {
    if (const std::optional<EndRecord> result = find_end_record(state, *name)) {
      fact.mutable_result()->set_state(result->state);
      fact.mutable_result()->set_result(std::string(result->value));
      fact.mutable_result()->set_left_ms(std::min(timer_ms, kQueueTimeMsMax));
      fact.mutable_result()->set_is_deleted(result->ending == Ending::kDone && result->state == v1::NO_RESULT);
      fact.mutable_result()->set_keep_ms(result->keep_ms);
      fact.mutable_result()->set_attempts(result->attempts);
      fact.mutable_result()->set_is_cancelled(result->ending == Ending::kCancelled);
    }
  } else if (task && kind == kHeadersRecordPrefix) {
    if (const ByteView headers = find_headers(state, name->queue, *task); !headers.empty())
      fact.set_headers(std::string(headers));
  } else if (task && kind == kAfterRecordPrefix) {
    if (std::optional<v1::After> after = find_after(state, name->queue, *task))
      *fact.mutable_after() = std::move(*after);
  } else if (task && kind == kTaskTimerPrefix) {
    if (delay_applies_to(kind, value, *task)) fact.set_due_in_ms(timer_ms);
  } else if (const auto record = task ? find_task_record(state, name->queue, *task) : std::nullopt) {
    fact.mutable_failures()->set_attempts(record->attempts);
    fact.mutable_failures()->set_error(record->error);
    fact.mutable_failures()->set_runs_among_max(record->runs_among_max);
    fact.mutable_failures()->set_attempts_before_death(record->attempts_before_death);
    fact.mutable_failures()->set_is_superseded(record->is_superseded);
    fact.mutable_failures()->set_is_cancelled(record->is_cancelled);
  }
  return fact;
}

void set_stack_trace(const keyspace::View& state, v1::Fact& fact) {
  const TaskName name{.queue = fact.name(), .task = fact.task()};
  const std::optional<keyspace::KeyValue> task = state.get(item_key(name.queue, name.task));
  const TaskRecord record = task ? task_record(state, name.queue, *task) : TaskRecord();
  fact.set_stack_trace(std::string(find_stack_trace(state, name, record)));
  fact.set_stack_trace_dropped(record.stack_trace == StackTrace::kDropped);
}

v1::Fact fact_of_balance(const keyspace::View& state, const OwnedScan::Entry& entry) {
  v1::Fact fact;
  if (const auto settings = pool_settings(state, entry.name()); !settings || settings->ends()) return fact;
  if (const std::optional<PoolItemName> name = parse_part_record_key(kWeightRecordPrefix, entry.key)) {
    fact.set_task(std::string(name->item));
    if (const uint32_t weight = weight_of(state, name->pool, name->item); weight != 1) fact.set_item_weight(weight);
  } else if (const uint32_t pace = balance_of(state, entry.name()).moves_per_minute; pace != 0) {
    fact.set_moves_per_minute(pace);
  }
  return fact;
}

// `timer_ms` is the time that the entry has left, if it is a timer.
std::optional<v1::Fact> fact_of(const keyspace::View& state, const OwnedScan::Entry& entry, uint64_t timer_ms) {
  const bool is_balance = entry.kind == kWeightRecordPrefix || entry.kind == kBalanceRecordPrefix;
  v1::Fact fact = is_balance        ? fact_of_balance(state, entry)
                  : entry.is_record ? fact_of_task(state, entry.kind, entry.key, entry.value, timer_ms)
                                    : declaration_of(state, entry);
  if (fact.fact_case() == v1::Fact::FACT_NOT_SET) return std::nullopt;
  fact.set_name(std::string(entry.name()));
  return fact;
}

// ---- Writing. These return what is wrong with the fact, or an empty string. ----

std::string_view add_declaration(const keyspace::View& state, const v1::Fact& fact, CommandBuilder& command) {
  if (const std::optional<std::string_view> fault = validate_pool_name(fact.name())) return *fault;
  const std::string rival = fact.has_pool() ? queue_key(fact.name()) : pool_key(fact.name());
  if (state.get(rival)) return "a pool and a queue cannot have the same name";
  command.if_create_revision(rival, Revision());
  if (fact.has_queue()) {
    // The tasks have come before, so the queue takes the keys that are there.
    v1::QueueSettings settings = fact.queue();
    if (!settings.open() && !may_close_queues(state)) settings.clear_open();
    command.put(queue_key(fact.name()), encode(settings), {});
    if (settings.has_open() || (fact.queue_is_closed() && may_close_queues(state)))
      add_openness(state, fact.name(), settings.open(), command);
    add_setter_of_on_dead(state, fact.name(), settings.on_dead().empty() ? "" : fact.setter(), command);
    add_queue_sequencer_write(command);
    return validate_settings(fact.queue());
  }
  const v1::PoolSettings& pool = fact.pool();
  command.put(pool_key(fact.name()), encode(pool), {});
  const bool is_valid = !pool.ends() && pool.delay_ms() <= kPoolDelayMsMax && pool.rejoin_ms() <= kPoolRejoinMsMax &&
                        pool.prepare_ms() <= kPoolPrepareMsMax && pool.start_wait_ms() <= kPoolStartWaitMsMax;
  return is_valid ? "" : "the settings of a pool are out of range";
}

// The progress comes along, so the destination fires no instant that the source has fired.
std::string_view add_moved_schedule(const keyspace::View& state, const v1::Fact& fact, CommandBuilder& command) {
  const v1::MovedSchedule& moved = fact.schedule();
  StoredSchedule schedule;
  if (!decode(moved.definition(), schedule.definition) || !decode(moved.progress(), schedule.progress))
    return "a schedule cannot be decoded";
  const ScheduleDefinition& definition = schedule.definition;
  if (!is_utf8(definition.expression) || !is_utf8(definition.time_zone) || !is_utf8(definition.creator) ||
      !is_utf8(schedule.progress.last_task))
    return "a schedule's texts must be UTF-8";
  // The source may be of a release that does not check this, or own a side prefix that is somebody else's here.
  if (state.namespaces().of_name(schedule.definition.queue) != state.namespaces().of_name(fact.name()))
    return "a schedule's queue is outside the namespace: abort the move, and change or delete that schedule";
  schedule.definition.setters = {.of_queue = fact.setter(), .of_value = fact.value_author()};
  if (feature_level_of(state) < kSettersFeatureLevel) schedule.definition.setters = {};
  command.put(schedule_key(fact.name()), encode(definition), {})
      .put_record(schedule_record_key(fact.name()), moved.progress(), {});
  return validate_schedule_name(fact.name());
}

std::string_view add_fact_of_balance(const keyspace::View& state, const v1::Fact& fact, CommandBuilder& command) {
  if (const std::optional<std::string_view> fault = validate_pool_name(fact.name())) return *fault;
  if (fact.has_moves_per_minute()) {
    command.put_record(balance_record_key(fact.name()), encode(BalanceRecord{fact.moves_per_minute()}), {});
    return fact.moves_per_minute() <= kMovesPerMinuteMax ? "" : "the pace of a pool is out of range";
  }
  const WeightRecord record{.weight = fact.item_weight(), .created = item_created_at(state, fact.name(), fact.task())};
  if (record.created == Revision() || !is_item_name(fact.task()) || fact.task().contains('/'))
    return "a fact is about an item that does not exist";
  command.put_record(weight_record_key(fact.name(), fact.task()), encode(record), {});
  return record.weight > 1 && record.weight <= kItemWeightMax ? "" : "the weight of an item is out of range";
}

bool is_of_balance(const v1::Fact& fact) {
  return fact.has_item_weight() || fact.has_moves_per_minute();
}

std::string_view add_moved_result(const keyspace::View& state, const TaskName& name, const v1::MovedResult& moved,
                                  CommandBuilder& command) {
  const bool has_no_result = moved.state() == v1::NO_RESULT;
  const bool has_failed = has_no_result && !moved.is_deleted();
  const Ending failure = moved.is_cancelled() ? Ending::kCancelled : Ending::kDead;
  const EndRecord record{.ending = has_failed ? failure : Ending::kDone,
                         .state = moved.state(),
                         .value = moved.result(),
                         .attempts = moved.attempts(),
                         .keep_ms = has_end_records(state) ? moved.keep_ms() : 0};
  if (!has_no_result || record.keep_ms > 0) add_end_record(name, record, moved.left_ms(), command);
  const size_t bytes_max = has_failed ? kTaskErrorBytesMax : moved.state() == v1::RESULT_KEPT ? kResultBytesMax : 0;
  const bool is_valid = v1::ResultState_IsValid(moved.state()) && moved.result().size() <= bytes_max &&
                        moved.keep_ms() <= kQueueTimeMsMax &&
                        (!has_no_result || (moved.keep_ms() > 0 && is_utf8(moved.result())));
  return is_valid ? "" : "a result is out of range";
}

StackTrace add_moved_stack_trace(const TaskName& name, const v1::Fact& fact, CommandBuilder& command) {
  if (fact.stack_trace().empty()) return fact.stack_trace_dropped() ? StackTrace::kDropped : StackTrace::kNone;
  add_stack_trace(name, cut_stack_trace(fact.stack_trace()), command);
  return StackTrace::kKept;
}

std::string_view add_fact_of_task(const keyspace::View& state, const v1::Fact& fact, CommandBuilder& command) {
  const TaskName name{.queue = fact.name(), .task = fact.task()};
  // The name of a dead-letter queue may be longer than a queue's.
  if (validate_name(name.queue) || !is_item_name(name.task) || name.task.contains('/'))
    return "a fact has an invalid queue or task";
  if (fact.due_in_ms() > kTaskDelayMsMax) return "a delay is at most 400 days";
  if (std::max({fact.unique_for_ms(), fact.done_for_ms(), fact.result().left_ms()}) > kQueueTimeMsMax)
    return "a time is at most 30 days";
  if (fact.has_done_for_ms()) {
    add_done_timer(name, fact.done_for_ms(), command);
    return {};
  }
  if (fact.has_result()) return add_moved_result(state, name, fact.result(), command);
  const std::optional<keyspace::KeyValue> task = state.get(item_key(name.queue, name.task));
  if (!task || !is_task(task)) return "a fact is about a task that does not exist";
  if (fact.has_due_in_ms()) {
    add_task_delay(name, &*task, fact.due_in_ms(), command);
  } else if (fact.has_after()) {
    if (feature_level_of(state) < kAwaitingTasksFeatureLevel) return "a task that awaits others needs feature level 13";
    if (const std::string_view fault = validate_after(name, fact.after()); !fault.empty()) return fault;
    add_after(name, fact.after(), command);
  } else if (fact.has_unique_for_ms()) {
    command.put_record(unique_mark_key(name), encode_unique_mark(fact.unique_for_ms()), {});
  } else if (Headers headers; fact.has_headers() && decode_headers(fact.headers(), headers)) {
    add_headers(name, fact.headers(), command);
  } else if (const v1::TaskFailures& failures = fact.failures();
             fact.has_failures() && failures.attempts() <= kTaskAttemptsSettingMax && is_utf8(failures.error()) &&
             failures.error().size() <= kTaskErrorBytesMax && failures.runs_among_max() <= kTasksPerConsumerMax) {
    TaskRecord record{
        .attempts = failures.attempts(), .error = failures.error(), .runs_among_max = failures.runs_among_max()};
    // Only a postponed task has a delay and a record without any failure. A retry of all tasks must not wake it.
    record.is_postponed = failures.ByteSizeLong() == 0;
    if (has_end_records(state)) {
      record.is_cancelled = failures.is_cancelled();
      record.is_superseded = failures.is_superseded();
      record.attempts_before_death = std::min(failures.attempts_before_death(), kTaskAttemptsSettingMax);
    }
    record.stack_trace = add_moved_stack_trace(name, fact, command);
    add_task_record(name.queue, *task, record, command);
  } else {
    return "a fact is of an unknown kind, or out of range";
  }
  return {};
}

}  // namespace

// Marks come before the timers that they turn into. Queues come last, because the index of a queue that exists does
// not notice a new timer. A new kind goes to the end, so that a cursor means the same to the servers of older releases.
std::vector<keyspace::OwnedRange> fact_ranges_of(const keyspace::Namespace& space) {
  return ranges_of(space, {kTaskRecordPrefix, kTaskTimerPrefix, kUniqueMarkPrefix, kDoneTimerPrefix, kPoolKeyPrefix,
                           kQueueKeyPrefix, kScheduleKeyPrefix, kBalanceRecordPrefix, kWeightRecordPrefix,
                           kHeadersRecordPrefix, kResultTimerPrefix, kAfterRecordPrefix});
}

std::optional<v1::Fact> lasting_fact_of(const keyspace::View& view, const OwnedScan::Entry& entry) {
  std::optional<v1::Fact> fact = fact_of(view, entry, 0);
  if (fact && (fact->has_due_in_ms() || fact->has_done_for_ms() || fact->has_result())) return std::nullopt;
  // A destination of an earlier release does not know these, and must get the same digest.
  if (fact && fact->has_queue()) fact->mutable_queue()->clear_open();
  if (fact) {
    fact->clear_setter();
    fact->clear_value_author();
  }
  if (fact && fact->has_failures()) {
    fact->mutable_failures()->clear_attempts_before_death();
    fact->mutable_failures()->clear_is_superseded();
  }
  return fact;
}

std::vector<v1::Fact> facts_of_task(const keyspace::View& view, const TaskName& name) {
  std::vector<v1::Fact> facts;
  for (const TaskRecordKind& kind : kTaskRecordKinds) {
    const keyspace::Record* const record = kind.ends_with_task() ? record_of_task(view, kind.prefix, name) : nullptr;
    if (record == nullptr) continue;
    v1::Fact fact = fact_of_task(view, kind.prefix, record_key_of_task(kind.prefix, name), record->value, 0);
    if (fact.fact_case() == v1::Fact::FACT_NOT_SET || fact.has_due_in_ms()) continue;
    fact.set_name(std::string(name.queue));
    if (fact.has_failures()) set_stack_trace(view, fact);
    facts.push_back(std::move(fact));
  }
  return facts;
}

std::vector<v1::Fact> facts_of_awaited(const keyspace::View& view, ByteView awaited) {
  std::vector<v1::Fact> facts;
  const AwaitedName name(awaited);
  (void)name.scan_ends(view, {}, SIZE_MAX - 1, [&](ByteView task, const EndRecord& record) {
    const std::string key = record_key_of_task(kResultTimerPrefix, {.queue = name.queue(), .task = task});
    facts.push_back(fact_of_task(view, kResultTimerPrefix, key, {}, std::max(record.keep_ms, kAwaitedResultLeftMsMin)));
    facts.back().set_name(std::string(name.queue()));
    return true;
  });
  return facts;
}

bool read_facts(InspectionHost& host, OwnedScan& scan, Facts& page) {
  const keyspace::KeyspaceView view(host.keyspace());
  bool are_timers_loaded = true;
  size_t bytes = 0;
  const auto add = [&](const OwnedScan::Entry& entry) {
    if (bytes > kFactBytesPerPage) return false;
    bytes += entry.value.size();
    const std::optional<Duration> left =
        entry.kind.starts_with(kTimerRecordPrefix) ? host.timers().time_left(host.now(), entry.key) : Duration();
    are_timers_loaded = left.has_value();
    // It rounds up, so that no delay is cut short.
    const int64_t rounded = std::chrono::ceil<std::chrono::milliseconds>(left.value_or(Duration())).count();
    const uint64_t left_ms = std::min(static_cast<uint64_t>(std::max<int64_t>(rounded, 0)), kTaskDelayMsMax);
    if (std::optional<v1::Fact> fact = fact_of(view, entry, left_ms)) {
      // These are no part of a lasting fact, because a destination of an earlier release must get the same digest.
      if (fact->has_failures()) set_stack_trace(view, *fact);
      // The destination learns only later that the result is awaited.
      if (fact->has_result() && host.queues().is_awaited(view, {.queue = fact->name(), .task = fact->task()}))
        fact->mutable_result()->set_left_ms(std::max(fact->result().keep_ms(), kAwaitedResultLeftMsMin));
      bytes += fact->stack_trace().size();
      if (fact->has_queue() && !is_open(view, fact->name())) fact->set_queue_is_closed(true);
      const auto last = fact->has_pool() || fact->has_queue() ? last_declaration(view, fact->name()) : std::nullopt;
      if (last) fact->set_declared(last->settings);
      *page.Add() = std::move(*fact);
    }
    return are_timers_loaded;
  };
  // Most ranges are empty, and need no page of their own.
  while (are_timers_loaded && !scan.is_done() && scan.step(view, add) == 0) {
  }
  return are_timers_loaded;
}

std::string_view add_fact(InspectionHost& host, const v1::Fact& fact, CommandBuilder& command) {
  const keyspace::KeyspaceView view(host.keyspace());
  if (fact.has_schedule()) return add_moved_schedule(view, fact, command);
  if (is_of_balance(fact)) return add_fact_of_balance(view, fact, command);
  if (!fact.has_pool() && !fact.has_queue()) return add_fact_of_task(view, fact, command);
  if (fact.has_declared())
    command.put_record(declared_record_key(fact.name()), encode(Declaration{.settings = fact.declared()}), {});
  return add_declaration(view, fact, command);
}

}  // namespace conclave::coordination
