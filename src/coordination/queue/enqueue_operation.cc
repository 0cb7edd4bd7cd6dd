#include "coordination/queue/enqueue_operation.h"

#include <algorithm>
#include <set>

#include <fmt/format.h>

#include "base/feature_levels.h"
#include "base/key_layout.h"
#include "base/mark.h"
#include "base/to_text.h"
#include "coordination/common/namespace_room.h"
#include "coordination/common/recipe.h"
#include "coordination/common/timer_record.h"
#include "coordination/names/name_owners.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/schedule/schedule_records.h"
#include "coordination/work/after_record.h"
#include "coordination/work/part_results.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_refusals.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {
namespace {

constexpr size_t kTasksPerEnqueueMax = 128;
constexpr size_t kEnqueuePayloadBytesMax = size_t{1} << 20;
constexpr int kEnqueueGuardsMax = 128;
constexpr size_t kGuardKeyBytesMax = 2048;
// A larger command may wait in line behind other bulk writes, and would keep a worker's place empty meanwhile.
constexpr size_t kAssignedPayloadBytesMax = size_t{16} << 10;

struct TaskToEnqueue {
  ByteView name;
  ByteView payload;
  uint64_t delay_ms = 0;
  const Headers* headers = nullptr;
  const v1::After* after = nullptr;
};

// For an Enqueue, it returns the defaults.
const v1::EnqueueMany& batch_of(const v1::SessionRequest& request) {
  if (request.has_enqueue_after()) return request.enqueue_after();
  return request.has_enqueue_with_headers() ? request.enqueue_with_headers() : request.enqueue_many();
}

std::vector<TaskToEnqueue> tasks_to_enqueue(const v1::SessionRequest& request) {
  if (request.has_enqueue()) {
    const v1::Enqueue& one = request.enqueue();
    return {{.name = one.task(), .payload = one.payload(), .delay_ms = one.delay_ms()}};
  }
  std::vector<TaskToEnqueue> tasks;
  tasks.reserve(static_cast<size_t>(batch_of(request).tasks_size()));
  for (const v1::NewTask& task : batch_of(request).tasks()) {
    tasks.push_back({.name = task.task(),
                     .payload = task.payload(),
                     .delay_ms = task.delay_ms(),
                     .headers = task.headers().empty() ? nullptr : &task.headers(),
                     .after = task.has_after() ? &task.after() : nullptr});
  }
  return tasks;
}

const std::string& queue_to_enqueue_in(const v1::SessionRequest& request) {
  return request.has_enqueue() ? request.enqueue().queue() : batch_of(request).queue();
}

std::string_view validate_guards(const v1::EnqueueMany& request) {
  if (request.guards_size() > kEnqueueGuardsMax) return "a call has at most 128 guards";
  for (const v1::KeyGuard& guard : request.guards()) {
    if (guard.key().empty() || guard.key().size() > kGuardKeyBytesMax) return "a guard's key has 1 to 2,048 bytes";
    if (guard.condition_case() == v1::KeyGuard::CONDITION_NOT_SET) {
      return "a guard needs create_revision or mod_revision_below";
    }
  }
  return {};
}

std::optional<DetailedRefusal> refusal_to_await(const keyspace::View& view, const Queues& queues, ByteView queue,
                                                const v1::After& after) {
  for (const v1::Awaited& awaited : after.awaited()) {
    const ByteView other = AwaitedName(awaited.name()).queue();
    if (view.namespaces().of_name(other) != view.namespaces().of_name(queue)) {
      return DetailedRefusal{reason::kInvalidRequest,
                             fmt::format("the awaited queue {} is in another namespace", to_short_text(other)),
                             keyspace::GrpcCode::kInvalidArgument};
    }
    if (auto refusal = refusal_of_queue(view, other)) return refusal;
    if (awaited.workers_keep_results() || queues.settings_of(view, other).keep_result_ms() > 0) continue;
    // Its producers may have been deployed before its workers, which bring the setting.
    if (const auto summary = queues.summary(std::string(other)); summary && summary->workers == 0) continue;
    return DetailedRefusal{
        reason::kResultsNotKept,
        fmt::format("the awaited queue {0} keeps no results, which tell how its tasks have ended: run `conclave queue "
                    "{1} {0} --keep-result 1h`",
                    to_short_text(other), is_queue(view, other) ? "set" : "create")};
  }
  return std::nullopt;
}

// A prefix has at least the tasks that are there now, so that their parent notices if they all vanish.
v1::After with_present_tasks(const keyspace::View& view, v1::After after) {
  for (v1::Awaited& awaited : *after.mutable_awaited()) {
    const int64_t present = std::min(AwaitedName(awaited.name()).count_tasks(view), kTasksPerQueueMax);
    awaited.set_present(static_cast<uint32_t>(present));
  }
  return after;
}

std::optional<Plan> refusal_to_enqueue(const keyspace::View& view, const std::string& queue, bool is_declared,
                                       const std::vector<TaskToEnqueue>& tasks) {
  if (!is_declared) {
    if (const auto refusal = refusal_of_queue(view, queue)) return *refusal;
    // No worker could declare the queue either, so nobody would take the task.
    if (room_for(view, keyspace::Limit::kQueues, queue) <= 0) return kTooManyQueues;
  }
  int64_t added = 0;
  for (const TaskToEnqueue& task : tasks) {
    const std::optional<keyspace::KeyValue> there = find_item(view, queue, task.name);
    if (const auto refusal = refusal_to_overwrite(there, false)) return *refusal;
    if (!there) ++added;
  }
  const std::string prefix = item_key(queue, {});
  const std::string end = claim_prefix_end(prefix);
  if (added > 0 && view.count(keyspace::KeyRange::of(prefix, end)) + added > kTasksPerQueueMax) {
    return Refusal{keyspace::GrpcCode::kResourceExhausted, reason::kQueueFull, "a queue holds at most 1,000,000 tasks"};
  }
  return std::nullopt;
}

// Guards the state that decides whether a task of this name is a duplicate.
v1::EnqueueResult check_for_duplicate(const keyspace::View& view, const TaskName& name, CommandBuilder& command) {
  const std::string key = item_key(name.queue, name.task);
  const std::optional<keyspace::KeyValue> there = view.get(key);
  command.if_mod_revision(key, there ? there->mod : Revision());
  // A cancelled task will be deleted, so one that was skipped because of it would never run.
  if (there && !is_cancelled(view, name.queue, *there)) return v1::ALREADY_THERE;
  // The mark of a task that a transaction completed stands in for its timer, until the leader has written that.
  v1::EnqueueResult result = v1::ENQUEUED;
  for (const std::string& record_key : {unique_mark_key(name), done_timer_key(name)}) {
    const keyspace::Record* const record = view.system_record(record_key);
    command.if_record_written_at(record_key, record == nullptr ? LogIndex() : record->last_write_index);
    if (record != nullptr) result = v1::RECENTLY_DONE;
  }
  return result;
}

void add_new_task(const keyspace::View& view, const TaskName& name, const TaskToEnqueue& task, uint64_t unique_for_ms,
                  CommandBuilder& command) {
  const std::string key = item_key(name.queue, name.task);
  command.if_attached_to_lease(key, {}).put(key, task.payload, {});
  add_task_reset(view, name, command);
  if (task.headers != nullptr) add_headers(name, encode_headers(*task.headers), command);
  if (task.after != nullptr) add_after(name, with_present_tasks(view, *task.after), command);
  if (task.delay_ms > 0) add_task_delay(name, nullptr, task_timer_ms(task.delay_ms), command);
  if (unique_for_ms > 0) {
    command.put_record(unique_mark_key(name), encode_unique_mark(unique_for_ms), {});
  } else {
    add_unique_mark_erasure(view, name, command);
  }
}

// Returns the tasks in the order in which they start, or none unless the request adds each as a new task that is ready.
std::vector<ByteView> ready_new_tasks(const keyspace::View& view, const v1::SessionRequest& request) {
  const std::string& queue = queue_to_enqueue_in(request);
  std::vector<ByteView> names;
  size_t bytes = 0;
  for (const TaskToEnqueue& task : tasks_to_enqueue(request)) {
    const TaskName name{.queue = queue, .task = task.name};
    bytes += task.payload.size();
    const bool may_be_skipped = record_of_task(view, kUniqueMarkPrefix, name) != nullptr ||
                                record_of_task(view, kDoneTimerPrefix, name) != nullptr;
    if (task.delay_ms > 0 || task.after != nullptr || bytes > kAssignedPayloadBytesMax || may_be_skipped ||
        !run_prefix_in(task.name).empty() || find_item(view, queue, task.name)) {
      return {};
    }
    names.push_back(task.name);
  }
  std::ranges::sort(names);
  return names;
}

}  // namespace

std::string_view EnqueueOperation::validate(const v1::SessionRequest& request) const {
  const std::vector<TaskToEnqueue> tasks = tasks_to_enqueue(request);
  if (tasks.empty() || tasks.size() > kTasksPerEnqueueMax) return "a call enqueues 1 to 128 tasks";
  std::set<ByteView, KeyLess> names;
  size_t bytes = 0;
  for (const TaskToEnqueue& task : tasks) {
    const std::string_view fault = validate_task_name(queue_to_enqueue_in(request), task.name);
    if (!fault.empty()) return fault;
    if (task.payload.size() > kTaskBytesMax) return "a task's payload has at most 64 KiB";
    if (task.delay_ms > kTaskDelayMsMax) return "a delay is at most 400 days";
    const std::string_view bad_headers = task.headers == nullptr ? "" : validate_headers(*task.headers);
    if (!bad_headers.empty()) return bad_headers;
    if (task.after != nullptr) {
      const std::string& queue = queue_to_enqueue_in(request);
      if (!request.has_enqueue_after()) return "older servers would ignore `after` in this call: use EnqueueAfter";
      if (queue.ends_with(kDeadSide)) return "a dead letter cannot await other tasks";
      const std::string_view bad_after = validate_after({.queue = queue, .task = task.name}, *task.after);
      if (!bad_after.empty()) return bad_after;
      bytes += task.after->ByteSizeLong();
    }
    if (!names.insert(task.name).second) return "a task's name is given twice";
    bytes += task.payload.size();
  }
  if (bytes > kEnqueuePayloadBytesMax) return "the payloads of one call have at most 1 MiB";
  if (batch_of(request).unique_for_ms() > kQueueTimeMsMax) return "unique_for_ms is at most 30 days";
  return validate_guards(batch_of(request));
}

std::vector<std::string> EnqueueOperation::names_of(const v1::SessionRequest& request) const {
  return {queue_to_enqueue_in(request)};
}

void EnqueueOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_write_below(context.names.front());
  for (const v1::KeyGuard& guard : batch_of(context.request).guards()) {
    check.require_read(keyspace::KeyRange::of(guard.key(), {}));
  }
  for (const v1::NewTask& task : context.request.enqueue_after().tasks()) {
    for (const v1::Awaited& awaited : task.after().awaited())
      check.require_read_below(AwaitedName(awaited.name()).queue());
  }
}

Plan EnqueueOperation::plan(const OperationContext& context) {
  const keyspace::View& view = backend_.view();
  const std::string& queue = context.names.front();
  const std::vector<TaskToEnqueue> tasks = tasks_to_enqueue(context.request);
  const JoinedKey declaration(kQueueKeyPrefix, queue);
  const std::optional<keyspace::KeyValue> declared = view.get(declaration);
  if (std::optional<Plan> refusal = refusal_to_enqueue(view, queue, declared.has_value(), tasks))
    return refuse_if_current(context, std::move(*refusal));
  if (context.request.has_enqueue_after() && feature_level_of(view) < kAwaitingTasksFeatureLevel) {
    return refuse_if_current(
        context,
        DetailedRefusal{reason::kNotYet, "a task can await others from feature level 13 on: upgrade every server"});
  }
  for (const TaskToEnqueue& task : tasks) {
    if (task.delay_ms > kQueueTimeMsMax && feature_level_of(view) < kAwaitingTasksFeatureLevel) {
      // A server of an earlier release would shorten it in a move or a restore.
      return refuse_if_current(
          context, DetailedRefusal{reason::kNotYet,
                                   "a delay of more than 30 days needs feature level 13: upgrade every server"});
    }
    if (auto refusal = task.after == nullptr ? std::nullopt : refusal_to_await(view, queues_, queue, *task.after))
      return refuse_if_current(context, std::move(*refusal));
  }

  // The caller's guards come first, for on_guard_failed().
  const v1::EnqueueMany& options = batch_of(context.request);
  CommandBuilder command;
  for (const v1::KeyGuard& guard : options.guards()) {
    if (guard.has_create_revision()) command.if_create_revision(guard.key(), Revision(guard.create_revision()));
    if (guard.has_mod_revision_below())
      command.if_mod_revision_below(guard.key(), Revision(guard.mod_revision_below()));
  }
  if (declared) {
    command.if_value(declaration, declared->value);
  } else {
    add_new_queue(view, queue, kNoQueueSettings, false, command);
  }
  const uint64_t unique_for_ms =
      options.unique_for_ms() > 0 ? options.unique_for_ms() : queues_.settings_of(view, queue).unique_for_ms();
  PartResults results{.sequence = context.sequence};
  for (const TaskToEnqueue& task : tasks) {
    const TaskName name{.queue = queue, .task = task.name};
    const bool is_conditional = options.if_absent() || unique_for_ms > 0;
    const v1::EnqueueResult result = is_conditional ? check_for_duplicate(view, name, command) : v1::ENQUEUED;
    results.results.push_back(static_cast<uint8_t>(result));
    if (result == v1::ENQUEUED) add_new_task(view, name, task, unique_for_ms, command);
  }
  if (add_part_results(context.session, results, command)) REACHED(queue_duplicate_skipped);
  return command;
}

LeadersPart EnqueueOperation::add_leaders_part(Instant now, const OperationContext& context, CommandBuilder& command) {
  if (queues_.term() == Term()) return {};
  const std::string& queue = context.names.front();
  const bool may_try = context.conflicts == 0 && queues_.may_assign_with_enqueue(backend_.view(), queue);
  const std::vector<ByteView> tasks =
      may_try ? ready_new_tasks(backend_.view(), context.request) : std::vector<ByteView>();
  const Queues::Enqueue enqueue = queues_.begin_enqueue(now, backend_.view(), queue, tasks, command);
  return {.term = enqueue.is_assigned ? queues_.term() : Term(),
          .on_finished = [this, number = enqueue.number](const RequestResult& result) {
            queues_.finish_enqueue(number, result.kind == RequestResult::Kind::kUnknown);
          }};
}

Outcome EnqueueOperation::on_applied(const OperationContext& context, bool /*repeated*/) {
  const keyspace::View& view = backend_.view();
  v1::SessionResponse out;
  out.mutable_enqueued()->set_revision(view.revision().value());
  for (const uint8_t result : find_part_results(view, context.session, context.sequence))
    out.mutable_enqueued()->add_results(static_cast<v1::EnqueueResult>(result));
  return out;
}

Outcome EnqueueOperation::on_guard_failed(const OperationContext& context, uint64_t guard) {
  if (guard >= static_cast<uint64_t>(batch_of(context.request).guards_size())) return Replan{};
  return Refusal{keyspace::GrpcCode::kFailedPrecondition, reason::kGuardFailed,
                 "a guard does not hold, so nothing was enqueued"};
}

}  // namespace conclave::coordination
