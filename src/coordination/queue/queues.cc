#include "coordination/queue/queues.h"

#include <algorithm>

#include "base/key_layout.h"
#include "base/key_strings.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/queue/blame.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/schedule/schedule_records.h"
#include "coordination/session/primitive.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/task_attachments.h"

namespace conclave::coordination {

namespace {

// Returns whether the name was there. Most of these containers are empty.
bool erase_name(auto& by_name, ByteView name) {
  const auto found = by_name.empty() ? by_name.end() : by_name.find(name);
  if (found == by_name.end()) return false;
  by_name.erase(found);
  return true;
}

}  // namespace

// ---- Following the state ----

void Queues::begin_rebuild() {
  for (auto& entry : queues_) {
    discard_tasks(entry);
    garbage_.take(entry.second.ready_later);
  }
  queues_.clear();
  last_queue_ = queues_.end();
  consumers_.clear();
  if (!enqueues_.by_queue().empty()) enqueues_.restore_places(backend_.view());
  pending_changes_.clear();
  tasks_to_clean_up_.clear();
  awaited_.begin_rebuild(garbage_);
  garbage_.take(parents_to_bury_);
  queues_with_results_due_.clear();
  queues_to_plan_.clear();
  passed_over_queues_.clear();
  rate_deadlines_.clear();
  streaks_to_record_.clear();
  if (!in_flight_changes_.empty()) is_last_command_unknown_ = true;
  in_flight_changes_.clear();
  pacer_.forget();
  knows_all_owners_ = false;
  is_listing_queues_ = true;
  may_have_no_queue_ = true;
  next_key_to_list_.assign(kConsumerRecordPrefix);
}

void Queues::reload(ByteView name) {
  awaited_.reload(name);
  const auto found = queues_.find(name);
  if (found == queues_.end()) return;
  Queue& queue = found->second;
  has_skipped_events_ = true;
  // Loading finds only what still exists.
  for (const auto& [token, task] : queue.running_by_token)
    pending_changes_.push_back({.queue = found->first, .task = std::string(task)});
  for (const auto& [task, loss] : queue.losses) pending_changes_.push_back({.queue = found->first, .task = task});
  garbage_.take(queue.ready_later);
  begin_loading(*found);
}

Queues::QueueMap::iterator Queues::find_queue(ByteView name) {
  if (last_queue_ == queues_.end() || last_queue_->first != name) last_queue_ = queues_.find(name);
  return last_queue_;
}

void Queues::on_event(Instant now, const keyspace::View& view, const keyspace::Applied& applied,
                      const keyspace::Version& event) {
  const ByteView key = event.key->bytes();
  if (has_prefix(key, kQueueKeyPrefix)) {
    const ByteView name = key.substr(kQueueKeyPrefix.size());
    return event.is_tombstone() ? forget_queue(name) : declare_queue(now, name, event.value());
  }
  if (!needs_events()) return;
  const bool is_owner = has_prefix(key, kOwnershipKeyPrefix);
  const std::optional<PoolItemName> name = parse_item_key(is_owner ? key.substr(kOwnershipKeyPrefix.size()) : key);
  if (!name) return;
  if (!awaited_.empty() && (!is_owner || event.is_tombstone())) {
    const bool is_by_etcd_call = applied.reply.header.kind != keyspace::CommandKind::kInternal;
    if (!is_owner && event.is_tombstone() && is_by_etcd_call && !find_owner(view, name->pool, name->item)) {
      awaited_.on_task_vanished(key);
    } else {
      awaited_.on_task_changed(is_owner ? key.substr(kOwnershipKeyPrefix.size()) : key, event.is_tombstone());
    }
  }
  if (!held_runs_.empty() && event.is_tombstone()) {
    if (const ByteView prefix = run_prefix_in(name->item); !prefix.empty()) release_runs(prefix);
  }
  const auto found = find_queue(name->pool);
  if (found == queues_.end() || !is_item_name(name->item)) return;
  Change changed{.queue = name->pool, .task = name->item};
  (is_owner ? changed.owner_key : changed.task_key) = event.key;
  const keyspace::Version* const before = event.previous;
  const keyspace::CommandHeader& header = applied.reply.header;
  const TaskName task_name{.queue = name->pool, .task = name->item};
  const bool is_deletion = event.is_tombstone() && before != nullptr;
  if (const auto ending = is_owner && is_deletion ? ending_of_attempt(view, header, event, task_name) : std::nullopt)
    count_attempt(now, *found, name->item, *ending, key_value_of(*before));
  if (!is_owner) {
    changed.created = Revision(is_deletion ? before->create : event.create);
    const bool is_plain_put =
        header.kind != keyspace::CommandKind::kInternal && !event.is_tombstone() && event.lease() == 0;
    if (is_plain_put) ++found->second.plain_puts;
    // A report deletes the ownership key too, and is counted with that.
    const auto owner =
        is_deletion && !header.session.is_set() ? find_owner(view, name->pool, name->item) : std::nullopt;
    if (owner && owner->create > changed.created)
      count_attempt(now, *found, name->item, ending_of_task(view, header, event, task_name), *owner);
  } else if (!event.is_tombstone()) {
    if (event.version == 1) found->second.starts.record_start(now);
  } else if (is_deletion && is_expiry(applied) && !applied.effects.leases_ended.empty() &&
             !consumers_.is_excused(now, LeaseId(before->lease()))) {
    // The session may have lost tasks of other queues unseen, and this one would seem to have run alone.
    if (is_listing_queues_ || has_skipped_events_) return queue_change(changed);
    REACHED(queue_task_lost);
    const std::string worker(owner_value_of(before->value()).worker);
    const WorkerFailures::Who lost{LeaseId(before->lease()), worker};
    const std::string task(changed.task);
    TaskLoss& loss = found->second.losses[task] = {.token = Revision(before->create)};
    losses_in_entry_[lost.lease].push_back(&loss);
    found->second.failures.on_crash(now, lost, task);
  }
  queue_change(changed);
}

// Completing a task deletes two keys. Merging consecutive changes avoids reading the task twice.
void Queues::queue_change(const Change& changed) {
  if (!changes_in_entry_.empty()) {
    Change& last = changes_in_entry_.back();
    const bool is_same =
        last.task == changed.task && last.queue == changed.queue &&
        (last.created == changed.created || last.created == Revision() || changed.created == Revision());
    if (is_same) {
      if (last.created == Revision()) last.created = changed.created;
      if (last.task_key == nullptr) last.task_key = changed.task_key;
      if (last.owner_key == nullptr) last.owner_key = changed.owner_key;
      return;
    }
  }
  changes_in_entry_.push_back(changed);
}

void Queues::on_record(Instant now, const keyspace::View& view, ByteView key) {
  if (const std::optional<LeaseId> lease = parse_consumer_record_key(key)) {
    return refresh_consumer(now, view, *lease, is_listing_queues_);
  }
  if (const std::optional<FailingRecordKey> failing = parse_failing_record_key(key)) {
    const auto found = queues_.find(failing->name);
    if (found == queues_.end()) return;
    streaks_to_record_.insert(found->first);
    // The leader knows better than its own record, and the end of a session does not end a streak of crashes.
    if (leader_term_ == Term() && view.lease(failing->lease))
      found->second.failures.set_recorded_streak(now, failing->lease, recorded_streak(view, *failing));
    return;
  }
  if (has_prefix(key, kResultTimerPrefix)) {
    const std::optional<TaskName> ended = awaited_.empty() && awaited_.vanished_tasks().empty()
                                              ? std::nullopt
                                              : parse_task_record_key(key, kResultTimerPrefix);
    if (ended && view.system_record(key) == nullptr) {
      awaited_.on_task_changed(item_key(ended->queue, ended->task), false);
    } else if (ended && !awaited_.vanished_tasks().empty()) {
      awaited_.forget_vanished_task(item_key(ended->queue, ended->task));
    }
    return pay_for_result(now, view, key);
  }
  std::optional<TaskName> name = parse_task_record_key(key, kAfterRecordPrefix);
  if (name) awaited_.on_after_record(view, key);
  if (!name) name = parse_task_record_key(key, kTaskRecordPrefix);
  if (!name) name = parse_task_record_key(key, kDelayRecordPrefix);
  // Writing a timer delays no task by itself: the same command puts or releases the task, or the timer existed.
  if (!name && view.system_record(key) == nullptr) name = parse_task_record_key(key, kTaskTimerPrefix);
  if (!name || !queues_.contains(name->queue)) return;
  queue_change({.queue = name->queue, .task = name->task});
}

void Queues::refresh_consumer(Instant now, const keyspace::View& view, LeaseId lease, bool loaded) {
  const keyspace::Record* const record = view.system_record(consumer_record_key(lease));
  ConsumerRecord decoded;
  if (record == nullptr || !decode(record->value, decoded)) decoded = {.capacity = 0};
  std::vector<std::string> forbidden;
  for (std::string& queue : std::exchange(decoded.queues, {})) {
    if (may_work_(lease, queue)) {
      decoded.queues.push_back(std::move(queue));
    } else if (decoded.capacity > 0) {
      forbidden.push_back(std::move(queue));
    }
  }
  std::vector<std::string> concerned = decoded.queues;
  if (consumers_.contains(lease)) std::ranges::copy(consumers_.at(lease).record.queues, std::back_inserter(concerned));
  consumers_.set_record(now, view, lease, std::move(decoded), std::move(forbidden),
                        record == nullptr ? LogIndex() : record->last_write_index, loaded);
  for (const std::string& queue : concerned) {
    const auto found = queues_.find(queue);
    if (found == queues_.end()) continue;
    if (consumers_.all_for(queue).contains(lease)) {
      found->second.failures.set_worker(now, who(lease), consumers_.at(lease).is_active());
    } else {
      found->second.failures.remove_worker(now, lease);
    }
    note_streaks(*found);
  }
}

void Queues::after_entry(const keyspace::View& view, size_t keys_max) {
  for (const auto& [lease, losses] : losses_in_entry_) {
    for (TaskLoss* const loss : losses) loss->tasks = static_cast<uint32_t>(losses.size());
  }
  losses_in_entry_.clear();
  has_skipped_events_ = false;
  if (pending_changes_.empty() && changes_in_entry_.empty()) return;
  if (pending_changes_.size() + changes_in_entry_.size() <= keys_max) {
    process_changes(view, keys_max);
    for (const Change& change : changes_in_entry_) refresh_task(view, change);
    changes_in_entry_.clear();
    return;
  }
  for (const Change& change : std::exchange(changes_in_entry_, {})) {
    pending_changes_.push_back(
        {.queue = std::string(change.queue), .task = std::string(change.task), .created = change.created});
  }
}

void Queues::work(Instant now, const keyspace::View& view, size_t keys_max) {
  changed_at_ = now;
  garbage_.free_some(keys_max);
  if (awaited_.has_work()) {
    awaited_.work(view, keys_max, [&](const TaskName& parent) {
      // A task that the command in flight assigns must not return to its line.
      if (!is_in_flight(parent.queue, parent.task)) refresh_task(view, {.queue = parent.queue, .task = parent.task});
    });
  }
  keys_max -= process_changes(view, keys_max);
  if (keys_max == 0) return;
  if (is_listing_queues_) {
    list_queues(now, view, keys_max);
  } else if (is_loading()) {
    load_next_batch(view, keys_max);
  }
  if (!is_listing_queues_ && owners_to_load_.empty()) knows_all_owners_ = true;
}

size_t Queues::process_changes(const keyspace::View& view, size_t keys_max) {
  size_t looked_at = 0;
  for (; looked_at < keys_max && !pending_changes_.empty(); ++looked_at) {
    const auto& [queue, task, created] = pending_changes_.front();
    refresh_task(view, {.queue = queue, .task = task, .created = created});
    pending_changes_.pop_front();
  }
  return looked_at;
}

// ---- Declarations ----

void Queues::declare_queue(Instant now, ByteView name, ByteView settings) {
  auto found = queues_.find(name);
  const bool is_new = found == queues_.end();
  if (is_new) found = queues_.try_emplace(std::string(name)).first;
  Queue& queue = found->second;
  if (is_new) queue.attempts = AttemptHistory(now);
  if (!is_new && queue.settings_text == settings) return;
  queue.settings_text = settings;
  queue.settings = decode_queue_settings(settings);
  queue.starts.set_rate(queue.settings.starts_per_second());
  if (is_new && is_listing_queues_) queue.starts.assume_full(now);
  queues_to_plan_.insert(found->first);
  note_results_due(*found);
  if (!is_new && queue.settings.running_per_key_max() == queue.waiting.running_per_key_max()) return;
  for (const LeaseId lease : consumers_.all_for(name))
    queue.failures.set_worker(now, who(lease), consumers_.at(lease).is_active());
  // The tasks are sorted into other lines by loading them again, in slices.
  begin_loading(*found);
}

void Queues::forget_queue(ByteView name) {
  const auto found = queues_.find(name);
  if (found == queues_.end()) return;
  Queue& queue = found->second;
  while (!queue.running.empty()) remove_running_task(queue, queue.running.begin());
  discard_tasks(*found);
  garbage_.take(queue.ready_later);
  // Only a leader drains these two, so a follower would keep the names for ever.
  std::erase_if(tasks_to_clean_up_, [&](const auto& owner) { return owner.first == name; });
  std::erase(queues_with_results_due_, &*found);
  queues_to_plan_.erase(found->first);
  streaks_to_record_.erase(found->first);
  queues_.erase(found);
  last_queue_ = queues_.end();
  may_have_no_queue_ = true;
  if (!is_loading()) knows_all_owners_ = true;
}

// Forgets the tasks that do not run, and stops loading them.
void Queues::discard_tasks(QueueMap::value_type& entry) {
  auto& [name, queue] = entry;
  garbage_.take(queue.waiting);
  garbage_.take(queue.delayed);
  garbage_.take(queue.retrying);
  garbage_.take(queue.blocked);
  queue.is_loaded = false;
  queue.starts_in_flight = 0;
  for (InFlightChange& change : in_flight_changes_) {
    if (change.queue == name) change.is_counted = false;
  }
  owners_to_load_.erase(name);
  tasks_to_load_.erase(name);
}

v1::QueueSettings Queues::settings_of(const keyspace::View& view, ByteView queue) const {
  const std::optional<keyspace::KeyValue> declared = view.get(JoinedKey(kQueueKeyPrefix, queue));
  if (!declared) return {};
  const auto known = queues_.find(queue);
  const bool is_parsed = known != queues_.end() && known->second.settings_text == declared->value;
  return is_parsed ? known->second.settings : decode_queue_settings(declared->value);
}

// ---- Tasks ----

std::optional<TaskRecord> Queues::record_with_loss(const keyspace::View& view, const QueueMap::value_type& entry,
                                                   const keyspace::KeyValue& task) {
  std::optional<TaskRecord> record = find_task_record(view, entry.first, task);
  const auto loss = entry.second.losses.find(task_name_of(entry.first, task));
  if (loss == entry.second.losses.end()) return record;
  return record_after_loss(record.value_or(TaskRecord()), loss->second);
}

void Queues::refresh_task(const keyspace::View& view, const Change& changed) {
  const auto found = find_queue(changed.queue);
  if (found == queues_.end()) return;
  Queue& queue = found->second;
  const ByteView name = changed.task;
  const std::optional<keyspace::KeyValue> key =
      changed.task_key != nullptr ? live_value_of(*changed.task_key) : find_item(view, changed.queue, name);
  const std::optional<keyspace::KeyValue> task = is_task(key) ? key : std::nullopt;
  const auto running = queue.running.find(name);
  const bool was_running = running != queue.running.end();
  // A task that the last revision has created cannot have been assigned yet, and a search that misses is the slowest.
  const bool is_new = queue.is_loaded && !was_running && changed.created == view.revision();
  std::optional<keyspace::KeyValue> owner;
  if (!is_new) {
    owner = changed.owner_key != nullptr ? live_value_of(*changed.owner_key) : find_owner(view, changed.queue, name);
    refresh_owner(view, *found, name, running, task, owner);
  }
  // A server that becomes the leader plans all queues.
  if (leader_term_ != Term()) queues_to_plan_.insert(found->first);

  // A loss is over when the task runs again, and does not concern a task that was put since.
  const auto loss = queue.losses.find(name);
  if (loss != queue.losses.end() && (owner || !task || task->mod > loss->second.token)) queue.losses.erase(loss);

  const Revision created = key ? key->create : Revision();
  if (changed.created != Revision() && changed.created != created) {
    queue.waiting.remove(changed.created, name);
    erase_name(queue.ready_later, name);
  }
  bool was_delayed = erase_name(queue.delayed, name) || erase_name(queue.retrying, name);
  if (!queue.blocked.empty()) {
    queue.blocked.erase({changed.created == created ? Revision() : changed.created, std::string(name)});
    if (queue.blocked.erase({created, std::string(name)}) > 0) was_delayed = true;
  }
  if (!parents_to_bury_.empty()) parents_to_bury_.erase({found->first, std::string(name)});
  const bool has_stopped = task && !owner && !is_new && is_cancelled(view, changed.queue, *task);
  if (has_stopped) tasks_to_clean_up_.emplace(found->first, name);
  if (!task || owner || has_stopped) {
    erase_name(queue.ready_later, name);
    if (key) queue.waiting.remove(created, name);
  } else if (is_delayed(view, changed.queue, *task)) {
    const std::optional<TaskRecord> record = find_task_record(view, changed.queue, *task);
    (is_failure(record) ? queue.retrying : queue.delayed).emplace(name);
    erase_name(queue.ready_later, name);
    if (queue.waiting.running_per_key_max() == 1 && record) {
      queue.waiting.add_retrying({.created = created, .name = std::string(name)});
    } else {
      queue.waiting.remove(created, name);
    }
  } else if (note_if_blocked(view, *found, *task)) {
    erase_name(queue.ready_later, name);
    queue.waiting.remove(created, name);
  } else {
    Task listed{.created = created, .name = std::string(name)};
    if (was_delayed || was_running) queue.ready_later[listed.name] = changed_at_;
    const auto later = queue.ready_later.find(name);
    listed.ready_at =
        later != queue.ready_later.end() ? later->second : changed_at_ - age_of(changed_at_, task->create);
    const std::optional<TaskRecord> record = record_with_loss(view, *found, *task);
    listed.attempts = record ? record->attempts : 0;
    queue.waiting.add(std::move(listed), kind_of_task(record), record ? enforced_runs_among_max(*record) : 0,
                      record && record->is_postponed ? record->as_of : Revision());
  }
}

bool Queues::is_in_flight(ByteView queue, ByteView task) const {
  return std::ranges::any_of(
      in_flight_changes_, [&](const InFlightChange& change) { return change.task == task && change.queue == queue; });
}

void Queues::refresh_owner(const keyspace::View& view, QueueMap::value_type& entry, ByteView name,
                           RunningTasks::iterator had, const std::optional<keyspace::KeyValue>& task,
                           const std::optional<keyspace::KeyValue>& owner) {
  Queue& queue = entry.second;
  const bool is_known = had != queue.running.end() && owner && had->second.token == owner->create;
  if (had != queue.running.end() && !is_known) remove_running_task(queue, had);
  if (owner && !is_known) {
    const TaskRecord record = task ? task_record(view, entry.first, *task) : TaskRecord();
    const uint32_t limit = enforced_runs_among_max(record);
    const RunningTask running{.lease = owner->lease, .token = owner->create, .runs_among_max = limit};
    const auto added = queue.running.emplace(name, running).first;
    added->second.by_token =
        queue.running_by_token.emplace_hint(queue.running_by_token.end(), owner->create, added->first);
    queue.waiting.on_started(name, owner->create);
    note_results_due(entry);
    consumers_.add_task(view, owner->lease, limit, !queue.is_loaded);
  }
  // Only servers can write an ownership key, so it stays when a user deletes or recreates the task.
  if (owner && (!task || task->create > owner->create)) {
    tasks_to_clean_up_.emplace(entry.first, name);
  } else if (!tasks_to_clean_up_.empty()) {
    tasks_to_clean_up_.erase({entry.first, std::string(name)});
  }
}

// A task that was given back, postponed, cancelled or refused by the cluster counts neither way.
void Queues::count_attempt(Instant now, QueueMap::value_type& entry, ByteView task, Ending ending,
                           const keyspace::KeyValue& owner) {
  Queue& queue = entry.second;
  // A handler may put its own task again, for the next run.
  const bool has_succeeded = is_done(ending) || ending == Ending::kReplaced;
  const bool has_failed = ending == Ending::kFailed || ending == Ending::kDead;
  const bool is_lost = ending == Ending::kLost && !consumers_.is_excused(now, owner.lease);
  if (!has_succeeded && !has_failed && !is_lost) return;
  if (!backend_.is_up_to_date(now)) {
    queue.attempts.on_undated_attempt(now);
  } else if (has_succeeded) {
    queue.attempts.on_success(now);
  } else {
    queue.attempts.on_failure(now, task);
  }
  const std::string name(owner_value_of(owner.value).worker);
  const WorkerFailures::Who worker{owner.lease, name};
  if (has_succeeded) queue.failures.on_success(now, worker);
  if (has_failed) queue.failures.on_failure(now, worker, std::string(task));
  note_streaks(entry);
}

// ---- Results ----

bool Queues::keeps_results(ByteView queue) const {
  const auto found = queues_.find(queue);
  return found != queues_.end() && found->second.settings.keep_result_ms() > 0;
}

void Queues::note_results_due(QueueMap::value_type& entry) {
  if (entry.second.settings.keep_result_ms() > 0 && !std::exchange(entry.second.may_have_results_due, true))
    queues_with_results_due_.push_back(&entry);
}

ResultRoom Queues::result_room(const keyspace::View& view) const {
  ResultRoom room(view, backend_.cluster_quota());
  for (const QueueMap::value_type* const entry : queues_with_results_due_) {
    const auto& [name, queue] = *entry;
    const size_t running = queue.running.size() + queue.starts_in_flight;
    if (running > 0 && queue.settings.keep_result_ms() > 0) room.reserve(name, running);
  }
  for (const auto& [name, in_flight] : enqueues_.by_queue()) {
    if (in_flight.assigned_tasks > 0 && keeps_results(name)) room.reserve(name, in_flight.assigned_tasks);
  }
  return room;
}

uint64_t Queues::keep_ms_of_end(const keyspace::View& view, ByteView queue, const v1::QueueSettings& settings,
                                const keyspace::KeyValue& task, size_t value_bytes) const {
  if (settings.keep_result_ms() == 0 || backend_.is_out_of_room()) return 0;
  const bool fits = !backend_.cluster_quota().is_full ||
                    ResultRoom(view, backend_.cluster_quota()).fits_into_full_cluster(queue, task, value_bytes);
  return fits ? settings.keep_result_ms() : 0;
}

bool Queues::has_room_to_start(const keyspace::View& view, const ResultRoom& room, const QueueMap::value_type& entry) {
  const auto& [name, queue] = entry;
  if (room.may_start(name)) return true;
  const Task* const next = queue.waiting.next(Backlog::Kind::kFresh, Backlog::Kind::kSuspect).task;
  const std::optional<keyspace::KeyValue> task = next == nullptr ? std::nullopt : find_item(view, name, next->name);
  return task && room.may_start_to_free_room(name, *task);
}

void Queues::pay_for_result(Instant now, const keyspace::View& view, ByteView record_key) {
  const keyspace::Namespace* const space = leader_term_ == Term() ? nullptr : view.namespaces().of_record(record_key);
  if (space == nullptr || space->limit(keyspace::Limit::kWriteRate) == 0) return;
  const keyspace::Record* const record = view.system_record(record_key);
  const std::optional<TimerRecord> timer = record == nullptr ? std::nullopt : decode_timer(record->value);
  // The leader writes a result a second time when it starts its timer.
  if (!timer || timer->is_started) return;
  RateLimit& rate = result_rates_[space->id];
  rate.set(space->limit(keyspace::Limit::kWriteRate));
  rate.pay(now, timer->payload.size());
}

void Queues::note_streaks(QueueMap::value_type& entry) {
  if (!entry.second.failures.take_changes().empty()) streaks_to_record_.insert(entry.first);
}

void Queues::remove_running_task(Queue& queue, RunningTasks::iterator task) {
  consumers_.remove_task(task->second.lease, task->second.runs_among_max);
  queue.waiting.on_stopped(task->first);
  queue.running_by_token.erase(task->second.by_token);
  queue.running.erase(task);
}

// ---- Loading the index ----

// Loads the consumers first and then the declarations.
void Queues::list_queues(Instant now, const keyspace::View& view, size_t keys_max) {
  if (next_key_to_list_.starts_with(kConsumerRecordPrefix)) {
    std::vector<std::string> records;
    view.scan_records(kConsumerRecordPrefix, next_key_to_list_, keys_max, [&](ByteView key, const keyspace::Record&) {
      records.emplace_back(key);
      return true;
    });
    for (const std::string& record : records) on_record(now, view, record);
    next_key_to_list_ = records.size() < keys_max ? std::string(kQueueKeyPrefix) : records.back() + '\0';
    return;
  }
  const std::string end = claim_prefix_end(kQueueKeyPrefix);
  const std::optional<std::string> next =
      view.scan(keyspace::KeyRange::of(next_key_to_list_, end), keys_max, [&](const keyspace::KeyValue& key) {
        declare_queue(now, key.key.substr(kQueueKeyPrefix.size()), key.value);
        return true;
      });
  is_listing_queues_ = next.has_value();
  if (next) next_key_to_list_ = *next;
}

void Queues::begin_loading(QueueMap::value_type& entry) {
  auto& [name, queue] = entry;
  discard_tasks(entry);
  queue.waiting = Backlog(queue.settings.running_per_key_max());
  for (const auto& [token, task] : queue.running_by_token) queue.waiting.on_started(task, token);
  owners_to_load_[name] = ownership_key(name, {});
}

// The running tasks of all queues come first, because no consumer's room is known without them. Queues take turns, so
// a short one is served while a long one is still being loaded.
void Queues::load_next_batch(const keyspace::View& view, size_t keys_max) {
  const bool is_at_owners = !owners_to_load_.empty();
  Scans& scans = is_at_owners ? owners_to_load_ : tasks_to_load_;
  auto scan = scans.upper_bound(last_loaded_queue_);
  if (scan == scans.end()) scan = scans.begin();
  last_loaded_queue_ = scan->first;
  const std::string& queue = last_loaded_queue_;
  const std::string prefix = is_at_owners ? ownership_key(queue, {}) : item_key(queue, {});
  const std::optional<std::string> next =
      scan_direct_children(view, prefix, scan->second, keys_max, [&](ByteView name, const keyspace::KeyValue&) {
        if (is_item_name(name)) refresh_task(view, {.queue = queue, .task = name});
        return true;
      });
  if (next) {
    scan->second = *next;
    return;
  }
  scans.erase(scan);
  if (is_at_owners) {
    tasks_to_load_[queue] = item_key(queue, {});
    return;
  }
  Queue& loaded = queues_.find(queue)->second;
  loaded.is_loaded = true;
  for (const auto& [lease, streak] : recorded_streaks(view, queue))
    loaded.failures.set_recorded_streak(changed_at_, lease, streak);
  queues_to_plan_.insert(queue);
  streaks_to_record_.insert(queue);
}

// ---- Status and metrics ----

std::optional<Queues::Summary> Queues::summary(const std::string& queue) const {
  const auto found = queues_.find(queue);
  if (found == queues_.end() || !found->second.is_loaded) return std::nullopt;
  const Queue& known = found->second;
  Summary out{.waiting = known.waiting.size(),
              .running = known.running.size(),
              .delayed = known.delayed.size() + known.retrying.size() + known.blocked.size(),
              .retrying = known.retrying.size(),
              .blocked = known.blocked.size(),
              .workers = consumers_.all_for(queue).size(),
              .workers_without_permission = consumers_.count_forbidden_for(queue),
              .plain_puts = known.plain_puts,
              .is_paused = known.settings.paused(),
              .waiting_since = known.waiting.waiting_since()};
  // The leader takes a task out of its line before the assignment is committed.
  for (const InFlightChange& change : in_flight_changes_) {
    if (change.queue == queue && !known.running.contains(change.task)) ++out.waiting;
  }
  if (!known.running_by_token.empty()) {
    out.longest_running_token = known.running_by_token.begin()->first;
    out.longest_running_task = known.running_by_token.begin()->second;
  }
  return out;
}

WorkerTroubles Queues::workers_set_aside(Instant now, const std::string& queue) const {
  const auto found = queues_.find(queue);
  if (found == queues_.end()) return {};
  const WorkerFailures& failures = found->second.failures;
  WorkerTroubles troubles = failures.workers_set_aside();
  std::erase_if(troubles, [&](const auto& each) { return now >= failures.lapses_at(who(LeaseId(each.session()))); });
  return troubles;
}

Duration Queues::failing_for(Instant now, const std::string& queue) const {
  const Queue& known = queues_.at(queue);
  return known.attempts.failing_for(now, !known.retrying.empty());
}

std::vector<AttemptHistory::Counts> Queues::attempts_by_minute(Instant now, const std::string& queue) const {
  return queues_.at(queue).attempts.by_minute(now);
}

std::vector<std::string> Queues::delayed_tasks(const std::string& queue, bool are_retrying, ByteView from,
                                               size_t count) const {
  std::vector<std::string> names;
  const auto found = queues_.find(queue);
  if (found == queues_.end()) return names;
  const auto& tasks = are_retrying ? found->second.retrying : found->second.delayed;
  for (auto at = tasks.lower_bound(from); at != tasks.end() && names.size() < count; ++at) names.push_back(*at);
  return names;
}

void Queues::for_each(const std::function<void(const std::string& queue, const Summary& summary)>& visit) const {
  for (const auto& [name, queue] : queues_) {
    if (const std::optional<Summary> known = summary(name)) visit(name, *known);
  }
}

}  // namespace conclave::coordination
