#include "coordination/queue/queue_operations.h"

#include <algorithm>

#include "base/mark.h"
#include "coordination/pool/pool_records.h"
#include "coordination/queue/queue_records.h"
#include "coordination/recipe.h"

namespace conclave::coordination {
namespace {

using enum keyspace::GrpcCode;

constexpr Refusal kNotOwner{kFailedPrecondition, "NOT_OWNER",
                            "the session does not have the task under that token, or not any more"};
constexpr Refusal kFeatureNotEnabled{kFailedPrecondition, "NOT_YET", "not all servers of the cluster know queues"};
// The delay between a failure and the next attempt doubles each time.
constexpr uint64_t kInitialRetryDelayMs = 1000;
constexpr uint64_t kRetryDelayMsMax = 600'000;

std::string_view validate_task_name(ByteView queue, ByteView task) {
  if (const auto why = validate_pool_name(queue)) return *why;
  if (!is_item_name(task) || task.find('/') != std::string::npos) {
    return "a task's name has 1 to 512 bytes of UTF-8, without slashes";
  }
  return {};
}

// Appends operations that keep the task from being assigned for `delay_ms`.
void add_task_delay(CommandBuilder& command, const keyspace::View& view, SessionId by, ByteView queue, ByteView task,
                    Revision created, uint64_t delay_ms) {
  const LeaseId lease = derive_internal_lease_id(lease_of(by), view.index(), delay_ms);
  command.if_no_lease(lease)
      .grant(lease, static_cast<int64_t>(delay_ms))
      .put_record(delay_record_key(queue, task), encode_delay_record(created), lease);
}

// A Take is a Consume that the first assignment ends.
v1::Consume consume_of(const v1::SessionRequest& request) {
  if (!request.has_take()) return request.consume();
  v1::Consume consume;
  *consume.mutable_queues() = request.take().queues();
  consume.set_capacity(std::max<uint32_t>(request.take().count(), 1));
  consume.set_worker(request.take().worker());
  consume.set_once(true);
  return consume;
}

// The task that a Done or Failed request refers to.
struct TaskReference {
  const std::string& queue;
  const std::string& task;
  int64_t token = 0;
};
TaskReference task_reference_of(const v1::SessionRequest& request) {
  if (request.has_done()) return {request.done().queue(), request.done().task(), request.done().token()};
  return {request.failed().queue(), request.failed().task(), request.failed().token()};
}

}  // namespace

// ---- Consume ----

std::string_view ConsumeOperation::validate(const v1::SessionRequest& request) const {
  const v1::Consume consume = consume_of(request);
  for (const std::string& queue : consume.queues()) {
    if (const auto why = validate_pool_name(queue)) return *why;
  }
  if (consume.queues_size() > static_cast<int>(kQueuesPerConsumerMax)) return "a session takes from up to 32 queues";
  if (consume.capacity() > kTasksPerConsumerMax) return "a session takes at most 1,000 tasks at a time";
  if (consume.worker().empty()) return {};
  return validate_worker_name(consume.worker()).value_or(std::string_view());
}

std::vector<std::string> ConsumeOperation::names_of(const v1::SessionRequest& request) const {
  const v1::Consume consume = consume_of(request);
  return {consume.queues().begin(), consume.queues().end()};
}

void ConsumeOperation::require_access(access::Check& check, const OperationContext& context) const {
  if (consume_of(context.request).capacity() == 0) return;
  for (const std::string& queue : context.names) check.require_read_write_below(queue);
  check.require_session(context.session);
}

Plan ConsumeOperation::plan(const OperationContext& context) {
  const v1::Consume consume = consume_of(context.request);
  const keyspace::View& view = backend_.view();
  const LeaseId lease = lease_of(context.session);
  const std::string record_key = consumer_record_key(lease);
  CommandBuilder command;
  if (consume.capacity() == 0) return command.erase_record(record_key);
  Refusal refusal;
  if (backend_.feature_level() < kQueuesFeatureLevel) refusal = kFeatureNotEnabled;
  const std::string end = claim_prefix_end(kQueueKeyPrefix);
  auto queues = static_cast<size_t>(view.count(keyspace::KeyRange::of(kQueueKeyPrefix, end)));
  for (const std::string& queue : consume.queues()) {
    if (view.get(pool_key(queue))) refusal = {kFailedPrecondition, "IS_A_POOL", "a pool has that name"};
    if (!is_queue(view, queue) && ++queues > kQueuesMax) {
      refusal = {kResourceExhausted, "TOO_MANY_QUEUES", "the limit of 1,000 queues is reached"};
    }
    // Rewrite the declaration even if it exists, so that a concurrent deletion of the queue fails its guard.
    command.if_create_revision(pool_key(queue), Revision()).put(queue_key(queue), "{}", {});
  }
  if (!refusal.reason.empty()) {
    if (!context.is_state_current) return NeedsReadRound{};
    return refusal;
  }
  ConsumerRecord record{.capacity = consume.capacity(), .once = consume.once(), .worker = consume.worker()};
  record.queues.assign(consume.queues().begin(), consume.queues().end());
  if (record.worker.empty()) record.worker = fmt::format("{:x}", context.session.value());
  return command.put_record(record_key, encode(record), lease);
}

Outcome ConsumeOperation::on_applied(const OperationContext& context, bool) {
  if (consume_of(context.request).capacity() > 0) {
    for (const std::string& queue : context.names) items_.list(context.session, queue);
  }
  v1::SessionResponse out;
  out.mutable_consuming()->set_revision(backend_.view().revision().value());
  return out;
}

Outcome ConsumeOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return Replan{};
}

// ---- Take ----

std::optional<Duration> TakeOperation::wait_timeout(const v1::SessionRequest& request) const {
  if (request.take().up_to_ms() == 0) return std::nullopt;
  return std::chrono::milliseconds(std::min<uint64_t>(request.take().up_to_ms(), kTaskDelayMsMax));
}

Outcome TakeOperation::on_applied(const OperationContext& context, bool repeated) {
  (void)ConsumeOperation::on_applied(context, repeated);
  return Waiting{};
}

WaitState TakeOperation::wait_state(const OperationContext& context) const {
  WaitState state;
  v1::TasksTaken& taken = *state.response.mutable_tasks_taken();
  for (const std::string& queue : context.names) {
    for (v1::OwnedItem& owned : items_owned_by(view(), context.session, queue)) {
      v1::TakenTask& task = *taken.add_tasks();
      task.set_queue(queue);
      *task.mutable_task() = std::move(owned);
    }
  }
  state.is_satisfied = taken.tasks_size() > 0;
  // The command that assigns a task also deletes this record.
  state.is_registered = view().system_record(consumer_record_key(lease_of(context.session))) != nullptr;
  return state;
}

std::optional<CommandBuilder> TakeOperation::stop_waiting(SessionId session) const {
  return CommandBuilder().erase_record(consumer_record_key(lease_of(session)));
}

// ---- Done, Failed ----

std::string_view EndTaskOperation::validate(const v1::SessionRequest& request) const {
  const TaskReference claimed = task_reference_of(request);
  if (const std::string_view fault = validate_task_name(claimed.queue, claimed.task); !fault.empty()) return fault;
  if (claimed.token <= 0) return "a token must be positive";
  if (request.failed().error().size() > kTaskErrorBytesMax) return "an error has at most 256 bytes";
  return request.failed().retry_after_ms() > kTaskDelayMsMax ? "the retry delay must not exceed 30 days"
                                                             : std::string_view();
}

std::vector<std::string> EndTaskOperation::names_of(const v1::SessionRequest& request) const {
  return {task_reference_of(request).queue};
}

Plan EndTaskOperation::plan(const OperationContext& context) {
  const auto& [queue, name, token] = task_reference_of(context.request);
  const keyspace::View& view = backend_.view();
  const std::string owner = ownership_key(queue, name);
  const std::string key = item_key(queue, name);
  const std::string record_key = task_record_key(queue, name);
  const std::optional<keyspace::KeyValue> task = view.get(key);
  CommandBuilder command;
  command.if_create_revision(owner, Revision(token))
      .if_attached_to_lease(owner, lease_of(context.session))
      .erase(owner);
  // The rest of the command is correct only if the task has not changed since we read it.
  command.if_mod_revision(key, task ? task->mod : Revision());
  // A task that was overwritten after it was assigned must run again with its new value.
  const bool is_same = task && !task->lease.is_set() && task->mod.value() < token;
  if (!is_same) REACHED(queue_task_put_again);
  if (!is_same || context.request.has_done()) {
    if (is_same) command.erase(key);
    if (view.system_record(record_key) != nullptr) command.erase_record(record_key);
    return command;
  }
  const v1::Failed& failed = context.request.failed();
  const uint32_t attempts = task_record(view, queue, *task).attempts + 1;
  TaskRecord record{.created = task->create, .attempts = attempts, .error = failed.error()};
  if (attempts >= kTaskAttemptsMax) {
    const std::string dead = dead_letter_queue_name(queue);
    record = {.error = failed.error()};
    return command.erase(key)
        .erase_record(record_key)
        .put(item_key(dead, name), task->value, {})
        .put_record(task_record_key(dead, name), encode(record), {});
  }
  command.put_record(record_key, encode(record), {});
  const uint64_t again_ms = failed.has_retry_after_ms()
                                ? failed.retry_after_ms()
                                : std::min(kInitialRetryDelayMs << (attempts - 1), kRetryDelayMsMax);
  if (again_ms > 0) add_task_delay(command, view, context.session, queue, name, task->create, again_ms);
  return command;
}

Outcome EndTaskOperation::on_applied(const OperationContext& context, bool) {
  const TaskReference claimed = task_reference_of(context.request);
  items_.forget(context.session, ownership_key(claimed.queue, claimed.task));
  v1::SessionResponse out;
  out.mutable_task_ended()->set_revision(backend_.view().revision().value());
  out.mutable_task_ended()->set_again(backend_.view().get(item_key(claimed.queue, claimed.task)).has_value());
  return out;
}

Outcome EndTaskOperation::on_guard_failed(const OperationContext&, uint64_t guard) {
  if (guard < 2) return kNotOwner;
  return Replan{};
}

// ---- Enqueue ----

std::string_view EnqueueOperation::validate(const v1::SessionRequest& request) const {
  const v1::Enqueue& enqueue = request.enqueue();
  if (const std::string_view fault = validate_task_name(enqueue.queue(), enqueue.task()); !fault.empty()) return fault;
  if (enqueue.payload().size() > kTaskBytesMax) return "a task's payload has at most 64 KiB";
  return enqueue.delay_ms() > kTaskDelayMsMax ? "a delay is at most 30 days" : std::string_view();
}

std::vector<std::string> EnqueueOperation::names_of(const v1::SessionRequest& request) const {
  return {request.enqueue().queue()};
}

void EnqueueOperation::require_access(access::Check& check, const OperationContext& context) const {
  check.require_session(context.session).require_write_below(context.names.front());
}

Plan EnqueueOperation::plan(const OperationContext& context) {
  const v1::Enqueue& enqueue = context.request.enqueue();
  const keyspace::View& view = backend_.view();
  const std::string key = item_key(enqueue.queue(), enqueue.task());
  const std::optional<keyspace::KeyValue> task = view.get(key);
  const std::string prefix = item_key(enqueue.queue(), {});
  const std::string end = claim_prefix_end(prefix);
  Refusal refusal;
  if (!task && view.count(keyspace::KeyRange::of(prefix, end)) >= kTasksPerQueueMax) {
    refusal = {kResourceExhausted, "QUEUE_FULL", "the queue has 1,000,000 tasks"};
  }
  if (backend_.feature_level() < kQueuesFeatureLevel) refusal = kFeatureNotEnabled;
  if (!refusal.reason.empty()) {
    if (!context.is_state_current) return NeedsReadRound{};
    return refusal;
  }
  CommandBuilder command;
  if (enqueue.delay_ms() > 0) {
    command.if_mod_revision(key, task ? task->mod : Revision());
    add_task_delay(command, view, context.session, enqueue.queue(), enqueue.task(), task ? task->create : Revision(),
                   enqueue.delay_ms());
  }
  return command.put(key, enqueue.payload(), {});
}

Outcome EnqueueOperation::on_applied(const OperationContext&, bool) {
  v1::SessionResponse out;
  out.mutable_enqueued()->set_revision(backend_.view().revision().value());
  return out;
}

Outcome EnqueueOperation::on_guard_failed(const OperationContext&, uint64_t) {
  return Replan{};
}

}  // namespace conclave::coordination
