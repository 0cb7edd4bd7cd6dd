#include "coordination/work/task_endings.h"

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

bool was_put_at(const keyspace::View& view, ByteView queue, ByteView task, Revision revision) {
  const std::optional<keyspace::KeyValue> key = find_item(view, queue, task);
  return key && key->mod == revision;
}

Ending unstated_ending_of_task(const keyspace::View& view, const keyspace::CommandHeader& header, const TaskName& name,
                               Revision revision) {
  // A client that deletes a task completes it, usually in the transaction that stores what it has made.
  if (header.kind != keyspace::CommandKind::kInternal) return Ending::kDone;
  if (was_put_at(view, dead_letter_queue_name(name.queue), name.task, revision)) return Ending::kDead;
  if (header.session.is_set()) return Ending::kDone;
  if (header.term != Term()) return Ending::kDropped;
  const bool is_retried =
      name.queue.ends_with(kDeadSide) &&
      was_put_at(view, name.queue.substr(0, name.queue.size() - kDeadSide.size()), name.task, revision);
  return is_retried ? Ending::kRetried : Ending::kCancelled;
}

Ending unstated_ending_of_report(const keyspace::View& view, const TaskName& name, const keyspace::KeyValue& task) {
  if (written_at(view, task_record_key(name.queue, name.task)) != view.index()) return Ending::kGivenBack;
  return task_record(view, name.queue, task).is_postponed ? Ending::kPostponed : Ending::kFailed;
}

}  // namespace

std::optional<Ending> stated_ending_of(const keyspace::Key& key) {
  const bool is_known = key.deletion_note >= static_cast<uint8_t>(Ending::kDone) &&
                        key.deletion_note <= static_cast<uint8_t>(Ending::kRetried);
  return is_known && key.head->is_tombstone() ? std::optional(static_cast<Ending>(key.deletion_note)) : std::nullopt;
}

Ending ending_of_task(const keyspace::View& view, const keyspace::CommandHeader& header,
                      const keyspace::Version& deletion, const TaskName& name) {
  const std::optional<Ending> stated = stated_ending_of(*deletion.key);
  return stated ? *stated : unstated_ending_of_task(view, header, name, Revision(deletion.mod));
}

std::optional<Ending> ending_of_attempt(const keyspace::View& view, const keyspace::CommandHeader& header,
                                        const keyspace::Version& deletion, const TaskName& name) {
  const std::optional<Ending> stated = stated_ending_of(*deletion.key);
  if (stated && (is_done(*stated) || stated == Ending::kDead)) return stated;
  const keyspace::Version& owner = *deletion.previous;
  const Revision revision(deletion.mod);
  const JoinedKey key(name.queue, "/", name.task);
  const std::optional<keyspace::KeyValue> task = view.get(key);
  if (!task && view.last_change(key) == revision)
    return stated ? *stated : unstated_ending_of_task(view, header, name, revision);
  if (!task || !is_task(task) || task->create > Revision(owner.create)) return std::nullopt;
  // Only a cancellation writes an ownership key again. The name may have been put anew since.
  if (owner.version > 1) return Ending::kCancelled;
  if (!stated && !view.lease(LeaseId(owner.lease()))) {
    const bool has_expired = header.kind == keyspace::CommandKind::kLeaseExpire || header.term != Term();
    return has_expired ? Ending::kLost : Ending::kGivenBack;
  }
  if (task->mod > Revision(owner.create)) return Ending::kReplaced;
  return stated ? *stated : unstated_ending_of_report(view, name, *task);
}

bool is_cancelled(const keyspace::View& view, ByteView queue, const keyspace::KeyValue& task) {
  const std::optional<TaskRecord> record = find_task_record(view, queue, task);
  return record && record->is_cancelled;
}

// The key's history tells until TaskCleanup has stored it, because a compaction removes a deleted key.
bool is_superseded(const keyspace::View& view, ByteView dead_queue, const keyspace::KeyValue& dead) {
  const ByteView queue = dead_queue.substr(0, dead_queue.size() - kDeadSide.size());
  return view.last_change(item_key(queue, task_name_of(dead_queue, dead))) > dead.mod ||
         task_record(view, dead_queue, dead).is_superseded;
}

}  // namespace conclave::coordination
