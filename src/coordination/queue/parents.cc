// The leader's decisions about tasks that await others (queues.h, awaited_tasks.h).
#include <algorithm>
#include <chrono>
#include <ranges>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/queue/assignment_command.h"
#include "coordination/queue/child_errors.h"
#include "coordination/queue/queue_commands.h"
#include "coordination/queue/queues.h"

namespace conclave::coordination {
namespace {

// Nothing tells when a closed namespace opens or a queue gets dead letters again.
constexpr Duration kBurialRetryInterval = std::chrono::seconds(1);
constexpr Duration kWeighingInterval = std::chrono::seconds(1);
constexpr size_t kOldestBlockedFollowed = 4;
// A burial deletes the task, and puts its dead letter and perhaps a copy for `on_dead`.
constexpr size_t kBurialEvents = 3;
constexpr size_t kBuriedBytesPerEvent = 2048;

}  // namespace

std::optional<v1::After> Queues::after_of(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  // A worker on the dead letters must get a parent that has died.
  if (!view.may_have_records(kAfterRecordPrefix) || queue.ends_with(kDeadSide)) return std::nullopt;
  return find_after(view, queue, task);
}

bool Queues::note_if_blocked(const keyspace::View& view, QueueMap::value_type& entry, const keyspace::KeyValue& task) {
  const std::optional<v1::After> after = after_of(view, entry.first, task);
  if (!after) return false;
  const AwaitedTasks::Verdict verdict = awaited_.verdict_on(*after);
  if (verdict.may_run) return false;
  const ByteView name = task_name_of(entry.first, task);
  entry.second.blocked.emplace(task.create, name);
  if (!verdict.error.empty() && parents_to_bury_.emplace(entry.first, name).second) are_burials_due_ = true;
  return true;
}

// Parents hear of a change in slices, so the one that is next in line may be blocked again.
bool Queues::admit_parent(const Choice& choice, Command& out) {
  if (!out.view.may_have_records(kAfterRecordPrefix)) return true;
  const std::string& queue = choice.queue->first;
  const std::string name = choice.task->name;
  const std::optional<keyspace::KeyValue> task = find_item(out.view, queue, name);
  std::optional<v1::After> after = task ? after_of(out.view, queue, *task) : std::nullopt;
  if (!after) return true;
  if (!awaited_.verdict_on(*after).may_run) {
    refresh_task(out.view, {.queue = queue, .task = name});
    --out.events_left;
    return false;
  }
  REACHED(queue_parent_started);
  if (awaited_.expect_counted_tasks(*after))
    add_after({.queue = queue, .task = name}, *after, out.builder.if_mod_revision(task->key, task->mod));
  for (const v1::Awaited& awaited : after->awaited()) AwaitedName(awaited.name()).require_finished(out.builder);
  return true;
}

// Half of the command is left for assignments.
void Queues::bury_parents(Command& out) {
  const size_t kept = out.events_left / 2;
  auto at = parents_to_bury_.lower_bound(std::exchange(next_parent_to_bury_, {}));
  while (at != parents_to_bury_.end() && out.events_left > kept) {
    --out.events_left;
    at = try_to_bury({.queue = at->first, .task = at->second}, out) ? parents_to_bury_.erase(at) : std::next(at);
  }
  if (at != parents_to_bury_.end()) {
    next_parent_to_bury_ = *at;
    return;
  }
  are_burials_due_ = false;
  bury_again_at_ = parents_to_bury_.empty() ? kNever : out.now + kBurialRetryInterval;
}

bool Queues::try_to_bury(const TaskName& name, Command& out) {
  const auto found = find_queue(name.queue);
  const std::optional<keyspace::KeyValue> task = find_item(out.view, name.queue, name.task);
  if (found == queues_.end() || !task || !found->second.blocked.contains({task->create, std::string(name.task)}))
    return true;
  v1::After after = after_of(out.view, name.queue, *task).value_or(v1::After());
  const AwaitedTasks::Verdict verdict = awaited_.verdict_on(after);
  if (verdict.error.empty()) return true;
  TaskRecord record{.attempts = task_record(out.view, name.queue, *task).attempts, .error = verdict.error};
  if (verdict.child_queue == name.queue || !backend_.has_access_control())
    quote_error(verdict.child_error, record.error);
  // A pause must not let tasks die: a restore uses one while it writes a family, task by task.
  const keyspace::Namespace* const space = out.view.namespaces().of_name(name.queue);
  if (found->second.settings.paused() || (space != nullptr && (space->is_closed || space->move.blocks_writes())))
    return false;
  record.error.resize(cut_text(record.error, kTaskErrorBytesMax).size());
  const uint64_t keep_ms = keep_ms_of_end(out.view, name.queue, found->second.settings, *task, record.error.size());
  if (!add_dead_letter(backend_, name.queue, *task, record, keep_ms, out.runs, out.builder)) return false;
  REACHED(queue_parent_buried);
  if (awaited_.expect_counted_tasks(after))
    add_after({.queue = dead_letter_queue_name(name.queue), .task = name.task}, after, out.builder);
  out.builder.if_mod_revision(task->key, task->mod)
      .if_create_revision(ownership_key(name.queue, name.task), Revision());
  // An operator who has just retried the failed task has saved its parent.
  for (const v1::Awaited& awaited : after.awaited()) {
    if (const AwaitedName each(awaited.name()); each.is_finished(out.view)) each.require_finished(out.builder);
  }
  out.dead_letters.insert(item_key(dead_letter_queue_name(name.queue), name.task));
  in_flight_changes_.push_back({.queue = std::string(name.queue), .task = std::string(name.task), .to = {}});
  out.events_left -= std::min(out.events_left, kBurialEvents + (task->value.size() / kBuriedBytesPerEvent));
  return true;
}

// A worker's transaction cannot write an end record, and a parent would take its task for a lost one. The parent may be
// enqueued only after its children, whose names then have a prefix.
void Queues::add_end_of_deleted_child(const keyspace::View& view, const TaskName& name, CommandBuilder& command) const {
  const uint64_t keep_ms = settings_of(view, name.queue).keep_result_ms();
  if (keep_ms == 0 || !has_end_records(view) || (!name.task.contains(':') && !is_awaited(view, name))) return;
  const std::string key = item_key(name.queue, name.task);
  if (view.get(key) || find_end_record(view, name) || backend_.is_out_of_room()) return;
  REACHED(queue_deleted_child_recorded);
  const Revision deleted_at = view.last_change(key);
  add_end_record(
      name,
      {.state = v1::NO_RESULT, .keep_ms = keep_ms, .ended_at = deleted_at == Revision() ? view.revision() : deleted_at},
      keep_ms, command);
}

// Each task stays listed until it has its record, so a command that fails is made again.
bool Queues::record_vanished_tasks(Command& out) {
  bool has_written = false;
  const auto next = awaited_.vanished_tasks() | std::views::take(out.events_left);
  std::vector<std::string> settled;
  for (const std::string& key : next) {
    const PoolItemName parts = parse_item_key(key).value_or(PoolItemName());
    const TaskName name{.queue = parts.pool, .task = parts.item};
    const uint64_t keep_ms = settings_of(out.view, name.queue).keep_result_ms();
    const keyspace::Namespace* const space = out.view.namespaces().of_name(name.queue);
    const bool is_moving = space != nullptr && space->move.blocks_writes();
    if (keep_ms == 0 || is_moving || out.view.get(key) || find_end_record(out.view, name) ||
        backend_.is_out_of_room()) {
      settled.push_back(key);
      continue;
    }
    REACHED(queue_vanished_child_recorded);
    const std::string record = record_key_of_task(kResultTimerPrefix, name);
    out.builder.if_create_revision(key, Revision()).if_record_written_at(record, written_at(out.view, record));
    add_end_record(
        name,
        {.ending = Ending::kCancelled, .state = v1::NO_RESULT, .keep_ms = keep_ms, .ended_at = out.view.revision()},
        keep_ms, out.builder);
    has_written = true;
  }
  for (const std::string& key : settled) awaited_.forget_vanished_task(key);
  return has_written;
}

// While tasks of the queue run, their ends free room that was set aside, so its family is not stuck yet.
void Queues::weigh_families(Command& out, const QueueMap::value_type& held_back) {
  const auto& [name, queue] = held_back;
  if (awaited_.empty() || !queue.running.empty() || queue.starts_in_flight > 0 || out.now < queue.weigh_at) return;
  queues_.find(name)->second.weigh_at = out.now + kWeighingInterval;
  const ResultRoom::Share share = ResultRoom::share_of(out.view, backend_.cluster_quota(), name);
  if (share.bytes == 0) return;
  awaited_.begin_weighing(share.owner, share.bytes, [this, owner = share.owner](ByteView other) {
    return ResultRoom::share_of(backend_.view(), backend_.cluster_quota(), other).owner == owner;
  });
}

std::vector<std::string> Queues::find_cycle(const keyspace::View& view, const std::string& queue) const {
  size_t followed = 0;
  for (const auto& [created, task] : queues_.at(queue).blocked) {
    std::vector<std::string> cycle = AwaitedTasks::find_cycle(view, item_key(queue, task));
    if (!cycle.empty() || ++followed == kOldestBlockedFollowed) return cycle;
  }
  return {};
}

}  // namespace conclave::coordination
