#include "sim/queues/attempts_check.h"

#include <algorithm>
#include <utility>

#include <fmt/format.h>

#include "api/admission/alarms.h"
#include "base/key_layout.h"
#include "coordination/queue/queue_settings.h"
#include "coordination/work/pool_records.h"
#include "coordination/work/queue_records.h"

namespace conclave::sim {
namespace {

const keyspace::Record* record_of_task(const keyspace::View& view, const std::string& task) {
  const size_t slash = task.rfind('/');
  return view.system_record(coordination::task_record_key(task.substr(0, slash), task.substr(slash + 1)));
}

bool is_closed(const keyspace::View& view, const std::string& queue) {
  const keyspace::Namespace* const space = view.namespaces().of_name(queue);
  return space != nullptr && (space->is_closed || space->move.blocks_writes());
}

}  // namespace

std::string AttemptsCheck::look(const keyspace::View& view, bool do_crashes_count) {
  had_quota_ = had_quota_ || view.system_record(api::kQuotaRecordKey) != nullptr;
  // An operator's retry erases the record, and so does the task's end.
  std::erase_if(used_, [&](auto& each) {
    return each.second.has_crashed ? !do_crashes_count : record_of_task(view, each.first) == nullptr;
  });
  for (auto& [task, run] : runs_) run.was_closed = run.was_closed || is_closed(view, run.queue);
  if (std::exchange(followed_, view.revision()) == view.revision()) return {};
  std::map<std::string, Run> runs;
  const std::string end = std::string(kOwnershipKeyPrefix) + '\xff';
  (void)view.scan(keyspace::KeyRange::of(kOwnershipKeyPrefix, end), SIZE_MAX, [&](const keyspace::KeyValue& owner) {
    const std::string key(owner.key.substr(kOwnershipKeyPrefix.size()));
    const std::optional<keyspace::KeyValue> task = view.get(key);
    runs[key] = {.queue = key.substr(0, key.rfind('/')),
                 .put_at = task ? task->mod : Revision(),
                 .token = owner.create,
                 .lease = owner.lease,
                 .seen_at = view.index()};
    return true;
  });
  const auto is_in = [](const auto& all, const auto& run) {
    return all.contains(run.first) && all.at(run.first).token == run.second.token;
  };
  for (const auto& run : runs_) {
    if (!is_in(runs, run) && (do_crashes_count || view.lease(run.second.lease))) on_end(view, run.first, run.second);
  }
  std::string violation;
  for (auto& run : runs) {
    run.second.was_closed = is_in(runs_, run) ? runs_.at(run.first).was_closed : is_closed(view, run.second.queue);
    if (!is_in(runs_, run)) violation += on_start(view, run.first, run.second);
  }
  runs_ = std::move(runs);
  return violation;
}

void AttemptsCheck::on_end(const keyspace::View& view, const std::string& task, const Run& run) {
  if (!coordination::is_queue(view, run.queue) || !view.get(task) || run.put_at > run.token) return;
  Used& used = used_[task];
  if (used.put_at != run.put_at) used = {.put_at = run.put_at};
  if (!view.lease(run.lease)) {
    used.has_crashed = std::ranges::count(runs_, run.lease, [](const auto& each) { return each.second.lease; }) == 1;
    return;
  }
  // While the cluster refuses writes, it takes that for the cause of any failure.
  if (had_quota_ || run.was_closed) return;
  const keyspace::Record* const stored = record_of_task(view, task);
  coordination::TaskRecord record;
  if (stored == nullptr || stored->last_write_index <= run.seen_at || !decode(stored->value, record)) return;
  if (record.error == kOwnFailure && !record.is_postponed) ++used.attempts;
}

std::string AttemptsCheck::on_start(const keyspace::View& view, const std::string& task, const Run& run) {
  const auto found = used_.find(task);
  const std::optional<keyspace::KeyValue> key = view.get(task);
  const std::optional<keyspace::KeyValue> queue = view.get(coordination::queue_key(run.queue));
  if (found == used_.end() || found->second.put_at != run.put_at || !key || !queue) return {};
  Used& used = found->second;
  if (std::exchange(used.has_crashed, false)) ++used.attempts;
  const uint32_t charged = coordination::task_record(view, run.queue, *key).attempts;
  const uint32_t limit = coordination::attempts_max_of(coordination::decode_queue_settings(queue->value));
  if (used.attempts < limit && used.attempts <= charged) return {};
  return fmt::format("{} starts after {} of {} attempts, and is charged with {}", task, used.attempts, limit, charged);
}

}  // namespace conclave::sim
