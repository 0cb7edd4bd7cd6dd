// Checks the index of queues, their backlogs and their consumers (state_check.h).
#include <algorithm>

#include "base/key_layout.h"
#include "coordination/common/state_check.h"
#include "coordination/queue/blame.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/queue/queues.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

bool is_direct_task_name(ByteView name) {
  return name.find('/') == ByteView::npos && is_item_name(name);
}

}  // namespace

// ---- Queues ----

void Queues::check_state(StateCheck& check) const {
  size_t queues = 0;
  std::map<LeaseId, std::multiset<uint32_t>> tasks_by_session;
  check.for_each_key(std::string(kQueueKeyPrefix), [&](ByteView name, const keyspace::KeyValue& key) {
    ++queues;
    check.begin("queue", name);
    const auto found = queues_.find(name);
    if (!check.expect(found != queues_.end() && found->second.is_loaded, "it is not loaded")) return;
    const Queue& queue = found->second;
    check.expect(
        queue.settings_text == key.value && queue.waiting.running_per_key_max() == queue.settings.running_per_key_max(),
        "its settings differ from its key");
    check_running_tasks(check, *found);
    check_other_tasks(check, *found);
    std::vector<std::string_view> started;
    for (const auto& [task, running] : queue.running) {
      started.emplace_back(task);
      tasks_by_session[running.lease].insert(running.runs_among_max);
    }
    for (const InFlightChange& change : in_flight_changes_) {
      if (change.is_counted && change.queue == name) started.emplace_back(change.task);
    }
    check.expect_count("starts in flight", queue.starts_in_flight, started.size() - queue.running.size());
    queue.waiting.check_state(check, started);
    check.expect(std::ranges::count(queues_with_results_due_, &*found) == (queue.may_have_results_due ? 1 : 0) &&
                     (queue.may_have_results_due || started.empty() || queue.settings.keep_result_ms() == 0),
                 "no room is set aside for its results");
  });
  check.begin("queues");
  check.expect_count("queues", queues_.size(), queues);
  check.expect(knows_all_owners_, "all are loaded, but the index does not know it");
  check.expect(in_flight_changes_.empty() || !pacer_.may_propose(), "changes are in flight without a command");
  check.expect_count("unprocessed losses", losses_in_entry_.size(), 0);
  for (const auto& [queue, task] : tasks_to_clean_up_) {
    const auto found = queues_.find(queue);
    const std::optional<keyspace::KeyValue> key = find_item(check.view(), queue, task);
    const bool has_stopped = key && is_cancelled(check.view(), queue, *key);
    check.expect(found != queues_.end() && (has_stopped || found->second.running.contains(task)),
                 "the clean-up of {}/{} is left over", queue, task);
  }
  for (const std::string& queue : streaks_to_record_) {
    check.expect(queues_.contains(queue), "the streaks of {} are left over", queue);
  }
  for (const InFlightChange& change : in_flight_changes_) {
    check.expect(!change.is_counted || queues_.contains(change.queue), "a start in {} is left over", change.queue);
    if (change.to.is_set()) tasks_by_session[change.to].insert(change.runs_among_max);
  }
  enqueues_.for_each_place([&](LeaseId consumer) { tasks_by_session[consumer].insert(0); });
  consumers_.check_state(check, may_work_, tasks_by_session);
  awaited_.check_state(check);
}

void Queues::check_running_tasks(StateCheck& check, const QueueMap::value_type& entry) const {
  const Queue& queue = entry.second;
  size_t running = 0;
  check.for_each_key(ownership_key(entry.first, {}), [&](ByteView name, const keyspace::KeyValue& owner) {
    if (!is_direct_task_name(name)) return;
    ++running;
    const auto found = queue.running.find(std::string(name));
    if (!check.expect(found != queue.running.end(), "the owner of {} is not in the index", name)) return;
    check.expect(found->second.token == owner.create && found->second.lease == owner.lease &&
                     found->second.by_token == queue.running_by_token.find({owner.create, name}),
                 "task {} differs from its ownership key", name);
    const std::optional<keyspace::KeyValue> task = check.view().get(item_key(entry.first, name));
    const bool is_orphan = !task || !is_task(task) || task->create > owner.create;
    const bool is_listed = tasks_to_clean_up_.contains({entry.first, found->first});
    check.expect(is_listed == is_orphan || (is_orphan && is_in_flight(entry.first, name)),
                 "the index is wrong about whether {} was deleted under its owner", name);
  });
  check.expect_count("running tasks", queue.running.size(), running);
  check.expect_count("running tasks by token", queue.running_by_token.size(), running);
}

void Queues::check_other_tasks(StateCheck& check, const QueueMap::value_type& entry) const {
  const keyspace::View& view = check.view();
  const Queue& queue = entry.second;
  size_t waiting = 0;
  size_t delayed = 0;
  size_t retrying = 0;
  size_t blocked = 0;
  size_t losses = 0;
  size_t ready_later = 0;
  check.for_each_key(item_key(entry.first, {}), [&](ByteView name, const keyspace::KeyValue& key) {
    if (!is_direct_task_name(name) || key.lease.is_set() || view.get(ownership_key(entry.first, name))) return;
    if (is_cancelled(view, entry.first, key)) {
      check.expect(tasks_to_clean_up_.contains({entry.first, std::string(name)}) || is_in_flight(entry.first, name),
                   "the cancelled task {} is not going to be deleted", name);
      return;
    }
    const Task task{.created = key.create, .name = std::string(name)};
    ready_later += queue.ready_later.count(name);
    const auto loss = queue.losses.find(name);
    if (loss != queue.losses.end() && key.mod <= loss->second.token && loss->second.tasks > 0) ++losses;
    if (is_delayed(view, entry.first, key)) {
      ++delayed;
      check.expect(
          (is_failure(find_task_record(view, entry.first, key)) ? queue.retrying : queue.delayed).contains(name),
          "task {} is not listed as delayed", name);
      if (queue.waiting.running_per_key_max() != 1 || !find_task_record(view, entry.first, key)) return;
      ++retrying;
      check.expect(queue.waiting.is_retrying(task), "task {} does not hold back its key", name);
    } else if (queue.blocked.contains({key.create, task.name})) {
      ++blocked;
      const AwaitedTasks::Verdict verdict = awaited_.verdict_on(after_of(view, entry.first, key).value_or(v1::After()));
      check.expect(!verdict.may_run, "task {} is blocked without a reason", name);
      check.expect(verdict.error.empty() || parents_to_bury_.contains({entry.first, task.name}) ||
                       is_in_flight(entry.first, name),
                   "task {} is not going to die", name);
    } else if (const std::optional<Backlog::Kind> kind = queue.waiting.kind_of(task)) {
      const std::optional<v1::After> after = after_of(view, entry.first, key);
      check.expect(!after || awaited_.verdict_on(*after).may_run, "task {} is not listed as blocked", name);
      ++waiting;
      const std::optional<TaskRecord> record = record_with_loss(view, entry, key);
      check.expect(queue.waiting.runs_among_max_of(task) == (record ? enforced_runs_among_max(*record) : 0),
                   "the index is wrong about whether {} is a suspect", name);
      check.expect(kind == kind_of_task(record), "task {} is of the wrong kind", name);
    } else {
      check.expect(is_in_flight(entry.first, name), "task {} is not in the index", name);
    }
  });
  check.expect_count("waiting tasks", queue.waiting.size(), waiting);
  check.expect_count("delayed tasks", queue.delayed.size() + queue.retrying.size(), delayed);
  check.expect_count("blocked tasks", queue.blocked.size(), blocked);
  check.expect_count("retrying tasks", queue.waiting.retrying_count(), retrying);
  check.expect_count("tasks that became ready after their put", queue.ready_later.size(), ready_later);
  check.expect_count("lost tasks", queue.losses.size(), losses);
}

// ---- Awaited tasks ----

void AwaitedTasks::check_state(StateCheck& check) const {
  check.begin("awaited tasks");
  std::map<std::string, std::set<std::string, KeyLess>> parents_by_name;
  check.for_each_record(kAfterRecordPrefix, [&](ByteView key, const keyspace::Record& stored) {
    const AfterRecord record = decode_after_record(stored.value).value_or(AfterRecord());
    for (const v1::Awaited& awaited : record.after.awaited()) parents_by_name[awaited.name()].emplace(key);
  });
  check.expect_count("names", awaited_.size(), parents_by_name.size());
  for (const auto& [name, awaited] : awaited_) {
    check.expect(awaited.parents == parents_by_name[name], "{} has the wrong parents", name);
    const bool has_finished = is_finished(check.view(), name);
    check.expect(awaited.stage == (has_finished ? Awaited::Stage::kCounted : Awaited::Stage::kUnfinished),
                 "the index is wrong about whether {} is finished", name);
    if (!has_finished) continue;
    EndCount ended;
    bool has_failure = false;
    (void)AwaitedName(name).scan_ends(check.view(), {}, SIZE_MAX - 1, [&](ByteView task, const EndRecord& record) {
      ended.add(AwaitedName(name), task);
      has_failure = has_failure || !is_done(record.ending);
      return true;
    });
    check.expect(ended == awaited.ended && has_failure != awaited.failure.empty(), "the ends of {} are miscounted",
                 name);
  }
}

// ---- The backlog of one queue ----

std::optional<Backlog::Kind> Backlog::kind_of(const Task& task) const {
  const auto line = lines_.find(line_key_of(task.name));
  if (line == lines_.end()) return std::nullopt;
  const auto found = find_in(line->second, task.created, task.name);
  return found == line->second.waiting.end() ? std::nullopt : std::optional(std::get<Kind>(*found));
}

bool Backlog::is_retrying(const Task& task) const {
  const auto line = lines_.find(line_key_of(task.name));
  return line != lines_.end() && line->second.retrying.contains(task);
}

size_t Backlog::retrying_count() const {
  size_t count = 0;
  for (const auto& [key, line] : lines_) count += line.retrying.size();
  return count;
}

void Backlog::check_state(StateCheck& check, const std::vector<std::string_view>& running) const {
  std::map<std::string_view, uint32_t> running_by_key;
  if (running_per_key_max_ > 0) {
    for (const std::string_view task : running) ++running_by_key[line_key_of(task)];
  }
  std::map<Instant, size_t> ready_counts;
  size_t waiting = 0;
  size_t retries = 0;
  size_t turns = 0;
  for (const auto& [key, line] : lines_) {
    const auto counted = running_by_key.extract(key);
    check.expect(line.running == (counted ? counted.mapped() : 0), "line '{}' miscounts its running tasks", key);
    check.expect(!line.waiting.empty() || !line.retrying.empty() || line.running > 0, "line '{}' is left over", key);
    waiting += line.waiting.size();
    for (const auto& [kind, task] : line.waiting) {
      ++ready_counts[task.ready_at];
      if (kind == Kind::kRetry) ++retries;
    }
    check.expect(line.turns == offers_of(line), "line '{}' is filed wrongly", key);
    for (size_t kind = 0; kind < kKindCount; ++kind) {
      if (line.turns[kind] == Turn()) continue;
      ++turns;
      const auto turn = turns_[kind].find({line.turns[kind], key});
      check.expect(turn != turns_[kind].end() && turn->second == &line, "line '{}' has the wrong turn", key);
    }
  }
  for (const auto& [task, runs_among_max] : suspects_) {
    check.expect(kind_of(task) == Kind::kSuspect, "the suspect {} is left over", task.name);
  }
  check.expect_count("keys that run tasks and have no line", running_by_key.size(), 0);
  check.expect_count("tasks in lines", size_, waiting);
  check.expect_count("retries", retries_.size(), retries);
  size_t filed_turns = 0;
  for (const Turns& of_kind : turns_) filed_turns += of_kind.size();
  check.expect_count("turns", filed_turns, turns);
  check.expect(ready_counts == ready_counts_, "the ages of the tasks are wrong");
}

// ---- Consumers ----

void Consumers::check_state(StateCheck& check, const WorkerPermissionCheck& may_work,
                            const std::map<LeaseId, std::multiset<uint32_t>>& tasks) const {
  check.begin("consumers");
  std::map<LeaseId, Consumer> expected;
  check.for_each_record(kConsumerRecordPrefix, [&](ByteView key, const keyspace::Record& record) {
    const std::optional<LeaseId> lease = parse_consumer_record_key(key);
    ConsumerRecord written;
    if (!lease || !decode(record.value, written) || written.capacity == 0) return;
    Consumer& consumer = expected[*lease];
    for (std::string& queue : std::exchange(written.queues, {})) {
      (may_work(*lease, queue) ? written.queues : consumer.forbidden_queues).push_back(std::move(queue));
    }
    consumer.record = std::move(written);
    consumer.record_written_at = record.last_write_index;
  });
  for (const auto& [lease, limits] : tasks) {
    Consumer& consumer = expected[lease];
    consumer.tasks = static_cast<uint32_t>(limits.size());
    consumer.task_limits.insert(limits.upper_bound(0), limits.end());
  }

  decltype(available_) available;
  decltype(rotations_) rotations;
  decltype(by_queue_) by_queue;
  decltype(forbidden_counts_) forbidden_counts;
  Deadlines take_deadlines;
  for (const auto& [lease, should] : expected) {
    const auto found = consumers_.find(lease);
    if (!check.expect(found != consumers_.end(), "session {} is not in the index", lease.value())) continue;
    const Consumer& consumer = found->second;
    check.expect(consumer.record == should.record && consumer.forbidden_queues == should.forbidden_queues &&
                     (should.record.capacity == 0 || consumer.record_written_at == should.record_written_at),
                 "session {} differs from its record or its permissions", lease.value());
    check.expect(consumer.tasks == should.tasks && consumer.task_limits == should.task_limits,
                 "session {} miscounts its tasks", lease.value());
    const bool has_room = (should.record.take_wait_ms || !is_away(check.view(), lease)) &&
                          should.tasks < should.record.capacity &&
                          (should.task_limits.empty() || should.tasks < *should.task_limits.begin());
    check.expect(consumer.rank == (has_room ? std::optional(should.tasks) : std::nullopt),
                 "session {} has the wrong rank", lease.value());
    for (const std::string& queue : should.record.queues) {
      by_queue[queue].insert(lease);
      if (has_room && !should.record.takes_turns) available[queue].emplace(should.tasks, lease);
    }
    if (should.record.takes_turns) {
      Rotation& rotation = rotations[should.record.queues];
      ++rotation.members;
      if (has_room) rotation.available.emplace(should.tasks, lease);
    }
    for (const std::string& queue : should.forbidden_queues) ++forbidden_counts[queue];
    if (should.record.take_wait_ms && consumer.abandoned_at != kNever)
      take_deadlines.emplace(consumer.abandoned_at, lease);
  }
  check.expect_count("consumers", consumers_.size(), expected.size());
  check.expect(available_ == available, "the lists of those with room are wrong");
  const auto is_same_rotation = [](const auto& one, const auto& other) {
    return one.first == other.first && one.second.members == other.second.members &&
           one.second.available == other.second.available;
  };
  check.expect(std::ranges::equal(rotations_, rotations, is_same_rotation), "the rotations are wrong");
  check.expect(by_queue_ == by_queue && forbidden_counts_ == forbidden_counts, "their counts by queue are wrong");
  check.expect(take_deadlines_ == take_deadlines, "the deadlines of Takes are wrong");
}

}  // namespace conclave::coordination
