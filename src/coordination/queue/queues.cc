#include "coordination/queue/queues.h"

#include <algorithm>

#include "base/mark.h"
#include "coordination/command_builder.h"
#include "coordination/pool/pool_records.h"
#include "coordination/recipe.h"

namespace conclave::coordination {
namespace {

// A command's events must fit into the watchers' queues (keyspace/limits.h).
constexpr size_t kEventsPerCommandMax = keyspace::kQueuedRevisionEventsMax;
// Moving a task to the dead-letter queue copies its payload, so it counts as many events to keep commands small.
constexpr size_t kDeadLetterEventCost = kEventsPerCommandMax / 4;
// A failed proposal is planned again after this delay.
constexpr Duration kRetryDelay = std::chrono::milliseconds(100);

// A key with a lease is a lock claim or a group member, not a task.
bool is_task(const std::optional<keyspace::KeyValue>& key) {
  return key && !key->lease.is_set();
}
Revision create_revision_of(const std::optional<keyspace::KeyValue>& key) {
  return key ? key->create : Revision();
}

}  // namespace

// ---- The index ----

void Queues::begin_rebuild() {
  queues_.clear();
  consumers_.clear();
  available_consumers_.clear();
  consumer_counts_.clear();
  pending_changes_.clear();
  tasks_to_clean_up_.clear();
  queues_to_plan_.clear();
  queues_to_load_.clear();
  in_flight_changes_.clear();
  has_command_in_flight_ = false;
  retry_at_ = kNever;
  ++command_number_;
  is_fully_loaded_ = false;
  is_listing_queues_ = true;
  next_key_to_list_.assign(kConsumerRecordPrefix);
  begin_load_phase(LoadPhase::kTasks);
}

void Queues::on_event(const keyspace::Version& event, bool ended) {
  const ByteView key = event.key->bytes();
  if (key.starts_with(kQueueKeyPrefix)) {
    pending_changes_.push_back({.queue = std::string(key.substr(kQueueKeyPrefix.size())), .task = {}, .created = {}});
    return;
  }
  const bool is_owner = key.starts_with(kOwnershipKeyPrefix);
  const std::optional<PoolItemName> name = parse_item_key(is_owner ? key.substr(kOwnershipKeyPrefix.size()) : key);
  if (!name) return;
  const auto found = queues_.find(name->pool);
  if (found == queues_.end() || !is_item_name(name->item)) return;
  PendingChange changed{.queue = found->first, .task = std::string(name->item), .created = {}};
  if (is_owner) {
    changed.is_worker_lost = ended && event.is_tombstone();
  } else {
    const keyspace::Version* const before = event.previous;
    // Ignore an overwritten task. It keeps its place in the queue, and Done detects the change if it is running.
    if (event.version > 1 && event.lease() == 0 && before != nullptr && before->lease() == 0) return;
    changed.created = Revision(event.is_tombstone() && before != nullptr ? before->create : event.create);
  }
  queue_change(std::move(changed));
}

// Completing a task deletes two keys. Merging consecutive changes avoids reading the task twice.
void Queues::queue_change(PendingChange changed) {
  if (!pending_changes_.empty()) {
    PendingChange& last = pending_changes_.back();
    const bool is_same =
        last.task == changed.task && last.queue == changed.queue &&
        (last.created == changed.created || last.created == Revision() || changed.created == Revision());
    if (is_same) {
      if (last.created == Revision()) last.created = changed.created;
      last.is_worker_lost |= changed.is_worker_lost;
      return;
    }
  }
  pending_changes_.push_back(std::move(changed));
}

void Queues::on_record(const keyspace::View& view, ByteView key) {
  if (const std::optional<LeaseId> lease = parse_consumer_record_key(key)) {
    const keyspace::Record* const record = view.system_record(key);
    Consumer& consumer = consumers_[*lease];
    ConsumerRecord decoded;
    if (record == nullptr || !decode(record->value, decoded)) decoded = {.capacity = 0};
    std::erase_if(decoded.queues, [&](const std::string& queue) { return !may_work_(*lease, queue); });
    set_record(*lease, consumer, std::move(decoded));
    consumer.record_written_at = record == nullptr ? LogIndex() : record->last_write_index;
    reindex_consumer(*lease);
    return;
  }
  std::optional<TaskName> name = parse_task_record_key(key, kTaskRecordPrefix);
  if (!name) name = parse_task_record_key(key, kDelayRecordPrefix);
  if (!name || !queues_.contains(name->queue)) return;
  queue_change({.queue = std::string(name->queue), .task = std::string(name->task), .created = {}});
}

void Queues::set_record(LeaseId lease, Consumer& consumer, ConsumerRecord record) {
  remove_from_available(lease, consumer);
  for (const std::string& queue : consumer.record.queues) {
    const auto count = consumer_counts_.find(queue);
    if (--count->second == 0) consumer_counts_.erase(count);
  }
  consumer.record = std::move(record);
  for (const std::string& queue : consumer.record.queues) ++consumer_counts_[queue];
}

void Queues::remove_from_available(LeaseId lease, Consumer& consumer) {
  if (!consumer.rank) return;
  for (const std::string& queue : consumer.record.queues) {
    const auto line = available_consumers_.find(queue);
    line->second.erase({*consumer.rank, lease});
    if (line->second.empty()) available_consumers_.erase(line);
  }
  consumer.rank.reset();
}

void Queues::reindex_consumer(LeaseId lease) {
  const auto found = consumers_.find(lease);
  Consumer& consumer = found->second;
  const uint32_t has = consumer.running + consumer.assignments_in_flight;
  const bool has_spare_capacity = has < consumer.record.capacity;
  const bool took = consumer.rank.has_value();
  if (has_spare_capacity && consumer.rank == has) return;
  remove_from_available(lease, consumer);
  if (has_spare_capacity) {
    for (const std::string& queue : consumer.record.queues) {
      available_consumers_[queue].emplace(has, lease);
      if (!took) queues_to_plan_.insert(queue);
    }
    consumer.rank = has;
  } else if (consumer.record.capacity == 0 && has == 0) {
    consumers_.erase(found);
  }
}

void Queues::refresh_queue(const keyspace::View& view, const std::string& name) {
  const auto found = queues_.find(name);
  if (is_queue(view, name)) {
    if (found == queues_.end()) {
      queues_.try_emplace(name);
      queues_to_load_.push_back(name);
    }
    return;
  }
  if (found == queues_.end()) return;
  while (!found->second.running.empty())
    remove_running_task(found->second, std::string(found->second.running.begin()->first));
  queues_.erase(found);
  if (!queues_to_load_.empty() && queues_to_load_.front() == name) begin_load_phase(LoadPhase::kTasks);
  std::erase(queues_to_load_, name);
  if (!is_loading()) is_fully_loaded_ = true;
}

void Queues::remove_running_task(Queue& queue, const std::string& task) {
  const auto had = queue.running.find(task);
  const LeaseId lease = had->second.lease;
  queue.running_by_token.erase({had->second.token, task});
  queue.running.erase(had);
  --consumers_.at(lease).running;
  reindex_consumer(lease);
}

void Queues::refresh_task(const keyspace::View& view, const PendingChange& changed) {
  if (changed.task.empty()) return refresh_queue(view, changed.queue);
  const auto found = queues_.find(changed.queue);
  if (found == queues_.end()) return;
  Queue& queue = found->second;
  const std::string& name = changed.task;
  const std::optional<keyspace::KeyValue> task = view.get(item_key(changed.queue, name));
  const std::optional<keyspace::KeyValue> owner = view.get(ownership_key(changed.queue, name));
  const bool exists = is_task(task);

  const auto had = queue.running.find(name);
  if (had != queue.running.end() && had->second.token != create_revision_of(owner)) remove_running_task(queue, name);
  if (owner && queue.running.try_emplace(name, RunningTask{.lease = owner->lease, .token = owner->create}).second) {
    queue.running_by_token.emplace(owner->create, name);
    ++consumers_[owner->lease].running;
    reindex_consumer(owner->lease);
  }
  if (owner || !exists) {
    queue.lost_task_attempts.erase(name);
  } else if (changed.is_worker_lost) {
    REACHED(queue_task_lost);
    queue.lost_task_attempts[name] = task_record(view, changed.queue, *task).attempts + 1;
  }

  const bool is_to_come = exists && !owner && is_delayed(view, changed.queue, *task);
  const bool waits = exists && !owner && !is_to_come;
  if (changed.created != create_revision_of(task)) queue.waiting.erase({.created = changed.created, .name = name});
  if (waits) {
    // The task is usually the newest, so the end is a good insertion hint.
    queue.waiting.insert(queue.waiting.end(), {.created = task->create, .name = name});
    queues_to_plan_.insert(found->first);
  } else if (task) {
    queue.waiting.erase({.created = task->create, .name = name});
  }
  if (is_to_come) {
    queue.delayed.insert(name);
  } else {
    queue.delayed.erase(name);
  }

  // A deleted or recreated task can leave an ownership key or records behind, which the leader must clean up.
  const bool is_left = owner ? !exists || task->create > owner->create
                             : !task && (view.system_record(task_record_key(changed.queue, name)) != nullptr ||
                                         view.system_record(delay_record_key(changed.queue, name)) != nullptr);
  if (is_left) {
    tasks_to_clean_up_.emplace(changed.queue, name);
  } else {
    tasks_to_clean_up_.erase({changed.queue, name});
  }
}

void Queues::after_entry(const keyspace::View& view, size_t keys_max) {
  if (pending_changes_.size() <= keys_max) process_changes(view, keys_max);
}

void Queues::work(const keyspace::View& view, size_t keys_max) {
  keys_max -= process_changes(view, keys_max);
  if (keys_max == 0) return;
  if (is_listing_queues_) {
    list_queues(view, keys_max);
  } else if (!queues_to_load_.empty()) {
    load_next_batch(view, keys_max);
  }
}

size_t Queues::process_changes(const keyspace::View& view, size_t keys_max) {
  size_t looked_at = 0;
  for (; looked_at < keys_max && !pending_changes_.empty(); ++looked_at) {
    refresh_task(view, pending_changes_.front());
    pending_changes_.pop_front();
  }
  return looked_at;
}

// ---- Loading the index ----

// Loads the consumers first and then the names of the queues.
void Queues::list_queues(const keyspace::View& view, size_t keys_max) {
  if (next_key_to_list_.starts_with(kConsumerRecordPrefix)) {
    std::vector<std::string> records;
    view.scan_records(kConsumerRecordPrefix, next_key_to_list_, keys_max, [&](ByteView key, const keyspace::Record&) {
      records.emplace_back(key);
      return true;
    });
    for (const std::string& record : records) on_record(view, record);
    next_key_to_list_ = records.size() < keys_max ? std::string(kQueueKeyPrefix) : records.back() + '\0';
    return;
  }
  std::vector<std::string> names;
  const std::string end = claim_prefix_end(kQueueKeyPrefix);
  const std::optional<std::string> next =
      view.scan(keyspace::KeyRange::of(next_key_to_list_, end), keys_max, [&](const keyspace::KeyValue& key) {
        names.emplace_back(key.key.substr(kQueueKeyPrefix.size()));
        return true;
      });
  for (const std::string& name : names) refresh_queue(view, name);
  is_listing_queues_ = next.has_value();
  if (next) next_key_to_list_ = *next;
  if (!is_loading()) is_fully_loaded_ = true;
}

void Queues::begin_load_phase(LoadPhase phase) {
  load_phase_ = phase;
  next_key_to_load_.clear();
}

// Loads a batch of the next queue: first its tasks, then their owners, then failure and delay records.
void Queues::load_next_batch(const keyspace::View& view, size_t keys_max) {
  const std::string queue = queues_to_load_.front();
  std::vector<std::string> names;
  std::optional<std::string> next;
  if (load_phase_ == LoadPhase::kTasks || load_phase_ == LoadPhase::kOwners) {
    const std::string prefix = load_phase_ == LoadPhase::kTasks ? item_key(queue, {}) : ownership_key(queue, {});
    if (next_key_to_load_.empty()) next_key_to_load_ = prefix;
    next =
        scan_direct_children(view, prefix, next_key_to_load_, keys_max, [&](ByteView name, const keyspace::KeyValue&) {
          if (is_item_name(name)) names.emplace_back(name);
          return true;
        });
  } else {
    const bool are_failures = load_phase_ == LoadPhase::kFailures;
    const std::string prefix = are_failures ? task_record_key(queue, {}) : delay_record_key(queue, {});
    view.scan_records(prefix, next_key_to_load_, keys_max, [&](ByteView key, const keyspace::Record&) {
      names.emplace_back(key.substr(prefix.size()));
      return true;
    });
    if (names.size() == keys_max) next = prefix + names.back() + '\0';
  }
  for (std::string& name : names) refresh_task(view, {.queue = queue, .task = std::move(name), .created = {}});
  if (next) {
    next_key_to_load_ = *next;
  } else if (load_phase_ != LoadPhase::kDelays) {
    begin_load_phase(static_cast<LoadPhase>(static_cast<uint8_t>(load_phase_) + 1));
  } else {
    begin_load_phase(LoadPhase::kTasks);
    queues_to_load_.pop_front();
    queues_.find(queue)->second.is_loaded = true;
    queues_to_plan_.insert(queue);
    if (!is_loading()) is_fully_loaded_ = true;
  }
}

// ---- Decisions ----

void Queues::set_leader_term(Term term) {
  if (leader_term_ == term) return;
  leader_term_ = term;
  for (const auto& [name, queue] : queues_) queues_to_plan_.insert(name);
}

// A command under construction.
struct Queues::Command {
  CommandBuilder builder;
  size_t events_left = 0;               // the number of events that still fit
  std::set<LeaseId> guarded_consumers;  // the consumers whose records are already guarded
};

std::optional<Queues::Decision> Queues::next_proposal(Instant now, const keyspace::View& view) {
  // Plan only when the index has caught up with all changes.
  if (!may_propose() || (retry_at_ != kNever && now < retry_at_)) return std::nullopt;
  retry_at_ = kNever;
  Command command{.builder = {}, .events_left = batch_events_max_, .guarded_consumers = {}};
  // An earlier command with an unknown outcome may still be applied. This guard lets only one of the two take effect.
  const keyspace::Record* const last = view.system_record(kQueueSequencerRecordKey);
  command.builder.if_record_written_at(kQueueSequencerRecordKey, last == nullptr ? LogIndex() : last->last_write_index)
      .put_record(kQueueSequencerRecordKey, "\1", {});
  clean_up_deleted_tasks(view, command);
  while (command.events_left > 0 && !queues_to_plan_.empty()) {
    const std::string name = *queues_to_plan_.begin();
    if (!assign_task(view, name, command)) queues_to_plan_.erase(name);
  }
  if (in_flight_changes_.empty()) return std::nullopt;
  has_command_in_flight_ = true;
  return Decision{.number = ++command_number_, .command = command.builder.build()};
}

void Queues::clean_up_deleted_tasks(const keyspace::View& view, Command& out) {
  for (; out.events_left > 0 && !tasks_to_clean_up_.empty(); --out.events_left) {
    const auto [queue, name] = *tasks_to_clean_up_.begin();
    tasks_to_clean_up_.erase(tasks_to_clean_up_.begin());
    const std::string key = ownership_key(queue, name);
    const std::optional<keyspace::KeyValue> task = view.get(item_key(queue, name));
    const std::optional<keyspace::KeyValue> owner = view.get(key);
    out.builder.if_create_revision(key, create_revision_of(owner))
        .if_create_revision(item_key(queue, name), create_revision_of(task));
    if (owner) out.builder.erase(key);
    if (!task) {
      for (const std::string& record : {task_record_key(queue, name), delay_record_key(queue, name)}) {
        if (view.system_record(record) != nullptr) out.builder.erase_record(record);
      }
    }
    in_flight_changes_.push_back({.queue = queue, .task = name, .to = {}});
  }
}

bool Queues::has_waiting_task(const std::string& queue) const {
  const auto found = queues_.find(queue);
  return found != queues_.end() && found->second.is_loaded && !found->second.waiting.empty();
}

bool Queues::assign_task(const keyspace::View& view, const std::string& name, Command& out) {
  const auto line = available_consumers_.find(name);
  if (line == available_consumers_.end() || !has_waiting_task(name)) return false;
  const LeaseId lease = line->second.begin()->second;
  Consumer& consumer = consumers_.at(lease);
  // Take from the consumer's highest-priority queue that has a waiting task, which may not be the queue being planned.
  const std::string from = *std::ranges::find_if(consumer.record.queues,
                                                 [this](const std::string& queue) { return has_waiting_task(queue); });
  Queue& queue = queues_.find(from)->second;
  const Task task = *queue.waiting.begin();
  const auto lost_task_attempts = queue.lost_task_attempts.find(task.name);
  if (lost_task_attempts != queue.lost_task_attempts.end() && lost_task_attempts->second >= kTaskAttemptsMax) {
    move_to_dead_letter_queue(view, from, task, out);
    return true;
  }
  const std::string key = ownership_key(from, task.name);
  const std::string task_key = item_key(from, task.name);
  const std::optional<keyspace::KeyValue> found = view.get(task_key);
  if (out.guarded_consumers.insert(lease).second) {
    const std::string record = consumer_record_key(lease);
    out.builder.if_record_written_at(record, consumer.record_written_at);
    if (consumer.record.once) out.builder.erase_record(record);
  }
  // Require that the task is unchanged, because a client may have written it again with a delay in the meantime.
  out.builder.if_create_revision(key, Revision())
      .if_mod_revision(task_key, found ? found->mod : task.created)
      .put(key, consumer.record.worker, lease);
  if (lost_task_attempts != queue.lost_task_attempts.end()) {
    TaskRecord record{.created = task.created, .attempts = lost_task_attempts->second, .error = "its worker was lost"};
    out.builder.put_record(task_record_key(from, task.name), encode(record), {});
  }
  in_flight_changes_.push_back({.queue = from, .task = task.name, .to = lease});
  queue.waiting.erase(queue.waiting.begin());
  ++consumer.assignments_in_flight;
  reindex_consumer(lease);
  --out.events_left;
  return true;
}

void Queues::move_to_dead_letter_queue(const keyspace::View& view, const std::string& name, const Task& task,
                                       Command& out) {
  REACHED(queue_task_buried);
  const std::string key = item_key(name, task.name);
  const std::optional<keyspace::KeyValue> found = view.get(key);
  const std::string dead = dead_letter_queue_name(name);
  out.builder.if_create_revision(ownership_key(name, task.name), Revision())
      .if_mod_revision(key, found ? found->mod : task.created)
      .erase(key)
      .erase_record(task_record_key(name, task.name))
      .put(item_key(dead, task.name), found ? found->value : ByteView(), {})
      .put_record(task_record_key(dead, task.name), encode(TaskRecord{.created = {}, .error = "its worker was lost"}),
                  {});
  in_flight_changes_.push_back({.queue = name, .task = task.name, .to = {}});
  queues_.find(name)->second.waiting.erase(task);
  out.events_left -= std::min(out.events_left, kDeadLetterEventCost);
}

void Queues::on_proposal_finished(Instant now, uint64_t number, ProposalOutcome outcome) {
  if (number != command_number_) return;
  has_command_in_flight_ = false;
  for (InFlightChange& each : std::exchange(in_flight_changes_, {})) {
    if (each.to.is_set()) {
      --consumers_.at(each.to).assignments_in_flight;
      reindex_consumer(each.to);
    }
    // The index assumed that the command would succeed, so read its tasks again.
    if (outcome != ProposalOutcome::kDone) {
      pending_changes_.push_back({.queue = std::move(each.queue), .task = std::move(each.task), .created = {}});
    }
  }
  if (outcome == ProposalOutcome::kDone) {
    batch_events_max_ = std::min(2 * batch_events_max_, kEventsPerCommandMax);
  } else if (outcome == ProposalOutcome::kGuardFailed) {
    // A smaller batch is less likely to conflict with users who keep deleting tasks.
    REACHED(queue_steps_not_so);
    batch_events_max_ = std::max<size_t>(1, batch_events_max_ / 2);
  } else {
    retry_at_ = now + kRetryDelay;
  }
}

// ---- Status and metrics ----

std::optional<Queues::Summary> Queues::summary(const std::string& queue) const {
  const auto found = queues_.find(queue);
  if (found == queues_.end() || !found->second.is_loaded) return std::nullopt;
  const Queue& known = found->second;
  Summary out{.waiting = known.waiting.size(), .running = known.running.size(), .delayed = known.delayed.size()};
  if (const auto count = consumer_counts_.find(queue); count != consumer_counts_.end()) out.workers = count->second;
  if (!known.waiting.empty()) out.oldest = known.waiting.begin()->created;
  if (!known.running_by_token.empty()) {
    out.longest_running_token = known.running_by_token.begin()->first;
    out.longest_running_task = known.running_by_token.begin()->second;
  }
  return out;
}

void Queues::for_each(const std::function<void(const std::string& queue, const Summary& summary)>& visit) const {
  for (const auto& [name, queue] : queues_) {
    if (const std::optional<Summary> known = summary(name)) visit(name, *known);
  }
}

}  // namespace conclave::coordination
