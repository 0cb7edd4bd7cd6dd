#include "coordination/schedule/runs.h"

#include <algorithm>
#include <utility>

#include "base/key_layout.h"
#include "base/mark.h"
#include "coordination/common/recipe.h"
#include "coordination/schedule/firing.h"
#include "coordination/work/pool_records.h"

namespace conclave::coordination {
namespace {

// Clients can put any number of tasks whose names lie between those of two runs, which must not stall the leader.
constexpr size_t kKeysBetweenRunsMax = 1024;

// Returns the first key that is `folder` and the name of a run from that instant on, and of which `is_wanted` holds.
template <class Predicate>
std::optional<keyspace::KeyValue> first_run_in(const keyspace::View& view, const std::string& folder, ByteView schedule,
                                               int64_t from, Predicate is_wanted) {
  const std::string begin = folder + scheduled_task_name(schedule, from);
  const std::string end = folder + scheduled_task_name(schedule, calendar::kEndOfTime);
  std::optional<keyspace::KeyValue> found;
  view.scan(keyspace::KeyRange::of(begin, end), kKeysBetweenRunsMax, [&](const keyspace::KeyValue& key) {
    const ByteView task = key.key.substr(folder.size());
    const std::optional<RunName> run = task.contains('/') ? std::nullopt : parse_run_name(task);
    if (run && is_wanted(*run, key)) found = key;
    return !found;
  });
  return found;
}

std::optional<keyspace::KeyValue> any_run_in(const keyspace::View& view, const std::string& folder, ByteView schedule) {
  return first_run_in(view, folder, schedule, 0, [](const RunName&, const keyspace::KeyValue&) { return true; });
}

// A schedule's fresh runs start in the order of their instants, so one number tells which never have.
void pass_unstarted_run(int64_t instant, ScheduleProgress& progress) {
  progress.tracking.unstarted_from = instant < progress.last_run ? instant + 1 : 0;
}

}  // namespace

std::set<std::string, std::less<>> queues_of(const StoredSchedule& schedule) {
  const ScheduleProgress& progress = schedule.progress;
  std::set<std::string, std::less<>> queues(progress.tracking.earlier_queues.begin(),
                                            progress.tracking.earlier_queues.end());
  queues.insert(schedule.definition.queue);
  if (!progress.last_task.empty()) queues.emplace(name_of(progress.last_task));
  return queues;
}

void remember_earlier_queues(const keyspace::View& view, ByteView name, const StoredSchedule& before,
                             StoredSchedule& schedule) {
  std::vector<std::string>& queues = schedule.progress.tracking.earlier_queues;
  queues.push_back(before.definition.queue);
  std::erase_if(queues, [&](const std::string& queue) {
    return queue == schedule.definition.queue ||
           !(any_run_in(view, item_key(queue, {}), name) || any_run_in(view, ownership_key(queue, {}), name) ||
             any_run_in(view, item_key(dead_letter_queue_name(queue), {}), name));
  });
  if (queues.size() > kEarlierQueuesMax) queues.erase(queues.begin());
}

std::string running_run_of(const keyspace::View& view, ByteView name, const StoredSchedule& schedule) {
  for (const std::string& queue : queues_of(schedule)) {
    if (const auto owner = any_run_in(view, ownership_key(queue, {}), name))
      return std::string(owner->key.substr(kOwnershipKeyPrefix.size()));
  }
  return {};
}

int64_t start_deadline_of(const ScheduleDefinition& definition, int64_t instant) {
  return instant + static_cast<int64_t>((definition.start_within_ms + 999) / 1000);
}

bool drop_unstarted_run(const keyspace::View& view, ByteView name, int64_t now, StoredSchedule& schedule,
                        CommandBuilder& command) {
  const ScheduleDefinition& definition = schedule.definition;
  ScheduleProgress& progress = schedule.progress;
  int64_t& from = progress.tracking.unstarted_from;
  if (from == 0 || now < start_deadline_of(definition, from)) return false;
  int64_t instant = 0;
  const auto is_unstarted = [&](const RunName& run, const keyspace::KeyValue& key) {
    instant = run.instant;
    return !run.is_manual && is_task(key) && !view.get(concat({kOwnershipKeyPrefix, key.key}));
  };
  const auto task = first_run_in(view, item_key(definition.queue, {}), name, from, is_unstarted);
  from = task && instant <= progress.last_run && !view.get(pool_key(definition.queue)) ? instant : 0;
  if (!task || from == 0 || now < start_deadline_of(definition, from)) return false;
  REACHED(schedule_run_dropped);
  // Its start would have written the progress, so that guards against a worker.
  erase_as(Ending::kDropped, task->key, command.if_mod_revision(task->key, task->mod));
  count_skipped(v1::SkippedRuns::NOT_STARTED, 1, instant, progress);
  if (task->key == progress.last_task) progress.tracking.last_end = v1::LastRun::DROPPED;
  pass_unstarted_run(instant, progress);
  return true;
}

RunChanges::Run RunChanges::find(const TaskName& task) {
  std::optional<RunName> name = parse_run_name(task.task);
  if (!name) return {};
  auto known = schedules_.find(name->schedule);
  if (known == schedules_.end()) {
    std::optional<StoredSchedule> stored = find_schedule(view_, name->schedule);
    if (!stored) return {};
    known = schedules_.emplace(name->schedule, Schedule{.stored = std::move(*stored)}).first;
  }
  if (!queues_of(known->second.stored).contains(task.queue)) return {};
  const auto& [definition, progress, written_at] = known->second.stored;
  const int64_t from = progress.tracking.unstarted_from;
  const bool has_deadline = !name->is_manual && task.queue == definition.queue && from != 0 && from <= name->instant &&
                            name->instant <= progress.last_run;
  return {.name = std::move(*name),
          .schedule = &known->second,
          .has_deadline = has_deadline,
          .is_last = item_key(task.queue, task.task) == progress.last_task};
}

bool RunChanges::may_start(const TaskName& task, std::optional<int64_t> now) {
  const Run run = find(task);
  if (run.schedule == nullptr) return true;
  const StoredSchedule& stored = run.schedule->stored;
  if (run.has_deadline && (!now || *now >= start_deadline_of(stored.definition, run.name.instant) ||
                           is_in_closed_namespace(view_, run.name.schedule)))
    return false;
  if (stored.definition.allows_overlap) return true;
  return !run.schedule->has_start && running_run_of(view_, run.name.schedule, stored).empty();
}

void RunChanges::on_start(const TaskName& task) {
  const Run run = find(task);
  if (run.schedule == nullptr) return;
  run.schedule->has_start = true;
  if (!run.has_deadline) return;
  pass_unstarted_run(run.name.instant, run.schedule->stored.progress);
  run.schedule->is_changed = true;
}

void RunChanges::on_end(const TaskName& task, Ending ending) {
  const Run run = find(task);
  if (run.schedule == nullptr || is_in_closed_namespace(view_, run.name.schedule)) return;
  RunTracking& tracking = run.schedule->stored.progress.tracking;
  const RunTracking before = tracking;
  const bool is_dead = ending == Ending::kDead;
  if (run.is_last)
    tracking.last_end = is_done(ending) ? v1::LastRun::DONE : is_dead ? v1::LastRun::DEAD : v1::LastRun::CANCELLED;
  if (is_dead) ++tracking.failed_in_a_row;
  if (is_done(ending)) tracking.failed_in_a_row = 0;
  if (tracking != before) run.schedule->is_changed = true;
}

bool RunChanges::runs_alone(const TaskName& task) {
  const Run run = find(task);
  return run.schedule != nullptr && !run.schedule->stored.definition.allows_overlap;
}

bool RunChanges::has_changes() const {
  return std::ranges::any_of(schedules_, [](const auto& each) { return each.second.is_changed; });
}

void RunChanges::on_deleted_under_worker(const TaskName& task) {
  const Run run = find(task);
  if (run.schedule == nullptr) return;
  if (!run.is_last || run.schedule->stored.progress.tracking.last_end != v1::LastRun::CANCELLED)
    on_end(task, Ending::kDone);
}

void RunChanges::add_to(CommandBuilder& command) const {
  for (const auto& [name, schedule] : schedules_) {
    if (schedule.is_changed) add_schedule_progress(name, schedule.stored.written_at, schedule.stored.progress, command);
  }
}

}  // namespace conclave::coordination
